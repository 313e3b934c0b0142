//! Settings of the Raft groups of a shard.

use std::time::Duration;

use crate::ReplicaId;
use crate::window::WindowLimits;

/// Maximum bytes in one window. A full window closes with the next write.
pub const WINDOW_BYTES_MAX: usize = 8 << 20;
/// Maximum size of an entry, and therefore of a producer's batch.
pub const ENTRY_BYTES_MAX: usize = 32 << 20;
/// Maximum bytes queued for a shard's WAL, excluding open windows.
pub const QUEUED_BYTES_MAX: usize = 64 << 20;
/// Entries from other leaders may use 1/N of the WAL queue; the rest is for local proposals.
pub(crate) const FOLLOWED_SHARE: usize = 2;
/// Windows that are closed ahead of the local disk may use 1/N of the WAL queue.
const AHEAD_SHARE: usize = 4;
/// Maximum bytes of checkpointed entries that a shard retains for lagging members, divided equally
/// among its groups.
pub const PEER_LOG_BYTES_MAX: usize = 64 << 20;
/// The minimum share per group, however many groups there are.
pub(crate) const PEER_LOG_BYTES_MIN: usize = 1 << 20;
/// Maximum bytes of entries in one message to another replica.
pub const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Maximum entries in one message, however small they are.
pub(crate) const MESSAGE_ENTRIES_MAX: usize =
    (MESSAGE_BYTES_MAX / crate::group_log::ENTRY_OVERHEAD_BYTES) as usize + 1;
/// Maximum append messages in flight to one replica.
pub const MESSAGES_IN_FLIGHT_MAX: usize = 256;
/// An election timeout that leaves room for the syncs of an election on a slow disk.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(500);
const ELECTION_TICKS: u32 = 10;
/// Above 200 entries per second, a group then needs no commit notices.
const COMMIT_NOTICE_DELAY: Duration = Duration::from_millis(5);

/// How a shard runs its groups.
#[derive(Clone, Debug)]
pub struct RaftOptions {
    /// This node's replica id in every group.
    pub replica: ReplicaId,
    /// The number of the shard's WAL stream. Distinguishes groups that are already in this stream
    /// from those recovered from another one.
    pub stream: u16,
    pub window_bytes_max: usize,
    pub entry_bytes_max: usize,
    pub queued_bytes_max: usize,
    pub peer_log_bytes_max: usize,
    /// Ticks without a leader before an election; the actual timeout is between this and twice
    /// this. A leader that hears from no majority for this long steps down.
    pub election_ticks: usize,
    /// A group that stays without a leader counts only one in this many ticks. So does the
    /// election timeout after a stall (`election_clock.rs`).
    pub leaderless_tick_divisor: usize,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
    /// Seeds the election timeouts and is their only source of randomness. Must be the same on all
    /// replicas.
    pub election_seed: u64,
    /// How long a commit notice waits for an append to carry it (`commit_notices.rs`). With zero,
    /// this shard's followers request prompt notices.
    pub commit_notice_delay: Duration,
}

impl RaftOptions {
    /// The default options for `replica` on WAL stream `stream`.
    pub fn new(replica: ReplicaId, stream: u16) -> RaftOptions {
        RaftOptions {
            replica,
            stream,
            window_bytes_max: WINDOW_BYTES_MAX,
            entry_bytes_max: ENTRY_BYTES_MAX,
            queued_bytes_max: QUEUED_BYTES_MAX,
            peer_log_bytes_max: PEER_LOG_BYTES_MAX,
            election_ticks: ELECTION_TICKS as usize,
            leaderless_tick_divisor: 1,
            heartbeat_ticks: 2,
            election_seed: 0,
            commit_notice_delay: Duration::ZERO,
        }
    }

    /// The time between two ticks that gives the default options this election timeout.
    pub fn tick_interval(election_timeout: Duration) -> Duration {
        election_timeout / ELECTION_TICKS
    }

    /// The options for ticks at the [interval](Self::tick_interval) of this election timeout. A
    /// group that cannot elect a leader within a short one falls back to the usual timeout.
    pub fn with_election_timeout(self, timeout: Duration) -> RaftOptions {
        let divisor = ELECTION_TIMEOUT.as_millis().div_ceil(timeout.as_millis().max(1));
        RaftOptions { leaderless_tick_divisor: divisor as usize, ..self }
    }

    /// The options for a shard that reports its readers with [`crate::RaftShard::note_reader`].
    pub fn with_delayed_commit_notices(self) -> RaftOptions {
        RaftOptions { commit_notice_delay: COMMIT_NOTICE_DELAY, ..self }
    }

    /// The queue size up to which windows are closed during a write. The rest of the queue is
    /// reserved for urgent writes: metadata, offsets, and entries from other leaders.
    pub(crate) fn ahead_bytes_max(&self) -> usize {
        self.queued_bytes_max / AHEAD_SHARE
    }

    pub(crate) fn window_limits(&self) -> WindowLimits {
        WindowLimits {
            window_bytes_max: self.window_bytes_max,
            entry_bytes_max: self.entry_bytes_max,
        }
    }

    pub(crate) fn raft_config(&self) -> raft::Config {
        raft::Config {
            id: self.replica.0,
            election_tick: self.election_ticks,
            heartbeat_tick: self.heartbeat_ticks,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: true,
            ..raft::Config::default()
        }
    }
}
