//! Requests that wait for room or for their commit, on a shard whose commit loop the test drives.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use metadata::{Offset, PartitionId, RaftGroupId};
use raft_group::{Leadership, LeadershipChange, Term};
use record::BatchBuilder;

use crate::acks::append_error::AppendError;
use crate::acks::append_part::{AppendPart, AppendResponse, Origin};
use crate::fixture::{Bench, MIB, TOPIC, on_a_shard, reassigned_away};
use crate::read::found_offset::LookupError;

type Responses = Pin<Box<dyn Future<Output = Vec<AppendResponse>>>>;

/// One record of this size for a partition.
fn part(slot: u32, index: i32, bytes: usize) -> AppendPart {
    let mut batch = BatchBuilder::new();
    batch.push(1_000, None, Some(&vec![b'v'; bytes]), &[]).unwrap();
    let records = Bytes::copy_from_slice(batch.finish().unwrap());
    AppendPart { slot, partition: PartitionId { topic: TOPIC, index }, records, missing: None }
}

impl Bench {
    /// Starts a request that waits for its commit.
    async fn produce(&self, parts: Vec<AppendPart>) -> Responses {
        let (shard, origin) = (
            self.shard.clone(),
            Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE },
        );
        let time_limit = Some(Duration::from_secs(60));
        let mut responses: Responses =
            Box::pin(async move { shard.appender.append(parts, origin, time_limit).await });
        assert_eq!(offsets_now(&mut responses).await, None);
        responses
    }

    fn lose_leadership(&self) {
        let leadership = Leadership::Following(None);
        let change = LeadershipChange { raft_group: RaftGroupId(1), leadership, term: Term(1) };
        self.shard.leadership.leadership_changed(change);
    }

    /// Starts appending a batch of this size to each of these partitions.
    async fn append(&self, indexes: &[i32], bytes: usize) -> (Responses, Option<Vec<i64>>) {
        let parts = (0..).zip(indexes).map(|(slot, index)| part(slot, *index, bytes)).collect();
        let (shard, origin) = (
            self.shard.clone(),
            Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE },
        );
        let mut responses: Responses =
            Box::pin(async move { shard.appender.append(parts, origin, None).await });
        let done = offsets_now(&mut responses).await;
        (responses, done)
    }

    fn log_end(&self, index: i32) -> i64 {
        let partition = self.shard.partitions.get(PartitionId { topic: TOPIC, index }).unwrap();
        partition.state.borrow().log_end_offset()
    }

    /// Runs the commit loop until the request completes; returns its base offsets.
    async fn offsets(&self, responses: &mut Responses) -> Vec<i64> {
        loop {
            if let Some(done) = offsets_now(responses).await {
                return done;
            }
            let once = std::cell::Cell::new(false);
            self.run_until(|| once.replace(true)).await;
        }
    }
}

/// The base offsets, if every part has been appended.
async fn offsets_now(responses: &mut Responses) -> Option<Vec<i64>> {
    let done = poll_fn(|cx| match responses.as_mut().poll(cx) {
        Poll::Ready(done) => Poll::Ready(Some(done)),
        Poll::Pending => Poll::Ready(None),
    });
    let done = done.await?;
    Some(done.into_iter().map(|(_, response)| response.unwrap().base_offset.0).collect())
}

#[test]
fn a_batch_that_waits_for_room_holds_back_its_own_partition_and_no_other() {
    on_a_shard(|bench| async move {
        let (_, first) = bench.append(&[0], 7 * MIB).await;
        assert_eq!(first, Some(vec![0]));
        let (mut large, now) = bench.append(&[0], 2 * MIB).await;
        assert_eq!(now, None, "the window has no room for it");
        let (mut after, now) = bench.append(&[0], 10).await;
        assert_eq!(now, None, "it would fit, but it came later");
        let (_, other) = bench.append(&[1], 10).await;
        assert_eq!(other, Some(vec![0]), "no batch waits on this partition");
        assert_eq!(bench.offsets(&mut large).await, [1]);
        assert_eq!(bench.offsets(&mut after).await, [2]);
    });
}

#[test]
fn requests_that_share_a_partition_keep_their_order_on_each_of_them() {
    on_a_shard(|bench| async move {
        let _large = bench.append(&[0], 7 * MIB).await;
        let (mut first, now) = bench.append(&[0, 1], 2 * MIB).await;
        assert_eq!((now, bench.log_end(1)), (None, 0), "neither part fits");
        let (mut second, now) = bench.append(&[1, 0], 10).await;
        assert_eq!((now, bench.log_end(1)), (None, 0), "it queues after the first on both");
        assert_eq!(bench.offsets(&mut first).await, [1, 0]);
        assert_eq!(bench.offsets(&mut second).await, [1, 2]);
    });
}

#[test]
fn a_part_lost_with_leadership_while_another_waited_for_room_is_not_acknowledged() {
    on_a_shard(|bench| async move {
        let _large = bench.append(&[0], 7 * MIB).await;
        let both = bench.produce(vec![part(0, 1, 10), part(1, 0, 2 * MIB)]).await;
        assert_eq!(bench.log_end(1), 1, "the first part is appended");
        bench.lose_leadership();
        let responses = bench.run_with(both).await;
        assert!(responses.iter().all(|(_, response)| response.is_err()), "{responses:?}");
    });
}

#[test]
fn a_batch_lost_with_leadership_is_not_acknowledged_by_a_new_replica_of_its_partition() {
    on_a_shard(|bench| async move {
        bench.join_a_cluster();
        let responses = bench.produce(vec![part(0, 0, 10)]).await;
        bench.lose_leadership();
        // The next leader has written other records at that offset, and deleted them.
        let partition = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap();
        bench
            .run_with(bench.shard.reassigned.reset_partition(
                &partition,
                5,
                &crate::fixture::Before(5),
            ))
            .await
            .unwrap();
        let response = responses.await.remove(0).1.map_err(|rejected| rejected.error);
        assert!(matches!(response, Err(AppendError::NotLeader)), "{response:?}");
    });
}

#[test]
fn a_pending_produce_gets_not_leader_when_its_partition_is_reassigned() {
    on_a_shard(|bench| async move {
        bench.join_a_cluster();
        let responses = bench.produce(vec![part(0, 0, 10)]).await;
        bench.change(&reassigned_away()).await;
        let response = responses.await.remove(0).1.map_err(|rejected| rejected.error);
        assert!(matches!(response, Err(AppendError::NotLeader)), "{response:?}");
    });
}

#[test]
fn a_pending_delete_records_is_not_acknowledged_when_its_partition_is_reassigned() {
    on_a_shard(|bench| async move {
        bench.join_a_cluster();
        bench.write(0, 1_000).await;
        let id = PartitionId { topic: TOPIC, index: 0 };
        let mut deletion = Box::pin(bench.shard.log_start.delete_records(
            id,
            Offset(1),
            std::time::Duration::from_secs(60),
        ));
        assert!(poll_fn(|cx| Poll::Ready(deletion.as_mut().poll(cx).is_pending())).await);
        bench.change(&reassigned_away()).await;
        assert_eq!(deletion.await.map_err(|e| e.cause), Err(LookupError::NotLeader));
    });
}

#[test]
fn a_cancelled_request_unblocks_the_next_one() {
    on_a_shard(|bench| async move {
        let _large = bench.append(&[0], 7 * MIB).await;
        let (given_up, now) = bench.append(&[0], 2 * MIB).await;
        assert_eq!(now, None);
        let (mut after, now) = bench.append(&[0], 10).await;
        assert_eq!(now, None);
        drop(given_up);
        assert_eq!(offsets_now(&mut after).await, Some(vec![1]));
    });
}

#[test]
fn a_batch_after_a_rejected_one_is_rejected_until_that_one_is_retried() {
    use context::drives::Space;
    on_a_shard(|bench| async move {
        let drives = &bench.shard.shard.node.drives;
        let set_space = |space| drives.set_space(&drives.find(None), space);
        set_space(Space::Full);
        assert!(matches!(bench.append_sequence(0).await, Err(AppendError::DiskFull)));
        set_space(Space::Ample);
        // The producer is unknown, so it could start at any sequence.
        assert!(matches!(bench.append_sequence(1).await, Err(AppendError::TooEarly)));
        assert_eq!(bench.append_sequence(0).await.unwrap(), 0);
        assert_eq!(bench.append_sequence(1).await.unwrap(), 1);
        assert!(matches!(bench.append_sequence(3).await, Err(AppendError::Sequence(_))));

        set_space(Space::Full);
        assert!(matches!(bench.append_sequence(2).await, Err(AppendError::DiskFull)));
        set_space(Space::Ample);
        assert!(matches!(bench.append_sequence(3).await, Err(AppendError::TooEarly)));
        assert_eq!(bench.append_sequence(1).await.unwrap(), 1, "it is a duplicate");
        assert_eq!(bench.append_sequence(2).await.unwrap(), 2);
        assert_eq!(bench.append_sequence(3).await.unwrap(), 3);
    });
}

#[test]
fn a_batch_after_one_lost_with_leadership_waits_for_it() {
    on_a_shard(|bench| async move {
        assert_eq!(bench.append_sequence(0).await.unwrap(), 0);
        bench.lose_leadership();
        let partition = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap();
        assert!(!partition.state.borrow().leads());
        let epoch = partition.state.borrow().leader_epoch();
        partition.state.borrow_mut().lead(epoch);
        assert!(matches!(bench.append_sequence(1).await, Err(AppendError::TooEarly)));
        // The batch commits nevertheless.
        bench.run_until(|| bench.log_end(0) == 1).await;
        assert_eq!(bench.append_sequence(1).await.unwrap(), 1);
    });
}

#[test]
fn a_memory_durability_batch_waits_for_earlier_disk_durability_batches() {
    on_a_shard(|bench| async move {
        let (_, first) = bench.append(&[0], 10).await;
        let partition = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap();
        let mut config = (**partition.state.borrow().config()).clone();
        config.durability = config::Durability::Memory;
        partition.state.borrow_mut().reconfigure(Arc::new(config));
        let (_, second) = bench.append(&[0], 10).await;
        assert_eq!((first, second), (Some(vec![0]), Some(vec![1])));
        bench.run_until(|| partition.state.borrow().high_watermark() == 2).await;
    });
}

#[test]
fn a_request_that_outlasts_its_time_slice_is_not_overtaken() {
    const PARTS: i64 = 5_000;
    on_a_shard(|bench| async move {
        let indexes: Vec<i32> = (0..PARTS as i32).map(|number| number % 2).collect();
        let (mut long, done) = bench.append(&indexes, 10).await;
        let (mut short, short_done) = bench.append(&[1], 10).await;
        let long = match done {
            Some(offsets) => offsets,
            None => bench
                .run_with(&mut long)
                .await
                .into_iter()
                .map(|it| it.1.unwrap().base_offset.0)
                .collect(),
        };
        assert!(long.into_iter().eq((0..PARTS).map(|number| number / 2)));
        let short = match short_done {
            Some(offsets) => offsets,
            None => bench.offsets(&mut short).await,
        };
        assert_eq!(short, [PARTS / 2]);
    });
}

#[test]
fn an_append_that_finds_no_room_times_out_and_small_batches_have_a_reserve() {
    on_a_shard(|bench| async move {
        let (id, budget) =
            (PartitionId { topic: TOPIC, index: 0 }, bench.shard.backlog.bytes_max());
        for (pinned, bytes, end) in [(budget, 9_000, 0), (budget / 4 * 5, 1, 0), (budget, 1, 1)] {
            bench.shard.backlog.pinned.set(pinned + 1);
            let mut batch = BatchBuilder::new();
            batch.push(1, None, Some(&vec![b'v'; bytes]), &[]).unwrap();
            let records = Bytes::copy_from_slice(batch.finish().unwrap());
            let part = AppendPart { slot: 0, partition: id, records, missing: None };
            let (origin, limit) = (
                Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE },
                Duration::from_millis(1),
            );
            let mut responses = bench.shard.appender.append(vec![part], origin, Some(limit)).await;
            // This shard commits nothing by itself, so an appended batch times out too.
            assert!(matches!(responses.remove(0).1.unwrap_err().error, AppendError::TimedOut));
            assert_eq!(
                bench.shard.partitions.get(id).unwrap().state.borrow().log_end_offset(),
                end
            );
        }
    });
}
