//! What a client with few rights can learn, and when a change of its rights takes effect.

use protocol::ErrorCode::{self, TopicAuthorizationFailed};
use protocol::messages::*;
use security::Operation::{Create, Describe, Read, Write};
use security::{Acl, OperationSet, Principal, Resource};

use super::guarded::{AUTHORIZER, GUEST, Guarded, Wire, allow, everything};
use super::rules::{commit, message, metadata, produce};
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, known, name, text};
use crate::node::{Node, eventually};

const SEEN: &str = "seen";

#[test]
fn responses_do_not_reveal_topics_or_groups_that_a_client_may_not_describe() {
    let mut node = Guarded::start(&[]);
    let mut guest = node.guest();
    for topic in [SEEN, "secret"] {
        create(&node.node, topic, 1, &[]);
    }
    node.with(&everything(), || {
        guest.call(3, &message!(FindCoordinatorRequest, key: text(SEEN)));
        for (group, topic) in [(SEEN, SEEN), (SEEN, "secret"), ("secret", SEEN)] {
            eventually("a commit", || {
                let response = guest.call(8, &commit(group, topic));
                (response.topics[0].partitions[0].error_code == 0).then_some(())
            });
        }
    });
    let mut ask_about = |topic: &str| {
        let responses = (
            guest.call(12, &metadata(topic)),
            guest.call(BY_NAME_MAX, &produce(topic, batch(1, None))),
            guest.call(BY_NAME_MAX, &fetch(topic, 0..2)),
            guest.call(5, &message!(DeleteTopicsRequest, topic_names: vec![name(topic)])),
        );
        format!("{responses:?}").replace(topic, "")
    };
    assert_eq!(ask_about("secret"), ask_about("absent"));

    let rights = [allow(Write, Resource::topic(SEEN)), allow(Describe, Resource::group(SEEN))];
    node.admin.access().create_acls(&rights).unwrap();
    let all = message!(MetadataRequest, topics: None, include_topic_authorized_operations: true);
    let topics = guest.call(12, &all).topics;
    let topics = topics.iter().map(|it| (it.name.clone(), it.topic_authorized_operations));
    let operations = OperationSet::of(&[Write, Describe]).bits();
    assert_eq!(topics.collect::<Vec<_>>(), [(Some(name(SEEN)), operations)]);
    let listings = [
        format!("{:?}", guest.call(0, &DescribeTopicPartitionsRequest::default())),
        format!("{:?}", guest.call(4, &ListGroupsRequest::default())),
        format!(
            "{:?}",
            guest.call(7, &message!(OffsetFetchRequest, group_id: text(SEEN).into(), topics: None))
        ),
    ];
    for listing in listings {
        assert!(listing.contains(SEEN) && !listing.contains("secret"), "{listing}");
    }
    let cluster = message!(DescribeClusterRequest, include_cluster_authorized_operations: true);
    assert_eq!(guest.call(1, &cluster).cluster_authorized_operations, 0);
}

#[test]
fn a_topic_is_created_automatically_only_for_a_client_that_may_create_it() {
    let mut node = Guarded::start(&[]);
    let mut guest = node.guest();
    let mut error = || known(guest.call(12, &metadata("new")).topics[0].error_code);
    node.admin.access().create_acls(&[allow(Describe, Resource::topic("new"))]).unwrap();
    assert_eq!(error(), TopicAuthorizationFailed);
    node.admin.access().create_acls(&[allow(Create, Resource::topic("new"))]).unwrap();
    eventually("the topic", || (error() == ErrorCode::None).then_some(()));
}

#[test]
fn a_session_and_its_parked_fetch_get_no_records_after_a_role_is_revoked() {
    let mut node = Guarded::start(&[]);
    create(&node.node, "t", 1, &[]);
    let (mut guest, member) = (node.guest(), [Principal::anonymous()]);
    let acl = Acl { principal: Principal::role("readers"), ..allow(Read, Resource::topic("t")) };
    node.admin.access().create_acls(&[acl]).unwrap();
    node.admin.access().set_role_members("readers", &member, true).unwrap();
    let opened = guest.call(BY_NAME_MAX, &fetch("t", 0..1).with_session_epoch(0));
    assert_eq!(opened.responses[0].partitions[0].error_code, 0);

    let next = |epoch| {
        message!(FetchRequest, session_id: opened.session_id, session_epoch: epoch,
            min_bytes: 1, max_wait_ms: 50_000)
    };
    guest.send(BY_NAME_MAX, &next(1));
    // A commit takes far longer than parking the fetch. If it does not, the fetch is denied too.
    create(&node.node, "other", 1, &[]);
    node.admin.access().set_role_members("readers", &member, false).unwrap();
    Wire::open("127.0.0.1", &node.node.address).call(BY_NAME_MAX, &produce("t", batch(9, None)));
    let parked = guest.receive::<FetchRequest>(BY_NAME_MAX).unwrap();
    let later = guest.call(BY_NAME_MAX, &next(2).with_max_wait_ms(0));
    for response in [parked, later] {
        let partition = &response.responses[0].partitions[0];
        assert_eq!(known(partition.error_code), TopicAuthorizationFailed);
        assert!(partition.records.as_ref().is_none_or(|records| records.is_empty()));
    }
}

#[test]
fn acls_hold_from_the_first_request_after_a_crash_and_after_a_clean_stop() {
    let Guarded { mut node, mut admin, data } = Guarded::start(&[]);
    create(&node, SEEN, 1, &[]);
    admin.access().create_acls(&[allow(Describe, Resource::topic(SEEN))]).unwrap();
    for is_crash in [true, false] {
        if is_crash {
            node.kill()
        } else {
            assert!(node.stop().success())
        }
        node = Node::start(data.path(), 2, &[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]);
        let mut guest = Wire::open(GUEST, &node.address);
        let errors =
            ["other", SEEN].map(|it| known(guest.call(12, &metadata(it)).topics[0].error_code));
        assert_eq!(errors, [TopicAuthorizationFailed, ErrorCode::None]);
    }
}
