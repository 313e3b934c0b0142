//! Responses that grow with the state of access control, or that ACLs make different for each user.

use protocol::ApiKey;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::CreatableTopic;
use security::{Acl, AclFilter, Operation, PatternType, Permission, Principal, ResourceType};

use super::every_api::is_served;
use super::{assert_within_budget, start_with};
use crate::node::Node;
use crate::node::requests::name;

const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

fn may_describe(user: &str, prefix: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Prefixed,
        resource_name: prefix.to_owned(),
        principal: Principal::user(user),
        host: "*".to_owned(),
        operation: Operation::Describe,
        permission: Permission::Allow,
    }
}

#[test]
fn many_clients_get_their_own_copies_of_all_topics_within_the_budget() {
    const BUDGET_MIB: u64 = 128;
    let (node, _data) = start_with(BUDGET_MIB, 1, &AUTHORIZER);
    for batch in 0..8 {
        let topics = (0..250).map(|index| {
            CreatableTopic::default()
                .with_name(name(&format!("t{batch}{index:0230}")))
                .with_num_partitions(1)
                .with_replication_factor(1)
        });
        let request = CreateTopicsRequest::default().with_topics(topics.collect());
        let created = node.connect().call(&request).unwrap().topics;
        assert!(created.iter().all(|topic| topic.error_code == 0));
    }
    node.client().access().create_acls(&[may_describe("ANONYMOUS", "t")]).unwrap();
    // All topics, with this user's operations on each.
    let body = [0xff, 0xff, 0xff, 0xff, 0, 0, 1];
    let address = &node.address;
    std::thread::scope(|scope| {
        for _ in 0..300 {
            scope.spawn(|| assert!(is_served(address, ApiKey::Metadata, 8, &body)));
        }
    });
    assert_within_budget(&node, BUDGET_MIB, "Metadata");
}

#[test]
fn acls_and_their_listings_are_limited_to_an_eighth_of_the_budget() {
    let (node, data) = start_with(160, 1, &AUTHORIZER);
    let mut client = node.client();
    let short: Vec<_> = (0..10_500).map(|user| may_describe(&format!("{user:020}"), "a")).collect();
    let long: Vec<_> =
        (0..8_500).map(|topic| may_describe("u", &format!("{topic:01000}"))).collect();
    for acls in short.chunks(500).chain(long.chunks(500)) {
        client.access().create_acls(acls).unwrap();
    }
    let more: Vec<_> =
        long[..2_000].iter().map(|it| may_describe("v", &it.resource_name)).collect();
    let error = client.access().create_acls(&more).unwrap_err().to_string();
    assert!(error.contains("have used up their memory"), "{error}");
    assert!(node.stop().success());

    let node = Node::start(
        data.path(),
        1,
        &["millrace.memory.bytes=67108864", AUTHORIZER[0], AUTHORIZER[1]],
    );
    let mut client = node.client();
    let error = client.access().acls(&AclFilter::default()).unwrap_err().to_string();
    assert!(error.contains("exceeds 8388608 bytes"), "{error}");
    let one_pattern = AclFilter { resource_name: Some("a".to_owned()), ..AclFilter::default() };
    assert_eq!(client.access().acls(&one_pattern).unwrap(), short);
}
