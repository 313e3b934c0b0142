//! Reports slow produces to the flight recorder, with what each has waited for.
//!
//! Lives on: the shard that owns the partitions, and also the connection's if that is another.

use config::Durability;
use metadata::{PartitionId, node_of};
use runtime::recorder::{self, Awaited, ConnectionWaits, Produce, Span};
use runtime::time::Instant;

use crate::acks::append_error::{AppendError, Rejected};
use crate::acks::append_part::{AppendPart, AppendResponse, Appended};
use crate::acks::replica_acks::ReplicaAcks;
use crate::append::appender::Appender;
use crate::append::times::AppendTimes;
use crate::handles::backlog::SMALL_BATCH_BYTES_MAX;

/// Times the parts of a request that go to one shard.
#[derive(Clone, Copy)]
pub struct ProduceStopwatch {
    received: Instant,
    waits: ConnectionWaits,
    started: Instant,
    slot: u32,
    partition: PartitionId,
    /// Anything but one small batch may wait for the drive, whatever the topic's durability.
    is_small: bool,
}

impl ProduceStopwatch {
    /// Starts when the handler does, after the `waits` of its connection. Panics if there are no
    /// `parts`.
    pub fn new(
        received: Instant,
        waits: ConnectionWaits,
        parts: &[AppendPart],
    ) -> ProduceStopwatch {
        let AppendPart { slot, partition, records, .. } = &parts[0];
        let is_small = parts.len() == 1 && records.len() <= SMALL_BATCH_BYTES_MAX;
        let started = Instant::recent().max(received);
        // A large request is held back before its last byte is read.
        let received = received.min(started - waits.total());
        ProduceStopwatch { received, waits, started, slot: *slot, partition: *partition, is_small }
    }

    /// Records the request on the shard of `appender` if it was slow.
    #[inline]
    pub fn stop(&self, appender: &Appender, times: &AppendTimes, responses: &[AppendResponse]) {
        if let Some(span) = recorder::slow_span(self.received, &self.partition.topic.0) {
            self.record(appender, span, times, responses);
        }
    }

    fn record(
        &self,
        appender: &Appender,
        span: Span,
        times: &AppendTimes,
        responses: &[AppendResponse],
    ) {
        let Some((_, result)) = responses.iter().find(|(slot, _)| *slot == self.slot) else {
            return;
        };
        recorder::record_produce(Produce {
            topic: self.partition.topic.0,
            partition: self.partition.index,
            offset: result.as_ref().ok().map(|it| it.base_offset.0),
            received: self.received,
            span,
            stages: times.stages(self.waits, self.started),
            awaited: self.awaited(appender, result),
        });
    }

    fn awaited(&self, appender: &Appender, result: &Result<Appended, Rejected>) -> Awaited {
        let Some(partition) = appender.partitions.get(self.partition) else {
            return Awaited::OtherShard;
        };
        let state = partition.state.borrow();
        let followers = appender.raft.awaited_followers(state.group());
        let follower =
            match result.as_ref().map(|it| it.proposal.replica_acks).map_err(|it| &it.error) {
                Ok(None) => followers.committed,
                Ok(Some((_, ReplicaAcks::Held, _))) => followers.staged,
                Ok(Some((_, ReplicaAcks::Durable(_), _))) => followers.replicated,
                Err(AppendError::NotLeader) => return Awaited::LeaderChange,
                Err(AppendError::TimedOut | AppendError::NotEnoughReplicasAfterAppend) => {
                    let matched =
                        appender.raft.status(state.group()).into_iter().flat_map(|it| it.matched);
                    matched.min_by_key(|(_, index)| *index).map(|(replica, _)| replica)
                }
                Err(_) => return Awaited::Nothing,
            };
        match follower.and_then(node_of).filter(|node| *node != appender.shard.node.node_id()) {
            Some(node) => Awaited::Follower(node.0),
            None if self.is_small && state.config().durability == Durability::Memory => {
                Awaited::Nothing
            }
            None => Awaited::Drive,
        }
    }
}
