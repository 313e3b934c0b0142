//! Catch-up of a lagging replica, on a shard that reaches no other node.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use raft_group::{LogStart, Membership, Term};
use replica::fixture::{TOPIC, on_a_shard};
use replica::replica_of;
use runtime::shards::ShardId;

use super::*;

const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };
const GROUP: RaftGroupId = RaftGroupId(1);
const OTHER: PeerId = PeerId { node: 3, shard: ShardId(0) };

#[test]
fn a_late_copy_does_not_overwrite_the_producer_state_of_a_leader() {
    on_a_shard(|bench| async move {
        let shard = &ClusterShard::new(&bench.shard);
        let partition = bench.shard.partition(ID).unwrap();
        assert_eq!(bench.append_sequence(0).await.unwrap(), 0);
        bench.run_until(|| partition.state.borrow().high_watermark() == 1).await;
        let copy = PartitionCopy::of(&partition);
        assert_eq!(bench.append_sequence(1).await.unwrap(), 1);
        shard.copier().copy_partition(OTHER, &copy, false, 0).await.unwrap();
        assert_eq!(bench.append_sequence(1).await.unwrap(), 1, "a duplicate of a pending batch");
        assert_eq!(bench.append_sequence(2).await.unwrap(), 2);
    });
}

#[test]
fn a_replica_that_already_has_the_entries_requests_no_copy() {
    on_a_shard(|bench| async move {
        let shard = &ClusterShard::new(&bench.shard);
        shard.enter_cluster();
        bench.write(0, 1_000).await;
        let status = shard.raft.status(GROUP).unwrap();
        let (term, membership) = (status.term, status.membership);
        let start = LogStart { index: status.committed, term, membership };
        let from = replica_of(NodeId(OTHER.node));
        let offer = SnapshotOffer { raft_group: GROUP, from, start };
        let cluster = shard.cluster().unwrap();
        cluster.offers.borrow_mut().insert(GROUP, offer);
        let mut work = pin!(shard.copier().catch_up(GROUP));
        let ended = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await;
        assert_eq!((ended, cluster.needs_catch_up()), (Poll::Ready(()), false));
    });
}

#[test]
fn a_slow_copy_satisfies_its_initial_offer_and_a_fast_one_the_newest() {
    let offer = |index| {
        let (term, membership) = (Term(2), Membership::of_voters([replica_of(NodeId(1))]));
        let start = LogStart { index: RaftIndex(index), term, membership };
        SnapshotOffer { raft_group: GROUP, from: replica_of(NodeId(1)), start }
    };
    let met = |copied| newest_satisfied(Some(offer(50)), offer(10), RaftIndex(copied));
    assert_eq!([met(20), met(50)], [offer(10), offer(50)]);
}

#[test]
fn a_compaction_gap_may_overlap_records_that_arrived_as_entries() {
    on_a_shard(|bench| async move {
        bench.write(0, 1_000).await;
        let partition = bench.shard.partition(ID).unwrap();
        let gap = replica::without_records(0, 5, 0);
        let gap = BatchHeader::parse(&gap).unwrap();
        partition.state.borrow_mut().commit_stored([(&gap, &[][..])], &[], 5, 0);
        assert_eq!(partition.state.borrow().high_watermark(), 5);
    });
}

#[test]
fn a_copy_stops_when_log_entries_advance_its_partition() {
    on_a_shard(|bench| async move {
        let shard = &ClusterShard::new(&bench.shard);
        shard.enter_cluster();
        let partition = bench.shard.partition(ID).unwrap();
        let mut copied = CopyBuffer::after(&partition.state.borrow());
        bench.write(0, 1_000).await;
        let copy = PartitionCopy { end: 5, ..PartitionCopy::of(&partition) };
        let fetched =
            shard.copier().fetch_copy(OTHER, &partition, &copy, &mut copied, false, 0).await;
        assert!(matches!(fetched, Err(CopyError::NotNeeded)), "{fetched:?}");
        let begun = bench.shard.reassigned().reset_partition(&partition, 1).await.unwrap();
        assert!(Rc::ptr_eq(&begun, &partition), "existing data is kept");
    });
}

#[test]
fn a_source_rejects_a_read_that_ends_above_its_high_watermark() {
    on_a_shard(|bench| async move {
        let shard = &ClusterShard::new(&bench.shard);
        let ask = |end| {
            let (topic, bytes_max, can_wait) = (TOPIC, CHUNK_BYTES, false);
            encode(&ReadBatches { topic, index: 0, offset: 0, bytes_max, can_wait, end })
        };
        assert!(shard.replica_reader().read_for_copy(ask(0)).await.is_ok());
        let rejected = shard.replica_reader().read_for_copy(ask(5)).await;
        assert_eq!(rejected.unwrap_err().code, UNAVAILABLE);
    });
}
