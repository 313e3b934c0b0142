//! Catch-up of a lagging replica, on a shard that reaches no other node.

use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use cluster::messages::{UNAVAILABLE, decode_call, encode};
use cluster::{ClusterShard, ReadBatches};
use metadata::{Extensions, NodeId, PartitionId, RaftGroupId, TopicId, replica_of};
use raft_group::{LogStart, Membership, RaftIndex, SnapshotOffer, Term};
use record::BatchHeader;
use replica::fixture::{TOPIC, on_a_shard};
use rpc::PeerId;
use runtime::shards::ShardId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::describe::{
    DescribeGroup, DescribePartition, GroupState, MetadataSnapshot, SnapshotMetadata,
};
use super::groups::newest_satisfied;
use super::{CatchUp, SnapshotOffers};
use crate::Recovery;
use crate::copy::{CopyBuffer, CopyError, CopySource, PartitionCopier, PartitionCopy};

const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };
const GROUP: RaftGroupId = RaftGroupId(1);
const OTHER: PeerId = PeerId { node: 3, shard: ShardId(0) };

#[test]
fn a_late_copy_does_not_overwrite_the_producer_state_of_a_leader() {
    on_a_shard(|bench| async move {
        let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        let partition = bench.shard.partitions.get(ID).unwrap();
        assert_eq!(bench.append_sequence(0).await.unwrap(), 0);
        bench.run_until(|| partition.state().high_watermark() == 1).await;
        let copy = PartitionCopy::of(&partition);
        assert_eq!(bench.append_sequence(1).await.unwrap(), 1);
        recovery.part::<PartitionCopier>().copy_partition(OTHER, &copy, false).await.unwrap();
        assert_eq!(bench.append_sequence(1).await.unwrap(), 1, "a duplicate of a pending batch");
        assert_eq!(bench.append_sequence(2).await.unwrap(), 2);
    });
}

#[test]
fn a_replica_that_already_has_the_entries_requests_no_copy() {
    on_a_shard(|bench| async move {
        let cluster = ClusterShard::new(&bench.shard);
        let recovery = Recovery::new(&cluster);
        cluster.enter_cluster();
        bench.write(0, 1_000).await;
        let status = bench.shard.raft.status(GROUP).unwrap();
        let (term, membership) = (status.term, status.membership);
        let start = LogStart { index: status.committed, term, membership };
        let from = replica_of(NodeId(OTHER.node));
        let offer = SnapshotOffer { raft_group: GROUP, from, start };
        let (catch_up, offers) = (recovery.part::<CatchUp>(), recovery.part::<SnapshotOffers>());
        offers.insert(offer);
        let mut work = pin!(catch_up.catch_up(GROUP));
        let ended = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await;
        assert_eq!((ended, offers.has_data_group()), (Poll::Ready(()), false));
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
        let partition = bench.shard.partitions.get(ID).unwrap();
        let gap = replica::without_records(0, 5, 0);
        let gap = BatchHeader::parse(&gap).unwrap();
        replica::fixture::change_state(&partition, |it| {
            it.commit_stored([(&gap, &[][..])], &[], 5, 0)
        });
        assert_eq!(partition.state().high_watermark(), 5);
    });
}

#[test]
fn a_copy_stops_when_log_entries_advance_its_partition() {
    on_a_shard(|bench| async move {
        let cluster = ClusterShard::new(&bench.shard);
        let recovery = Recovery::new(&cluster);
        cluster.enter_cluster();
        let partition = bench.shard.partitions.get(ID).unwrap();
        let mut copied = CopyBuffer::after(&partition.state());
        bench.write(0, 1_000).await;
        let copy = PartitionCopy { end: 5, ..PartitionCopy::of(&partition) };
        let fetched = recovery
            .part::<PartitionCopier>()
            .fetch_copy(OTHER, &partition, &copy, &mut copied, false)
            .await;
        assert!(matches!(fetched, Err(CopyError::NotNeeded)), "{fetched:?}");
        let begun = bench
            .shard
            .reassigned
            .reset_partition(&partition, 1, &replica::fixture::Before(1))
            .await
            .unwrap();
        assert!(Rc::ptr_eq(&begun, &partition), "existing data is kept");
    });
}

#[test]
fn a_source_rejects_a_read_that_ends_above_its_high_watermark() {
    on_a_shard(|bench| async move {
        let recovery = Recovery::new(&ClusterShard::new(&bench.shard));
        let (source, ask) = (recovery.part::<CopySource>(), |end| ReadBatches::at_once(ID, 0, end));
        assert!(source.read(ask(0)).await.is_ok());
        let rejected = source.read(ask(5)).await;
        assert_eq!(rejected.unwrap_err().code, UNAVAILABLE);
    });
}

/// The bytes decode to `expected`, also when a later release appends a field, and encode again.
#[track_caller]
fn check<T: Debug + Serialize + DeserializeOwned>(bytes: &[u8], expected: &str) {
    let body: T = decode_call(bytes).unwrap();
    assert_eq!(encode(&body), bytes);
    let extended: T =
        decode_call(&Extensions::default().with(9, &1u8).encode_after(&body)).unwrap();
    for body in [body, extended] {
        assert_eq!(format!("{body:?}").replace(&TopicId([b'T'; 16]).to_string(), "ID"), expected);
    }
}

#[test]
fn the_copied_state_keeps_its_bytes() {
    assert!(encode(&SnapshotMetadata).is_empty());
    assert_eq!(encode(&DescribeGroup(7)), [7][..]);
    assert_eq!(encode(&DescribePartition(ID)), encode(&(ID.topic, ID.index)));
    check::<MetadataSnapshot>(b"\x09\x01\x07", "MetadataSnapshot { index: 9, records: [7] }");
    check::<GroupState>(
        b"\x01\x02\x01TTTTTTTTTTTTTTTT\x06\x08\x0a\x01\x07",
        "GroupState { applied: 1, metadata: 2, partitions: [PartitionCopy { topic: ID, index: \
         3, log_start: SourceLogStart(4), end: 5, producers: [7], remote: RemoteMark { version: \
         0, start: 0 } }] }",
    );
}
