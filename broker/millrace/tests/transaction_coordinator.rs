//! The transaction coordinator over the wire: both protocols, transactional offsets, fencing,
//! timeouts, the admin APIs, and transactions that span the nodes of a cluster.

use client::Connection;
use protocol::ErrorCode::{
    self, CoordinatorNotAvailable, InvalidProducerEpoch, InvalidProducerIdMapping,
    InvalidRegularExpression, InvalidTxnState, OperationNotAttempted, ProducerFenced,
    TopicAuthorizationFailed, TransactionAbortable, TransactionCoordinatorFenced,
    UnknownTopicOrPartition, UnstableOffsetCommit,
};
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::*;
use protocol::txn_offset_commit::{set_topic_ids, topic_ids};
use protocol::{ApiRequest, StrBytes};
use record::{BatchBuilder, ProducerFields};

use crate::node::cluster::{Cluster, NODES};
use crate::node::records::create;
use crate::node::requests::{fetch, known, name, text};
use crate::node::{Node, eventually};

const OK: ErrorCode = ErrorCode::None;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// The versions of Produce, TxnOffsetCommit and EndTxn in each protocol.
const CLASSIC: [i16; 3] = [11, 4, 4];
const EPOCH_BUMP: [i16; 3] = [12, 5, 5];
const FEW_PARTITIONS: [&str; 2] =
    ["transaction.state.log.num.partitions=3", "offsets.topic.num.partitions=3"];

fn call<T: ApiRequest>(to: &mut Connection, request: &T, version: i16) -> T::Response {
    to.call_up_to(request, version).expect("a response")
}

fn is_retriable(code: ErrorCode) -> bool {
    code.is_retriable() && code != UnstableOffsetCommit
}

/// Repeats a request while its error is retriable, as clients do.
fn retry(mut request: impl FnMut() -> ErrorCode) -> ErrorCode {
    eventually("a final response", || Some(request()).filter(|code| !is_retriable(*code)))
}

/// The live node that coordinates `x`, the id of both the group and the transaction.
fn coordinator(cluster: &Cluster, key_type: i8) -> usize {
    let request = FindCoordinatorRequest::default().with_key(text("x")).with_key_type(key_type);
    let is_alive = |node: &usize| cluster.running[*node].is_some();
    eventually("a coordinator", || {
        let found = call(&mut cluster.connect((0..NODES).find(is_alive)?), &request, 3);
        usize::try_from(found.node_id.0 - 1).ok().filter(is_alive)
    })
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Producer {
    id: ProducerId,
    epoch: i16,
    versions: [i16; 3],
}

impl Producer {
    fn init(to: &mut Connection, versions: [i16; 3], timeout_ms: i32) -> Producer {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text("x").into()))
            .with_transaction_timeout_ms(timeout_ms);
        let response = eventually("a producer id", || {
            Some(call(to, &request, 5)).filter(|it| it.error_code == 0)
        });
        Producer { id: response.producer_id, epoch: response.producer_epoch, versions }
    }

    fn add(self, to: &mut Connection, topic: &str, partitions: &[i32]) -> Vec<ErrorCode> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(name(topic))
            .with_partitions(partitions.into());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text("x").into())
            .with_v3_and_below_producer_id(self.id)
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let topics = call(to, &request, 3).results_by_topic_v3_and_below;
        topics[0].results_by_partition.iter().map(|it| known(it.partition_error_code)).collect()
    }

    fn add_offsets(self, to: &mut Connection) -> ErrorCode {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(text("x").into())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_group_id(text("x").into());
        retry(|| known(call(to, &request, 4).error_code))
    }

    /// Writes the producer's first record of its epoch.
    fn write(self, to: &mut Connection, topic: &str, partition: i32) -> ErrorCode {
        let (producer_id, producer_epoch) = (self.id.0, self.epoch);
        let fields = ProducerFields { producer_id, producer_epoch, base_sequence: 0 };
        let mut batch = BatchBuilder::new().producer(fields).transactional(true);
        batch.push(1_000, None, Some(b"v"), &[]).expect("the record fits");
        let records = Some(batch.finish().expect("a batch").to_vec().into());
        let data = PartitionProduceData::default().with_index(partition).with_records(records);
        let topic =
            TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(text("x").into()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        let version = self.versions[0];
        retry(|| known(call(to, &request, version).responses[0].partition_responses[0].error_code))
    }

    fn offset_request(self, offset: i64) -> TxnOffsetCommitRequest {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(name("t"))
            .with_partitions(vec![partition]);
        TxnOffsetCommitRequest::default()
            .with_transactional_id(text("x").into())
            .with_group_id(text("x").into())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic])
    }

    fn commit_offset(self, to: &mut Connection, offset: i64) -> ErrorCode {
        let request = self.offset_request(offset);
        retry(|| known(call(to, &request, self.versions[1]).topics[0].partitions[0].error_code))
    }

    /// Returns the producer for the next transaction.
    fn end(self, to: &mut Connection, commit: bool) -> Result<Producer, ErrorCode> {
        let request = EndTxnRequest::default()
            .with_transactional_id(text("x").into())
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        let response = eventually("a final response", || {
            Some(call(to, &request, self.versions[2]))
                .filter(|it| !is_retriable(known(it.error_code)))
        });
        match known(response.error_code) {
            OK if self.versions == CLASSIC => Ok(self),
            OK => Ok(Producer { id: response.producer_id, epoch: response.producer_epoch, ..self }),
            code => Err(code),
        }
    }
}

/// The group's stable offset, or `Err` while a transaction has one pending.
fn offset(to: &mut Connection) -> Result<i64, ErrorCode> {
    let topic = offset_fetch_request::OffsetFetchRequestTopic::default()
        .with_name(name("t"))
        .with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(text("x").into())
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let response =
        eventually("offsets", || Some(call(to, &request, 7)).filter(|it| it.error_code == 0));
    let partition = &response.topics[0].partitions[0];
    match known(partition.error_code) {
        OK => Ok(partition.committed_offset),
        code => Err(code),
    }
}

fn wait_for_state(to: &mut Connection, state: &str) {
    let request =
        DescribeTransactionsRequest::default().with_transactional_ids(vec![text("x").into()]);
    eventually(state, || {
        (*call(to, &request, 0).transaction_states[0].transaction_state == *state).then_some(())
    });
}

/// The last stable offset of a partition of `t`, and its number of aborted transactions.
fn stable(to: &mut Connection, partition: i32) -> (i64, usize) {
    let request = fetch("t", partition..partition + 1).with_isolation_level(1);
    eventually("a leader", || {
        let data = call(to, &request, 12).responses.remove(0).partitions.remove(0);
        let aborted = data.aborted_transactions.map_or(0, |list| list.len());
        (data.error_code == 0).then_some((data.last_stable_offset, aborted))
    })
}

/// The finalized level of `transaction.version`.
fn transaction_version(to: &mut Connection) -> Option<i16> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let features = call(to, &request, 4).finalized_features;
    features.iter().find(|it| *it.name == *"transaction.version").map(|it| it.max_version_level)
}

fn start(data: &tempfile::TempDir, settings: &[&str]) -> (Node, Connection) {
    let node = Node::start(data.path(), 2, &[&FEW_PARTITIONS, settings].concat());
    let mut to = node.connect();
    for key_type in [GROUP, TRANSACTION] {
        let request = FindCoordinatorRequest::default().with_key(text("x")).with_key_type(key_type);
        assert_eq!(retry(|| known(call(&mut to, &request, 3).error_code)), OK);
    }
    (node, to)
}

#[test]
fn a_classic_transaction_adds_its_partitions_and_survives_a_kill() {
    let data = tempfile::tempdir().unwrap();
    let (node, mut connection) = start(&data, &[]);
    create(&node, "t", 4, &[]);
    create(&node, "deleted", 1, &[]);
    let to = &mut connection;
    let producer = Producer::init(to, CLASSIC, 600_000);
    assert_eq!(producer.add(to, "t", &[0, 9]), [OperationNotAttempted, UnknownTopicOrPartition]);
    assert_eq!(producer.add(to, "__consumer_offsets", &[0]), [TopicAuthorizationFailed]);
    assert_eq!(producer.write(to, "t", 0), TransactionAbortable);
    assert_eq!(producer.commit_offset(to, 7), TransactionAbortable);
    assert_eq!(producer.add(to, "t", &[0, 1, 2, 3]), [OK; 4]);
    assert_eq!(producer.add(to, "deleted", &[0]), [OK]);
    assert_eq!([0, 1, 2, 3].map(|partition| producer.write(to, "t", partition)), [OK; 4]);
    assert_eq!((producer.add_offsets(to), producer.commit_offset(to, 7)), (OK, OK));
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![name("deleted")]);
    assert_eq!(call(to, &delete.with_timeout_ms(30_000), 5).responses[0].error_code, 0);

    node.kill();
    let (_node, mut connection) = start(&data, &[]);
    let to = &mut connection;
    assert_eq!((offset(to), stable(to, 0)), (Err(UnstableOffsetCommit), (0, 0)));
    assert_eq!(producer.end(to, true), Ok(producer));
    wait_for_state(to, "CompleteCommit");
    assert_eq!([0, 1, 2, 3].map(|partition| stable(to, partition)), [(2, 0); 4]);
    assert_eq!(offset(to), Ok(7));
    assert_eq!(
        (producer.end(to, true), producer.end(to, false)),
        (Ok(producer), Err(InvalidTxnState))
    );
    assert_eq!(producer.commit_offset(to, 8), TransactionAbortable, "a late commit");
}

#[test]
fn offsets_are_committed_by_topic_id_with_the_errors_of_member_epochs() {
    let data = tempfile::tempdir().unwrap();
    let (node, mut connection) = start(&data, &[]);
    create(&node, "t", 1, &[]);
    let to = &mut connection;
    let topics = call(to, &MetadataRequest::default().with_topics(None), 12).topics;
    let id = topics.iter().find(|it| it.name == Some(name("t"))).unwrap().topic_id;
    let producer = Producer::init(to, EPOCH_BUMP, 600_000);
    let by_name =
        |epoch| producer.offset_request(7).with_member_id(text("m")).with_generation_id(epoch);
    let commit = |to: &mut Connection, id, epoch| {
        let mut request = by_name(epoch);
        set_topic_ids(&mut request.unknown_tagged_fields, [id]);
        retry(|| {
            let response = call(to, &request, 6);
            assert_eq!(topic_ids(&response.unknown_tagged_fields).next(), Some(id));
            known(response.topics[0].partitions[0].error_code)
        })
    };
    assert_eq!(commit(to, id, 9), ErrorCode::GroupIdNotFound);
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("x").into())
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    let epoch = call(to, &join, 1).member_epoch;
    assert_eq!(commit(to, id, 9), ErrorCode::StaleMemberEpoch);
    let mut unknown = by_name(epoch);
    assert!(unknown.encode_body(&mut Default::default(), 6).is_err(), "the name would be lost");
    set_topic_ids(&mut unknown.unknown_tagged_fields, [protocol::Uuid::from_u128(9)]);
    // `call` chooses a version with names for a request without ids.
    for (request, error) in [
        (unknown, ErrorCode::UnknownTopicId),
        (by_name(9), ErrorCode::IllegalGeneration),
        (by_name(epoch).with_topics(producer.offset_request(6).topics), OK),
    ] {
        assert_eq!(known(to.call(&request).unwrap().topics[0].partitions[0].error_code), error);
    }
    assert_eq!(commit(to, id, epoch), OK);
    producer.end(to, true).expect("the commit");
    wait_for_state(to, "CompleteCommit");
    assert_eq!(offset(to), Ok(7));
}

#[test]
fn epochs_fence_late_writes_old_producers_and_timed_out_transactions() {
    let data = tempfile::tempdir().unwrap();
    let interval = "transaction.abort.timed.out.transaction.cleanup.interval.ms=100";
    let (node, mut connection) = start(&data, &[interval]);
    create(&node, "t", 2, &[]);
    let to = &mut connection;
    let first = Producer::init(to, EPOCH_BUMP, 600_000);
    assert_eq!((first.write(to, "t", 0), first.commit_offset(to, 1)), (OK, OK));
    let second = first.end(to, true).expect("the commit");
    assert_eq!((second.epoch, first.end(to, true)), (first.epoch + 1, Ok(second)));
    assert_eq!([first.write(to, "t", 1), first.commit_offset(to, 9)], [InvalidProducerEpoch; 2]);
    assert_eq!((second.write(to, "t", 0), second.commit_offset(to, 2)), (OK, OK));

    let successor = Producer::init(to, EPOCH_BUMP, 1);
    assert_eq!((offset(to), stable(to, 0)), (Ok(1), (4, 1)));
    assert_eq!(second.end(to, true), Err(ProducerFenced));
    let foreign = Producer { id: ProducerId(successor.id.0 + 1), ..successor };
    assert_eq!(foreign.write(to, "t", 1), InvalidProducerIdMapping);

    assert_eq!(successor.add(to, "t", &[1]), [OK]);
    wait_for_state(to, "CompleteAbort");
    assert_eq!((successor.write(to, "t", 1), stable(to, 1)), (InvalidProducerEpoch, (1, 0)));
}

#[test]
fn operators_list_transactions_and_abort_one_with_a_marker() {
    let data = tempfile::tempdir().unwrap();
    let (node, mut connection) = start(&data, &[]);
    create(&node, "t", 1, &[]);
    let to = &mut connection;
    let producer = Producer::init(to, EPOCH_BUMP, 600_000);
    assert_eq!(producer.write(to, "t", 0), OK);
    let mut list = |pattern: &str, states: &[&str]| {
        let request = ListTransactionsRequest::default()
            .with_transactional_id_pattern(Some(text(pattern)))
            .with_state_filters(states.iter().map(|state| text(state)).collect());
        let listed = eventually("a list", || {
            Some(call(to, &request, 2)).filter(|it| !is_retriable(known(it.error_code)))
        });
        (known(listed.error_code), listed.transaction_states.len(), listed.unknown_state_filters)
    };
    assert_eq!(list("x|y", &["Ongoing", "Dead", "Odd"]), (OK, 1, vec![StrBytes::from("Odd")]));
    assert_eq!([list("y", &[]).1, list("", &["Empty"]).1, list("", &[]).1], [0, 0, 1]);
    assert_eq!(list("[", &[]).0, InvalidRegularExpression);

    let topic =
        WritableTxnMarkerTopic::default().with_name(name("t")).with_partition_indexes(vec![0, 1]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(producer.id)
        .with_producer_epoch(producer.epoch)
        .with_coordinator_epoch(5)
        .with_topics(vec![topic]);
    let markers = vec![marker.clone(), marker.with_coordinator_epoch(4)];
    let written = call(to, &WriteTxnMarkersRequest::default().with_markers(markers), 2).markers;
    let codes =
        written.iter().flat_map(|it| &it.topics[0].partitions).map(|it| known(it.error_code));
    let expected =
        [OK, UnknownTopicOrPartition, TransactionCoordinatorFenced, UnknownTopicOrPartition];
    assert_eq!(codes.collect::<Vec<_>>(), expected);
    assert_eq!(stable(to, 0), (2, 1));
}

#[test]
fn a_transaction_spans_the_nodes_and_outlives_its_coordinator() {
    let mut cluster = Cluster::start_with(|_| FEW_PARTITIONS.join("\n"));
    cluster.create("t", NODES as i32);
    let (group, first) = (coordinator(&cluster, GROUP), coordinator(&cluster, TRANSACTION));
    let producer = Producer::init(&mut cluster.connect(first), EPOCH_BUMP, 600_000);
    let leader = |cluster: &Cluster, partition| cluster.connect(cluster.leader("t", partition));
    for partition in 0..NODES {
        assert_eq!(producer.write(&mut leader(&cluster, partition), "t", partition as i32), OK);
    }
    assert_eq!(producer.commit_offset(&mut cluster.connect(group), 7), OK);

    cluster.kill(first);
    let second = coordinator(&cluster, TRANSACTION);
    let mut to = cluster.connect(second);
    assert!(producer.end(&mut to, true).is_ok());
    wait_for_state(&mut to, "CompleteCommit");
    for partition in 0..NODES {
        let (last_stable_offset, aborted) =
            stable(&mut leader(&cluster, partition), partition as i32);
        assert!(last_stable_offset >= 2 && aborted == 0, "{last_stable_offset}, {aborted} aborted");
    }
    assert_eq!(offset(&mut cluster.connect(coordinator(&cluster, GROUP))), Ok(7));
    assert_eq!(cluster.metric(second, "transactions_committed_total"), 1);
}

#[test]
fn transactions_wait_for_their_format_version() {
    let data = tempfile::tempdir().unwrap();
    let manual = "millrace.format.auto.finalize=false";
    let node = Node::start(data.path(), 1, &[FEW_PARTITIONS[0], manual]);
    create(&node, "t", 1, &[]);
    let to = &mut node.connect();
    let find = FindCoordinatorRequest::default().with_key(text("x")).with_key_type(TRANSACTION);
    assert_eq!(known(call(to, &find, 3).error_code), CoordinatorNotAvailable);
    let producer = Producer { id: ProducerId(0), epoch: 0, versions: EPOCH_BUMP };
    assert_eq!(producer.add(to, "t", &[0]), [CoordinatorNotAvailable]);
    assert_eq!((producer.write(to, "t", 0), transaction_version(to)), (InvalidTxnState, None));

    let update = update_features_request::FeatureUpdateKey::default()
        .with_feature(text("millrace.format.version"))
        .with_max_version_level(3);
    let finalize = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    assert_eq!(call(to, &finalize, 2).error_code, 0);
    assert_eq!(retry(|| known(call(to, &find, 3).error_code)), OK);
    let producer = Producer::init(to, EPOCH_BUMP, 600_000);
    assert_eq!((producer.write(to, "t", 0), transaction_version(to)), (OK, Some(2)));
}

/// Leaves a fence of each of these producers on partition 0 of `t`.
fn write_markers_of(to: &mut Connection, producers: std::ops::Range<i64>) {
    let topic =
        WritableTxnMarkerTopic::default().with_name(name("t")).with_partition_indexes(vec![0]);
    for id in producers {
        let marker = WritableTxnMarker::default()
            .with_producer_id(ProducerId(id))
            .with_topics(vec![topic.clone()]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let response = call(to, &request, 1);
        assert_eq!(known(response.markers[0].topics[0].partitions[0].error_code), OK);
    }
}

/// The producers that partition 0 of `t` knows.
fn producers_of(to: &mut Connection) -> Vec<ProducerId> {
    let topic = describe_producers_request::TopicRequest::default()
        .with_name(name("t"))
        .with_partition_indexes(vec![0]);
    let response = call(to, &DescribeProducersRequest::default().with_topics(vec![topic]), 0);
    response.topics[0].partitions[0].active_producers.iter().map(|it| it.producer_id).collect()
}

#[test]
fn fences_are_bounded_and_a_producer_stays_fenced_without_its_own() {
    for verification in [true, false] {
        let data = tempfile::tempdir().unwrap();
        let verification = format!("transaction.partition.verification.enable={verification}");
        let settings = ["millrace.producer.ids.max=32", verification.as_str()];
        let (node, mut connection) = start(&data, &settings);
        create(&node, "t", 1, &[]);
        let to = &mut connection;
        let zombie = Producer::init(to, CLASSIC, 600_000);
        assert_eq!(zombie.add(to, "t", &[0]), [OK]);
        let successor = Producer::init(to, CLASSIC, 600_000);
        assert_eq!(producers_of(to), [zombie.id]);

        write_markers_of(to, 1_000_000..1_000_200);
        let known = producers_of(to);
        assert!(known.len() <= 34 && !known.contains(&zombie.id), "{known:?}");
        assert_eq!(zombie.write(to, "t", 0), InvalidProducerEpoch);

        assert!(node.stop().success());
        let (_node, mut connection) = start(&data, &settings);
        let to = &mut connection;
        assert_eq!(zombie.write(to, "t", 0), InvalidProducerEpoch);
        assert_eq!(successor.add(to, "t", &[0]), [OK]);
        assert_eq!(successor.write(to, "t", 0), OK, "fences take no room from producers");
        assert_eq!(successor.end(to, true), Ok(successor));
    }
}
