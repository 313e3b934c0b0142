//! What time can be spent on.

use std::ops::{Index, IndexMut};
use std::time::Duration;

/// Why time passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The shard ran.
    Cpu,
    /// The kernel supplied pages to the shard.
    PageFaults,
    /// The shard slept within a task: on a lock of the process or the kernel.
    Locks,
    /// The shard was ready, but its CPU ran another thread or its CPU quota was used up.
    OtherThreads,
    /// A write to a drive of this node.
    Drive,
    /// The response of another replica, including the network.
    Follower,
    /// The leader could not commit, until it lost its leadership.
    LeaderChange,
    /// The kernel does not account for the time, as when a hypervisor takes the CPU away.
    Host,
    /// The process was stopped by a signal.
    Stopped,
    /// The connection was muted, because its client had exceeded a quota.
    Quota,
    /// The connection could start no request until earlier ones had their responses.
    EarlierRequests,
    /// The coordinator of the batch's transaction was asked about the partition.
    Transaction,
    /// A helper thread validated or recompressed the batch, or its schema was looked up.
    Validation,
    /// The validation of an earlier batch of the same partition.
    EarlierBatch,
    /// The log had no room until earlier batches were written.
    Backlog,
}

impl Cause {
    /// Every cause.
    pub const ALL: [Cause; 15] = [
        Cause::Cpu,
        Cause::PageFaults,
        Cause::Locks,
        Cause::OtherThreads,
        Cause::Drive,
        Cause::Follower,
        Cause::LeaderChange,
        Cause::Host,
        Cause::Stopped,
        Cause::Quota,
        Cause::EarlierRequests,
        Cause::Transaction,
        Cause::Validation,
        Cause::EarlierBatch,
        Cause::Backlog,
    ];

    /// The name in reports and in the log.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Cpu => "cpu",
            Cause::PageFaults => "page_faults",
            Cause::Locks => "locks",
            Cause::OtherThreads => "other_threads",
            Cause::Drive => "drive",
            Cause::Follower => "follower",
            Cause::LeaderChange => "leader_change",
            Cause::Host => "host",
            Cause::Stopped => "process_stopped",
            Cause::Quota => "quota",
            Cause::EarlierRequests => "earlier_requests",
            Cause::Transaction => "transaction",
            Cause::Validation => "validation",
            Cause::EarlierBatch => "earlier_batch",
            Cause::Backlog => "backlog",
        }
    }
}

/// Nanoseconds by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Times([u64; Cause::ALL.len()]);

impl Times {
    /// Divides `total` among `claims` in their order. Each gets at most what the earlier ones leave.
    pub fn divide(total: Duration, claims: impl IntoIterator<Item = (Cause, u64)>) -> Times {
        let (mut times, mut left) = (Times::default(), total.as_nanos() as u64);
        for (cause, claimed) in claims {
            times[cause] += claimed.min(left);
            left -= claimed.min(left);
        }
        times
    }

    /// The sum over all causes.
    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.0.iter().sum())
    }

    /// The cause with the most time.
    pub fn main_cause(&self) -> Cause {
        Cause::ALL.into_iter().max_by_key(|cause| self[*cause]).unwrap_or(Cause::Host)
    }

    /// Adds up to `limit` of `other`, in its proportions.
    pub fn add_up_to(&mut self, other: &Times, limit: Duration) {
        let total = other.total().as_nanos().max(1);
        for (sum, ns) in self.0.iter_mut().zip(other.0) {
            *sum += (u128::from(ns) * limit.as_nanos().min(total) / total) as u64;
        }
    }
}

impl Index<Cause> for Times {
    type Output = u64;
    fn index(&self, cause: Cause) -> &u64 {
        &self.0[cause as usize]
    }
}

impl IndexMut<Cause> for Times {
    fn index_mut(&mut self, cause: Cause) -> &mut u64 {
        &mut self.0[cause as usize]
    }
}
