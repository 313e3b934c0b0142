//! Protected topics survive every request that deletes records.

use protocol::ErrorCode::{self, PolicyViolation};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::*;

use crate::node::records::{assert_once_each, create, read_all, write};
use crate::node::requests::{TOPIC, alter, alter_broker, delete_records, known, name, text};
use crate::node::{Node, eventually};

const OK: ErrorCode = ErrorCode::None;
const KEY: &str = "millrace.protected.topics";
const FEW_PARTITIONS: [&str; 2] =
    ["transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"];

fn delete(node: &Node, state: DeleteTopicState) -> ErrorCode {
    let request = DeleteTopicsRequest::default().with_topics(vec![state]).with_timeout_ms(30_000);
    known(node.connect().call(&request).unwrap().responses[0].error_code)
}

fn by_name(topic: &str) -> DeleteTopicState {
    DeleteTopicState::default().with_name(Some(name(topic)))
}

fn by_id(node: &Node, topic: &str) -> DeleteTopicState {
    let topics = node.connect().call(&MetadataRequest::default().with_topics(None)).unwrap().topics;
    let id = topics.iter().find(|it| it.name == Some(name(topic))).unwrap().topic_id;
    DeleteTopicState::default().with_topic_id(id)
}

/// Starts both coordinators of `x`, and returns the epoch of a new producer with that id.
fn init_producer(node: &Node) -> i16 {
    let mut connection = node.connect();
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(text("x").into()))
        .with_transaction_timeout_ms(60_000);
    eventually("a producer id", || {
        for key_type in [0, 1] {
            let find = FindCoordinatorRequest::default().with_key(text("x"));
            let found = connection.call_up_to(&find.with_key_type(key_type), 3).unwrap();
            (found.error_code == 0).then_some(())?;
        }
        let response = connection.call_up_to(&init, 5).unwrap();
        (response.error_code == 0).then_some(response.producer_epoch)
    })
}

#[test]
fn the_topics_with_the_brokers_state_are_neither_deleted_nor_given_a_retention() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &FEW_PARTITIONS);
    init_producer(&node);
    create(&node, "_schemas", 1, &[("cleanup.policy", "compact")]);
    assert_eq!(alter_broker(&node, "", KEY, "other"), OK);
    for topic in ["_schemas", "__consumer_offsets", "__transaction_state"] {
        assert_eq!(delete(&node, by_name(topic)), PolicyViolation, "{topic}");
        assert_eq!(delete(&node, by_id(&node, topic)), PolicyViolation, "{topic}");
        let set = |key, value| alter(&mut node.connect(), TOPIC, topic, key, value);
        for policy in [Some("delete"), Some("compact,delete"), None] {
            assert_eq!(set("cleanup.policy", policy), PolicyViolation, "{topic} {policy:?}");
        }
        assert_eq!(set("cleanup.policy", Some("compact")), OK);
        assert_eq!(set("segment.ms", Some("60000")), OK);
    }
    assert_eq!(init_producer(&node), 1);
}

#[test]
fn a_listed_topic_is_neither_deleted_nor_trimmed_until_its_protection_is_lifted() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[&format!("{KEY}=orders,pay*")]);
    for topic in ["orders", "payments", "orders2"] {
        create(&node, topic, 1, &[]);
        write(&node, topic, 0, 3, 1);
    }
    for topic in ["orders", "payments"] {
        assert_eq!(delete(&node, by_name(topic)), PolicyViolation);
        let trimmed = delete_records(&mut node.connect(), topic, [0], 2, 30_000);
        assert_eq!(trimmed, [(PolicyViolation, -1)]);
        assert_once_each(&read_all(&node, topic), 3);
    }
    assert_eq!(delete(&node, by_name("orders2")), OK);
    assert_eq!(alter_broker(&node, "", KEY, "orders,pay*,!payments"), OK);
    assert_eq!(delete(&node, by_name("payments")), OK);
    assert_eq!(delete(&node, by_name("orders")), PolicyViolation);
}

#[test]
fn the_transaction_coordinator_starts_again_after_its_topic_is_deleted_on_purpose() {
    let data = tempfile::tempdir().unwrap();
    let lifted = format!("{KEY}=!__transaction_state");
    let node = Node::start(data.path(), 1, &[FEW_PARTITIONS[0], FEW_PARTITIONS[1], &lifted]);
    assert_eq!([init_producer(&node), init_producer(&node)], [0, 1]);
    assert_eq!(delete(&node, by_name("__transaction_state")), OK);
    assert_eq!([init_producer(&node), init_producer(&node)], [0, 1]);
}
