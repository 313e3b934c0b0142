//! The stages of a produce, as the code that waits in each has timed them.

use std::time::Duration;

use super::causes::{Cause, Times};
use crate::time::Instant;

/// How long a connection has held a request back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionWaits {
    /// The connection was muted.
    pub quota_ns: u64,
    /// Earlier requests had no response yet.
    pub earlier_requests_ns: u64,
    /// Those requests were produces, whose own entries have the cause.
    pub follows_produces: bool,
}

impl ConnectionWaits {
    /// The sum of the waits.
    pub fn total(&self) -> Duration {
        Duration::from_nanos(self.quota_ns + self.earlier_requests_ns)
    }

    pub(super) fn times(&self) -> Times {
        let claims =
            [(Cause::Quota, self.quota_ns), (Cause::EarlierRequests, self.earlier_requests_ns)];
        Times::divide(self.total(), claims)
    }
}

/// How long a batch has waited before it got its offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendWaits {
    /// For the coordinator of its transaction.
    pub transaction_ns: u64,
    /// For its own validation.
    pub validation_ns: u64,
    /// For the validation of earlier batches.
    pub earlier_batch_ns: u64,
    /// The size of the last of those batches.
    pub earlier_batch_bytes: usize,
    /// For room in the log, while no follower lagged.
    pub backlog_ns: u64,
    /// For room in the log, while a follower lagged.
    pub follower_ns: u64,
    /// The node id of that follower.
    pub follower: Option<i32>,
}

impl AppendWaits {
    /// The sum of the waits.
    pub fn total(&self) -> Duration {
        self.times().total()
    }

    pub(super) fn times(&self) -> Times {
        let mut times = Times::default();
        times[Cause::Transaction] = self.transaction_ns;
        times[Cause::Validation] = self.validation_ns;
        times[Cause::EarlierBatch] = self.earlier_batch_ns;
        times[Cause::Backlog] = self.backlog_ns;
        times[Cause::Follower] = self.follower_ns;
        times
    }
}

/// The way of a produce to its commit. Invariant: `started <= appended <= proposed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stages {
    /// The waits before `started`.
    pub connection: ConnectionWaits,
    /// When its handler began.
    pub started: Instant,
    /// The waits between `started` and `appended`.
    pub append: AppendWaits,
    /// When its last batch got offsets, or was rejected.
    pub appended: Instant,
    /// When its last batch entered the Raft log. A large batch is first written to its segment.
    pub proposed: Instant,
}

impl Stages {
    /// The stages of a produce that was proposed at `time`, without a wait.
    pub fn immediate(time: Instant) -> Stages {
        Stages {
            connection: ConnectionWaits::default(),
            started: time,
            append: AppendWaits::default(),
            appended: time,
            proposed: time,
        }
    }
}
