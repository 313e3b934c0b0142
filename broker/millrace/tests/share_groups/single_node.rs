//! Deliveries, sessions, offsets and dead letters on one node with two shards.

use client::{Codec, NewRecord};
use protocol::ErrorCode;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::*;
use security::QuotaEntity;
use tempfile::TempDir;

use super::consumer::*;
use crate::node::address::own_host;
use crate::node::records::{create, write};
use crate::node::requests::{alter_broker, batch, delete_records, known, name, produce, text};
use crate::node::segments::metric;
use crate::node::{Node, eventually};

const SETTINGS: [&str; 5] = [
    "group.share.max.size=3",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=2",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.max.share.sessions=3",
];

/// A node with 20 records in `t`, and a group that starts at the first of them.
fn start() -> (TempDir, Node) {
    start_with(&[])
}

fn start_with(settings: &[&str]) -> (TempDir, Node) {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[&SETTINGS, settings].concat());
    create(&node, "t", 1, &[]);
    write(&node, "t", 0, 20, 2);
    configure(&mut node.connect(), "share.auto.offset.reset", "earliest");
    heartbeat(&mut [node.connect()], 0);
    (data, node)
}

#[test]
fn members_share_a_partition_and_accepts_survive_a_crash() {
    let (data, node) = start();
    let [mut a, mut b] = ["a", "b"].map(|member| Consumer::new(node.connect(), member));
    assert_eq!(a.acquire(), [(0, 9, 1)]);
    assert_eq!(b.acquire(), [(10, 19, 1)]);
    assert_eq!(b.acknowledge(&[(9, 10, ACCEPT)]), ErrorCode::InvalidRecordState);
    assert_eq!(b.acknowledge(&[(10, 14, ACCEPT), (15, 15, REJECT)]), ErrorCode::None);
    assert_eq!(a.acknowledge(&[(0, 1, ACCEPT), (2, 3, RELEASE)]), ErrorCode::None);
    assert_eq!(b.acquire(), [(2, 3, 2)]);
    drop(a);
    assert_eq!(b.acquire(), [(4, 9, 2)], "a disconnect releases the member's records");
    assert_eq!(b.acknowledge(&[(4, 9, ACCEPT)]), ErrorCode::None);
    assert_eq!(position(&mut node.connect()), Some((2, 6)));

    node.kill();
    let node = Node::start(data.path(), 1, &SETTINGS);
    let mut c = Consumer::new(node.connect(), "c");
    assert_eq!(c.acquire(), [(2, 3, 2), (16, 19, 1)]);
    assert_eq!(c.acknowledge(&[(2, 3, ACCEPT), (16, 19, ACCEPT)]), ErrorCode::None);
    configure(&mut node.connect(), "share.record.lock.duration.ms", "1000");
    std::thread::scope(|scope| {
        scope.spawn(|| write(&node, "t", 20, 21, 2));
        assert_eq!(c.poll(20_000).acquired_records.len(), 1, "a new record ends the wait");
    });
    assert_eq!(c.poll(20_000).acquired_records[0].delivery_count, 2, "so does a lock timeout");
}

#[test]
fn sessions_are_validated_and_limited() {
    let (_data, node) = start();
    let mut members = ["a", "b", "c", "d"].map(|member| Consumer::new(node.connect(), member));
    let codes = members.each_mut().map(|member| known(member.call().error_code));
    assert_eq!(codes[2..], [ErrorCode::None, ErrorCode::ShareSessionLimitReached]);
    let [a, b, _, d] = &mut members;
    assert_eq!(known(d.call().error_code), ErrorCode::ShareSessionNotFound);
    a.request.share_session_epoch = 7;
    assert_eq!(known(a.call().error_code), ErrorCode::InvalidShareSessionEpoch);
    a.request.share_session_epoch = -1;
    assert_eq!(known(a.call().error_code), ErrorCode::None);
    d.request.group_id = Some(text("nobody"));
    eventually("room for a session", || {
        d.request.share_session_epoch = 0;
        (d.call().error_code == 0).then_some(())
    });
    let unknown_group = d.poll(20_000);
    assert_eq!(known(unknown_group.error_code), ErrorCode::UnknownServerError);
    assert_eq!(b.acknowledge(&[(5, 4, ACCEPT)]), ErrorCode::InvalidRequest);
    b.request.topics[0].partitions[0].partition_index = 1;
    let missing = b.call().responses[0].partitions.pop().unwrap();
    assert_eq!(known(missing.error_code), ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn offsets_of_an_empty_group_can_be_reset_and_deleted() {
    let (_data, node) = start();
    let mut admin = node.connect();
    let reset = |offset| {
        let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(offset);
        let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(name("t"));
        let request = AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text("g")));
        let request = request.with_topics(vec![topic.with_partitions(vec![partition])]);
        known(node.connect().call(&request).unwrap().error_code)
    };
    let mut stale = Consumer::new(node.connect(), "stale");
    assert_eq!(stale.acquire(), [(0, 9, 1)]);
    assert_eq!(stale.acknowledge(&[(0, 4, ACCEPT)]), ErrorCode::None);
    assert_eq!(reset(2), ErrorCode::NonEmptyGroup);
    heartbeat(&mut [node.connect()], -1);
    assert_eq!((reset(2), position(&mut admin)), (ErrorCode::None, Some((2, 18))));
    assert_eq!((reset(-5), position(&mut admin)), (ErrorCode::InvalidRequest, Some((2, 18))));
    // The open session has kept the share partition loaded with its old state.
    assert_eq!(Consumer::new(node.connect(), "a").acquire(), [(2, 11, 1)]);
    assert_eq!(stale.acknowledge(&[(5, 9, ACCEPT)]), ErrorCode::InvalidRecordState);

    let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(name("t"));
    let delete = DeleteShareGroupOffsetsRequest::default().with_group_id(GroupId(text("g")));
    let delete = delete.with_topics(vec![topic]);
    for expected in [ErrorCode::None, ErrorCode::UnknownTopicOrPartition] {
        assert_eq!(known(admin.call(&delete).unwrap().responses[0].error_code), expected);
        assert_eq!(position(&mut admin), None);
    }
    assert_eq!(reset(0), ErrorCode::None);
    assert_eq!(delete_records(&mut admin, "t", [0], 15, 30_000), [(ErrorCode::None, 15)]);
    assert_eq!(Consumer::new(node.connect(), "b").acquire(), [(15, 19, 1)]);
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("g"))]);
    assert_eq!(admin.call(&delete).unwrap().results[0].error_code, 0);
    assert_eq!(position(&mut admin), None);

    // The records have the timestamp 1000, so a new group finds none that is younger than a day.
    configure(&mut admin, "share.auto.offset.reset", "by_duration:P1D");
    heartbeat(&mut [node.connect()], 0);
    // A fetch that precedes the initialization of the new group's state chooses no start offset.
    let polled = || {
        Consumer::new(node.connect(), "c").poll(0);
        position(&mut admin)
    };
    assert_eq!(eventually("a start offset", polled), (20, 0));
}

#[test]
fn rejected_and_exhausted_records_go_to_a_usable_dead_letter_topic() {
    let (_data, node) = start();
    let mut admin = node.connect();
    configure(&mut admin, "errors.deadletterqueue.topic.name", "dlq.t");
    configure(&mut admin, "errors.deadletterqueue.copy.record.enable", "true");
    configure(&mut admin, "share.delivery.count.limit", "2");
    let mut a = Consumer::new(node.connect(), "a");
    assert_eq!(a.acquire(), [(0, 9, 1)]);
    assert_eq!(a.acknowledge(&[(0, 0, REJECT)]), ErrorCode::None);
    let has_moved = |admin: &mut _, to| (position(admin)?.0 == to).then_some(());
    eventually("the record without a topic to be dropped", || has_moved(&mut admin, 1));

    let auto_create = "errors.deadletterqueue.auto.create.topics.enable";
    assert_eq!(alter_broker(&node, "", auto_create, "true"), ErrorCode::None);
    assert_eq!(a.acknowledge(&[(1, 1, REJECT), (2, 2, RELEASE), (3, 9, ACCEPT)]), ErrorCode::None);
    assert_eq!(a.acquire(), [(2, 2, 2), (10, 18, 1)]);
    assert_eq!(a.acknowledge(&[(2, 2, RELEASE)]), ErrorCode::None);
    eventually("the dead letters to be archived", || has_moved(&mut admin, 10));
    let letters = dead_letters(&mut node.client(), 2);
    assert_eq!(headers(&letters[0]), "t 0 1 g 1 Offset rejected by client.");
    assert_eq!(headers(&letters[1]), "t 0 2 g 2 Offset delivery count exceeded the threshold.");
    assert_eq!(
        (letters[1].key.clone(), letters[1].value.clone()),
        (Some("2".into()), Some("2 ".into()))
    );
}

#[test]
fn a_share_group_starts_again_after_the_state_topic_is_deleted_on_purpose() {
    let (_data, node) = start();
    let mut a = Consumer::new(node.connect(), "a");
    assert_eq!(a.acquire(), [(0, 9, 1)]);
    let delete = || node.client().delete_topic("__share_group_state");
    assert_eq!(delete().unwrap_err().code(), Some(ErrorCode::PolicyViolation));
    let lifted = alter_broker(&node, "", "millrace.protected.topics", "!__share_group_state");
    assert_eq!(lifted, ErrorCode::None);
    delete().unwrap();
    // The first acknowledgement finds that the state is gone.
    assert_ne!(a.acknowledge(&[(0, 9, ACCEPT)]), ErrorCode::None);
    assert_eq!(a.acquire(), [(0, 9, 1)]);
    assert_eq!(a.acknowledge(&[(0, 9, ACCEPT)]), ErrorCode::None);
    assert_eq!(position(&mut node.connect()), Some((10, 10)));
}

#[test]
fn a_dead_letter_that_the_topic_rejects_is_dropped_without_its_neighbours() {
    let http = format!("{}:9644", own_host());
    let (_data, node) = start_with(&[&format!("millrace.metrics.listen={http}")]);
    let enabled = ("errors.deadletterqueue.group.enable", "true");
    create(&node, "dlq.t", 1, &[enabled, ("cleanup.policy", "compact")]);
    let mut admin = node.connect();
    configure(&mut admin, "errors.deadletterqueue.topic.name", "dlq.t");
    configure(&mut admin, "errors.deadletterqueue.copy.record.enable", "true");
    let mut client = node.client();
    let mut writer = client.writer("t", None, Codec::None).unwrap();
    writer.write(&NewRecord { value: Some("no key".into()), ..Default::default() }).unwrap();
    writer.flush().unwrap();
    write(&node, "t", 21, 25, 2);

    let mut a = Consumer::new(node.connect(), "a");
    a.request.max_records = 25;
    let mut end = 0;
    while end < 25 {
        end = a.acquire().last().unwrap().1 + 1;
    }
    assert_eq!(a.acknowledge(&[(0, 14, ACCEPT), (15, 24, REJECT)]), ErrorCode::None);
    eventually("the records to be archived", || (position(&mut admin)?.0 == 25).then_some(()));
    let keys = dead_letters(&mut node.client(), 9).into_iter().map(|it| it.key.unwrap());
    let keys: Vec<_> = keys.map(|key| String::from_utf8_lossy(&key).into_owned()).collect();
    assert_eq!(keys.join(" "), "15 16 17 18 19 21 22 23 24");
    assert_eq!(metric(&http, "share_dead_letters_dropped_total"), 1.0);
}

#[test]
fn an_oversized_dead_letter_keeps_its_key_and_is_no_tombstone() {
    let (_data, node) = start();
    let enabled = ("errors.deadletterqueue.group.enable", "true");
    let configs = [enabled, ("cleanup.policy", "compact"), ("max.message.bytes", "1000")];
    create(&node, "dlq.t", 1, &configs);
    let mut admin = node.connect();
    configure(&mut admin, "errors.deadletterqueue.topic.name", "dlq.t");
    configure(&mut admin, "errors.deadletterqueue.copy.record.enable", "true");
    // The first is too large by itself, and the second only with the headers.
    write(&node, "t", 20, 21, 5_000);
    write(&node, "t", 21, 22, 900);

    let mut a = Consumer::new(node.connect(), "a");
    a.request.max_records = 22;
    let mut end = 0;
    while end < 22 {
        end = a.acquire().last().unwrap().1 + 1;
    }
    assert_eq!(a.acknowledge(&[(0, 19, ACCEPT), (20, 21, REJECT)]), ErrorCode::None);
    let letters = dead_letters(&mut node.client(), 2).into_iter();
    let letters: Vec<_> = letters.map(|it| (it.key.unwrap(), it.value.unwrap().len())).collect();
    assert_eq!(letters, [(b"20".to_vec(), 0), (b"21".to_vec(), 0)]);
}

#[test]
fn a_quota_caps_a_share_fetch_and_leaves_nothing_for_new_connections() {
    let (_data, node) = start();
    let mut first = Consumer::new(node.connect(), "a");
    assert_eq!(first.acquire(), [(0, 9, 1)]);
    assert_eq!(first.acquire(), [(10, 19, 1)]);
    let records = batch(3_700, None);
    for _ in 0..5 {
        assert_eq!(produce(&mut node.connect(), "t", 0..1, &records), [0]);
    }
    let mut second = Consumer::new(node.connect(), "b");
    second.request.max_wait_ms = 20_000;
    let entity = QuotaEntity::from_components([("user", Some("ANONYMOUS"))]).unwrap();
    let quota = [("consumer_byte_rate", Some(1.0))];
    node.client().access().alter_quotas(&entity, &quota).unwrap();
    let bytes_and_throttle = |response: ShareFetchResponse| {
        assert_eq!(known(response.error_code), ErrorCode::None);
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let batches = partitions.flat_map(|partition| &partition.records.0);
        (batches.map(|batch| batch.len()).sum::<usize>(), response.throttle_time_ms > 0)
    };
    assert_eq!(bytes_and_throttle(second.call()), (records.len(), true));
    let mut third = Consumer::new(node.connect(), "c");
    third.request.max_wait_ms = 1_000;
    assert_eq!(bytes_and_throttle(third.call()), (0, true));
    assert_eq!(first.acknowledge(&[(0, 19, ACCEPT)]), ErrorCode::None);
}
