//! The server's options and default limits.

use std::{net::SocketAddr, time::Duration};

/// Limits of one shard's server. Kafka's key in parentheses where there is one.
#[derive(Clone, Debug)]
pub struct Options {
    /// Longest request frame (`socket.request.max.bytes`).
    pub frame_bytes_max: usize,
    /// Bytes of requests in memory on this shard (`queued.max.request.bytes`); see `byte_budget`.
    pub request_bytes_max: usize,
    /// The memory that a running request is charged beyond its bytes.
    pub request_overhead_bytes: usize,
    /// Bytes that this shard's connections hold before their login; see `pending_logins`.
    pub login_bytes_max: usize,
    /// Maximum concurrent requests per connection, among those that may overlap.
    pub in_flight_max: usize,
    /// A connection starts no further request while it has this many bytes of unsent responses.
    pub unsent_bytes_max: usize,
    /// Bytes of unsent responses on this shard. Above it, a connection with unsent responses starts
    /// no requests, and one that reads none of them for `partial_frame_timeout` is closed.
    pub unsent_bytes_shard_max: usize,
    /// Whether responses are copied out of shared buffers as soon as a write has to wait, instead
    /// of when the client has stalled for seconds.
    pub detaches_early: bool,
    /// A partial frame must make progress within this time, or sooner if other connections wait for
    /// memory (`deadlines`).
    pub partial_frame_timeout: Duration,
    /// A connection without any traffic is closed (`connections.max.idle.ms`).
    pub idle_timeout: Duration,
    /// New connections per second on this shard (`max.connection.creation.rate`);
    /// [`RunningServer::set_accepts_per_second`](crate::RunningServer) changes it.
    pub accepts_per_second: u32,
    /// The kernel's send buffer of a connection (`socket.send.buffer.bytes`); `None` leaves its
    /// size to the kernel, which lets it grow with the connection.
    pub send_buffer_bytes: Option<usize>,
    /// The same for the receive buffer (`socket.receive.buffer.bytes`).
    pub receive_buffer_bytes: Option<usize>,
    /// Whether TCP connections get the options for low latency.
    pub low_latency: bool,
    /// The listen backlog (`socket.listen.backlog.size`). Kafka's default of 50 loses connections
    /// in a reconnect storm, which the accept rate spreads over seconds.
    pub backlog: i32,
    /// The listener whose clients may use the operator's connections (`inter.broker.listener.name`).
    pub protected_listener: Option<String>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            frame_bytes_max: 100 << 20,
            request_bytes_max: 256 << 20,
            request_overhead_bytes: 0,
            login_bytes_max: 64 << 20,
            in_flight_max: 64,
            unsent_bytes_max: 16 << 20,
            unsent_bytes_shard_max: 256 << 20,
            detaches_early: false,
            partial_frame_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(600),
            accepts_per_second: 500,
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
            low_latency: false,
            backlog: 1024,
            protected_listener: None,
        }
    }
}

/// An address to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// As in `listeners`, e.g. `PLAINTEXT`.
    pub name: String,
    /// With port 0 the kernel chooses one; pass the chosen port to the other shards.
    pub address: SocketAddr,
}
