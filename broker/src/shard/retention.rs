//! Deleting what is too old or too much, and forgetting silent producers.
//!
//! Lives on: every shard, one background task, every `log.retention.check.interval.ms`. What is to go goes after the next
//! checkpoint, which says where the log begins then. Deleting a segment is a rename; its bytes are freed slowly afterwards,
//! so produce latency never shows it.

use std::rc::Rc;
use std::time::Duration;

use runtime::task::{self, Class};
use runtime::time;
use storage::log::LogError;

use super::{Partition, Shard};

/// What DeleteRecords or a lower limit let go on a full disk goes after so long at most.
const INTERVAL_ON_A_FULL_DISK: Duration = Duration::from_secs(10);

impl Shard {
    /// Starts the background task.
    pub(super) fn run_retention(self: &Rc<Self>) {
        let shard = self.clone();
        let run = async move {
            loop {
                shard.retention_is_due().await;
                let waiting = shard.retain_all(shard.owned()).await;
                if !waiting.is_empty() {
                    // another one may have come since
                    shard.destage.owe_checkpoint();
                    shard.destage.next_checkpoint().await;
                    shard.retain_all(waiting).await;
                }
            }
        };
        task::spawn(Class::Background, run).detach();
    }

    /// Returns after `log.retention.check.interval.ms`; at once when the disk becomes full, and soon again while it is: space
    /// that may go is what everybody waits for.
    async fn retention_is_due(&self) {
        let mut interval = self.node.config.retention_check_interval;
        if self.disk_full.get() {
            interval = interval.min(INTERVAL_ON_A_FULL_DISK);
        }
        let _ = time::timeout(interval, self.became_full.notified()).await;
    }

    /// Applies retention; returns the partitions of which more goes after the next checkpoint, which is owed then.
    async fn retain_all(self: &Rc<Self>, partitions: Vec<Rc<Partition>>) -> Vec<Rc<Partition>> {
        let mut waiting = Vec::new();
        for partition in partitions {
            if self.retain(&partition).await {
                waiting.push(partition);
            }
            task::yield_now().await;
        }
        waiting
    }

    /// The partition begins where its segments do: a checkpoint knows that retention takes some, or they are found gone.
    pub(crate) fn follow_log_start(&self, partition: &Partition) {
        let start = partition.log.log_start_offset();
        let mut state = partition.state.borrow_mut();
        if start > state.log_start_offset() {
            state.advance_log_start(start);
            let freed = state.tail.trim(start);
            drop(state);
            self.tail_shrank(freed);
        }
    }

    /// Applies retention to one partition; whether more goes after the next checkpoint.
    pub(super) async fn retain(self: &Rc<Self>, partition: &Rc<Partition>) -> bool {
        if partition.begins.get() {
            return false;
        }
        let now_ms = self.clock_ms();
        let retained = partition.log.retain(now_ms).await;
        self.repair_if_damaged(partition);
        let _turn = self.maintenance.acquire(1).await;
        let mut waits = false;
        match retained {
            Ok(retained) => {
                self.metrics.segments_deleted.add(retained.deleted_segments as u64);
                self.follow_log_start(partition);
                waits = retained.waits_for_checkpoint;
            }
            Err(LogError::Deleted { .. }) => {}
            Err(error) => {
                tracing::warn!(partition = ?partition.id, %error, "old segments stay for now");
            }
        }
        let expired = self.settings().producer_id_expiration.as_millis();
        let before = now_ms.saturating_sub(i64::try_from(expired).unwrap_or(i64::MAX));
        partition.state.borrow_mut().producers.expire(before);
        partition.log.forget_producers(before);
        if waits || partition.log.is_dirty() {
            self.destage.owe_checkpoint();
        } else if !partition.queued.get()
            && let Err(error) = partition.log.hibernate().await
        {
            tracing::debug!(partition = ?partition.id, %error, "an idle log keeps its files open");
        }
        waits
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::Pin;
    use std::task::Poll;

    use bytes::Bytes;
    use record::BatchBuilder;
    use storage::log::{Log, LogConfig};

    use super::*;
    use crate::shard::bench::on_a_shard;

    /// Fills a few segments with one key, which a checkpoint knows.
    async fn fill(log: &Log) {
        let config = LogConfig { segment_bytes: 1_000, ..(*log.config()).clone() };
        log.set_config(Rc::new(config));
        for offset in 0..40 {
            let mut batch = BatchBuilder::new().base_offset(offset).leader_epoch(0);
            batch.push(1_000, Some(b"key"), Some(&[b'v'; 100]), &[]).unwrap();
            let batch = Bytes::copy_from_slice(batch.finish().unwrap());
            log.append(&[batch], &[]).await.unwrap();
        }
        let state = log.sync().await.unwrap();
        log.mark_checkpointed(&state);
    }

    async fn waits<T>(work: &mut Pin<Box<impl Future<Output = T>>>) -> bool {
        poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx).is_pending())).await
    }

    #[test]
    fn neither_a_checkpoint_nor_retention_waits_for_a_compaction() {
        on_a_shard(|bench| async move {
            let shard = &bench.shard;
            let partition = &shard.owned()[0];
            fill(&partition.log).await;
            let mut compaction = Box::pin(partition.log.compact(0, i64::MAX, 1 << 20));
            assert!(waits(&mut compaction).await);
            let patience = Duration::from_secs(60);
            let retained = time::timeout(patience, shard.retain(partition)).await;
            assert!(!retained.expect("it does not wait"), "the log has its turn later");
            let checkpoint = time::timeout(patience, shard.clone().checkpoint_now());
            checkpoint.await.expect("nothing is in its way").expect("it is written");
            compaction.await.expect("it goes on");
            let waits = shard.retain(partition).await;
            assert!(waits, "all of it is old: it goes after the next checkpoint");
        });
    }
}
