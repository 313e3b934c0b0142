//! This shard's identity, and all limits and timeouts of this crate.

use std::time::Duration;

use runtime::shards::ShardId;

/// Maximum size of a frame's body. Fits a Raft message with one entry of the maximum size.
pub const FRAME_BYTES_MAX: usize = 65 << 20;
/// Maximum bytes queued for one peer shard.
pub const PEER_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Maximum bytes of responses queued for one peer shard. Further responses are replaced with
/// [`crate::CallFailure::BUSY`].
pub const RESPONSE_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Additional queue space for failure responses. A peer that leaves more unread is disconnected.
pub(crate) const FAILURES_BYTES_MAX: usize = 1 << 20;
/// Maximum concurrent calls from one peer shard.
pub const CALLS_RUNNING_MAX: usize = 256;
/// Maximum inbound connections per shard.
pub const INBOUND_MAX: usize = 1024;
/// Maximum pending handshakes per shard; beyond that, the oldest is closed.
pub const HANDSHAKES_MAX: usize = 64;
/// The listen backlog of each shard.
pub const BACKLOG: i32 = 128;

/// The identity that this shard presents to peers, and its limits and timeouts.
#[derive(Clone, Debug)]
pub struct Options {
    /// This node.
    pub node: i32,
    /// This node's directory id. Two directories with the same node id are different nodes.
    pub directory: [u8; 16],
    /// This shard's id; `shard_count` is the node's number of shards.
    pub shard: ShardId,
    pub shard_count: u16,
    /// See [`FRAME_BYTES_MAX`].
    pub frame_bytes_max: usize,
    /// See [`PEER_QUEUE_BYTES_MAX`].
    pub queue_bytes_max: usize,
    /// See [`RESPONSE_QUEUE_BYTES_MAX`].
    pub response_queue_bytes_max: usize,
    /// See [`CALLS_RUNNING_MAX`].
    pub calls_running_max: usize,
    /// See [`INBOUND_MAX`].
    pub inbound_max: usize,
    /// See [`HANDSHAKES_MAX`].
    pub handshakes_max: usize,
    /// The timeout for each TCP connection attempt, and again for the handshake.
    pub connect_timeout: Duration,
    /// How long an inbound connection may take to send its hello.
    pub hello_timeout: Duration,
    /// The heartbeat interval of an idle connection.
    pub heartbeat_interval: Duration,
    /// A connection that receives nothing for this long is considered dead.
    pub read_timeout: Duration,
    /// The initiator closes a connection that has carried only heartbeats for this long. The
    /// acceptor is limited to [`INBOUND_MAX`] connections, and over months most shards contact most
    /// others.
    pub idle_max: Duration,
    /// The backoff after the first failure. It doubles up to `backoff_max`; half of it is jitter.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
    /// Whether connections get the socket options for low latency.
    pub low_latency: bool,
}

impl Options {
    /// The default options for a shard of a node.
    pub fn new(node: i32, directory: [u8; 16], shard: ShardId, shard_count: u16) -> Options {
        Options {
            node,
            directory,
            shard,
            shard_count,
            frame_bytes_max: FRAME_BYTES_MAX,
            queue_bytes_max: PEER_QUEUE_BYTES_MAX,
            response_queue_bytes_max: RESPONSE_QUEUE_BYTES_MAX,
            calls_running_max: CALLS_RUNNING_MAX,
            inbound_max: INBOUND_MAX,
            handshakes_max: HANDSHAKES_MAX,
            connect_timeout: Duration::from_secs(1),
            hello_timeout: Duration::from_secs(5),
            heartbeat_interval: Duration::from_millis(500),
            read_timeout: Duration::from_secs(2),
            idle_max: Duration::from_secs(300),
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(1),
            low_latency: false,
        }
    }
}
