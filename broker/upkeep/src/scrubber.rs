//! Finds corruption that no consumer reads, by verifying the shard's segments in the background.
//!
//! Lives on: every shard, one task, for leaders and followers alike. A pass scans each partition up
//! to the end offset that it has when the pass reaches it. It publishes corrupt segments as
//! the event `corruption_found`.
//!
//! Progress is not stored. Each pass begins at a random partition, so a node that restarts more
//! often than it completes a pass still covers all partitions over time.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use local_store::log::LogError;
use replica::{Backlog, Checkpointer, LogScrub, Membership, Observers, OnlineLog, Partitions};
use runtime::Mutant;
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

/// The first pass starts after this delay, or after the interval if that is shorter.
const START_DELAY_MAX: Duration = Duration::from_secs(10);
/// A step is charged at least this much, so that many small segments are paced too.
const STEP_COST_BYTES_MIN: u64 = 32 << 10;

/// One shard's share of `millrace.scrub.bytes.per.second`.
#[derive(Clone, Copy)]
struct ScrubRate {
    bytes_per_second: f64,
}

impl ScrubRate {
    /// `None` if scrubbing is disabled.
    fn new(node_bytes_per_second: u64, shards: usize) -> Option<ScrubRate> {
        let bytes_per_second = node_bytes_per_second as f64 / shards as f64;
        (node_bytes_per_second > 0).then_some(ScrubRate { bytes_per_second })
    }

    /// The pause after a step. Time spent reading is not deducted: a busy disk slows the scrubber.
    fn pause_after(self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes.max(STEP_COST_BYTES_MIN) as f64 / self.bytes_per_second)
    }
}

/// The scrubber of one shard.
pub(crate) struct Scrubber {
    shard: ShardContext,
    partitions: Partitions,
    membership: Membership,
    backlog: Rc<Backlog>,
    observers: Observers,
    checkpointer: Rc<Checkpointer>,
    rate: ScrubRate,
    /// Corrupt segments found in the current pass.
    corrupt_segments: Cell<u64>,
}

impl Scrubber {
    /// `None` if scrubbing is disabled.
    pub fn new(
        shard: &ShardContext,
        partitions: &Partitions,
        membership: &Membership,
        backlog: &Rc<Backlog>,
        observers: &Observers,
        checkpointer: &Rc<Checkpointer>,
    ) -> Option<Rc<Scrubber>> {
        Some(Rc::new(Scrubber {
            rate: ScrubRate::new(shard.node.config.scrub_bytes_per_second, shard.count)?,
            shard: shard.clone(),
            partitions: partitions.clone(),
            membership: membership.clone(),
            backlog: backlog.clone(),
            observers: observers.clone(),
            checkpointer: checkpointer.clone(),
            corrupt_segments: Cell::new(0),
        }))
    }

    /// Starts the background task.
    pub fn start(self: Rc<Self>) {
        task::spawn(Class::Background, self.run()).detach();
    }

    async fn run(self: Rc<Self>) {
        if Mutant::ScrubberIdle.is_on() {
            return;
        }
        let interval = self.shard.node.config.scrub_interval;
        loop {
            sleep(interval.min(START_DELAY_MAX)).await;
            if self.checkpointer.is_settled() {
                break;
            }
        }
        loop {
            let began = Instant::now();
            self.scrub_all().await;
            sleep(interval.saturating_sub(began.elapsed())).await;
        }
    }

    async fn scrub_all(&self) {
        let ids = self.partitions.owned().into_iter().map(|partition| partition.id);
        let ids: BTreeSet<_> = task::collect_sliced(ids).await;
        let mut ids = Vec::from_iter(ids);
        let first = runtime::random::below(ids.len().max(1) as u64);
        ids.rotate_left(first as usize);
        self.corrupt_segments.set(0);
        for id in ids {
            if let Some(Ok(log)) = self.partitions.get(id).as_ref().map(OnlineLog::of) {
                self.scrub_log(&log).await;
            }
            task::yield_if_needed().await;
        }
        self.shard.metrics.scrub_corrupt_segments.set(self.corrupt_segments.get());
        self.shard.metrics.scrub_passes.add(1);
    }

    async fn scrub_log(&self, log: &OnlineLog) {
        let (mut offset, end_offset) = (0, log.partition().log_summary().end_offset);
        while offset < end_offset {
            let scrub = match log.scrub(offset).await {
                Ok(Some(scrub)) => scrub,
                Ok(None) => return,
                Err(error) => return self.report(log, &error),
            };
            offset = scrub.end_offset();
            if let Err(error) = self.scrub_segment(log, scrub).await {
                self.report(log, &error);
                sleep(self.rate.pause_after(0)).await;
            }
        }
        if end_offset > 0 {
            match log.restore_epochs().await {
                Ok(true) => self.backlog.schedule_checkpoint(),
                Ok(false) => {}
                Err(error) => self.report(log, &error),
            }
        }
    }

    async fn scrub_segment(
        &self,
        log: &OnlineLog,
        mut scrub: LogScrub<'_>,
    ) -> Result<(), LogError> {
        loop {
            let step = scrub.step().await?;
            self.shard.metrics.scrubbed_bytes.add(step.bytes);
            if step.rebuilt_indexes {
                self.shard.metrics.indexes_rebuilt.add(1);
                tracing::warn!(
                    partition = log.partition().name(),
                    end_offset = scrub.end_offset(),
                    "rebuilt the invalid indexes of a segment; check this node's disk"
                );
            }
            if step.corrected_epochs > 0 {
                self.shard.metrics.scrub_errors.add(step.corrected_epochs);
                tracing::warn!(
                    partition = log.partition().name(),
                    batches = step.corrected_epochs,
                    "corrected the leader epoch of corrupt batches; check this node's disk"
                );
            }
            sleep(self.rate.pause_after(step.bytes)).await;
            task::yield_now().await;
            if step.is_done {
                return Ok(());
            }
        }
    }

    fn report(&self, log: &OnlineLog, error: &LogError) {
        if log.check().is_err() {
            return;
        }
        let partition = log.partition();
        let metrics = &self.shard.metrics;
        metrics.scrub_errors.add(1);
        let Some(base_offset) = error.corrupt_segment() else {
            tracing::warn!(partition = partition.name(), %error, "failed to scrub a segment");
            self.observers.notify(|it| it.file_error(partition, error));
            return;
        };
        self.corrupt_segments.update(|count| count + 1);
        let gauge = &metrics.scrub_corrupt_segments;
        gauge.set(gauge.get().max(self.corrupt_segments.get()));
        let remedy = match !self.membership.has_other_replicas(partition.id) {
            true => {
                "no other replica exists: restore the segment, or move consumers past it \
                 with `millrace group seek`"
            }
            false => "it will be repaired from another replica; check this node's disk",
        };
        tracing::error!(partition = partition.name(), %error, "scrubber found a corrupt segment; {remedy}");
        log.note_corruption(base_offset);
        self.observers.notify(|it| it.corruption_found(partition.id, base_offset));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_share_the_rate_and_small_steps_cost_a_minimum() {
        let rate = ScrubRate::new(8 << 20, 4).unwrap();
        assert_eq!(rate.pause_after(1 << 20), Duration::from_millis(500));
        assert_eq!(rate.pause_after(1), rate.pause_after(STEP_COST_BYTES_MIN));
        assert!(ScrubRate::new(0, 4).is_none());
        assert!(ScrubRate::new(1, 1024).unwrap().pause_after(1 << 31) > Duration::from_secs(1));
    }
}
