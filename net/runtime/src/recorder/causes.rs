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
}

impl Cause {
    /// Every cause.
    pub const ALL: [Cause; 9] = [
        Cause::Cpu,
        Cause::PageFaults,
        Cause::Locks,
        Cause::OtherThreads,
        Cause::Drive,
        Cause::Follower,
        Cause::LeaderChange,
        Cause::Host,
        Cause::Stopped,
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
