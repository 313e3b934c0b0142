//! The rights that each API requires. An API that a node advertises must have a rule here.
//!
//! A rule is checked three ways: the request is denied without rights, it passes with exactly the
//! listed ones, and it is denied with every right except any one of them.

use std::collections::BTreeSet;
use std::fmt::Debug;

use protocol::messages::*;
use protocol::{ApiKey, ApiRequest, ErrorCode};
use security::Operation::{self, *};
use security::{Acl, Permission, Resource};

use super::guarded::{Guarded, Wire, allow, everything};
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, name, text};

const TOPIC: Resource<'_> = Resource { kind: security::ResourceType::Topic, name: "t" };
const GROUP: Resource<'_> = Resource { kind: security::ResourceType::Group, name: "g" };
const TXN: Resource<'_> = Resource { kind: security::ResourceType::TransactionalId, name: "x" };
const CLUSTER: Resource<'_> = Resource::CLUSTER;

/// APIs that no ACL denies: they reveal nothing, or only filter their response.
const OPEN: &[ApiKey] = &[
    ApiKey::ApiVersions,
    ApiKey::DescribeCluster,
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
];

/// Builds a message from its fields, leaving the others at their defaults.
macro_rules! message {
    ($type:ty $(, $field:ident: $value:expr)* $(,)?) => {{
        let mut message = <$type>::default();
        $(message.$field = $value;)*
        message
    }};
}
pub(super) use message;

struct Rules {
    node: Guarded,
    guest: Wire,
    covered: BTreeSet<i16>,
}

impl Rules {
    /// Every error code in the response, at any depth.
    fn errors<R: ApiRequest<Response: Debug>>(
        &mut self,
        acls: &[Acl],
        version: i16,
        request: &R,
    ) -> Vec<ErrorCode> {
        self.covered.insert(R::API as i16);
        let response = format!("{:?}", self.node.with(acls, || self.guest.call(version, request)));
        let response = response.replace("partition_error_code", "error_code");
        let codes = response.split(" error_code: ").skip(1);
        let codes = codes.map(|rest| rest.split([',', ' ']).next().unwrap().parse().unwrap());
        codes.filter_map(ErrorCode::from_code).collect()
    }

    /// `instead` are rights that also suffice, so they are withheld together with each of `needs`.
    fn check_unless<R: ApiRequest<Response: Debug>>(
        &mut self,
        needs: &[(Operation, Resource<'_>)],
        instead: &[(Operation, Resource<'_>)],
        version: i16,
        request: R,
    ) {
        let denial = |errors: Vec<ErrorCode>| {
            let mut names = errors.into_iter().map(ErrorCode::name);
            names.find_map(|name| name.strip_suffix("_AUTHORIZATION_FAILED"))
        };
        let api = R::API;
        assert!(denial(self.errors(&[], version, &request)).is_some(), "{api:?} without rights");
        for (operation, resource) in needs {
            let withheld = instead.iter().copied().chain([(*operation, *resource)]);
            let denials =
                withheld.map(|(op, on)| Acl { permission: Permission::Deny, ..allow(op, on) });
            let acls: Vec<Acl> = everything().into_iter().chain(denials).collect();
            let denied =
                denial(self.errors(&acls, version, &request)).map(|it| it.replace('_', ""));
            let expected = resource.kind.name().to_uppercase();
            assert_eq!(denied, Some(expected), "{api:?} without {operation} on {resource}");
        }
        for rights in [needs, instead].into_iter().filter(|rights| !rights.is_empty()) {
            let acls: Vec<Acl> = rights.iter().map(|(op, on)| allow(*op, *on)).collect();
            assert_eq!(denial(self.errors(&acls, version, &request)), None, "{api:?} {rights:?}");
        }
    }

    fn check<R: ApiRequest<Response: Debug>>(
        &mut self,
        needs: &[(Operation, Resource<'_>)],
        version: i16,
        request: R,
    ) {
        self.check_unless(needs, &[], version, request);
    }

    /// No ACL replaces a login.
    fn check_needs_login<R: ApiRequest<Response: Debug>>(&mut self, request: R) {
        let errors = self.errors(&everything(), 2, &request);
        assert_eq!(errors, [ErrorCode::DelegationTokenRequestNotAllowed], "{:?}", R::API);
    }
}

#[test]
fn every_advertised_api_requires_its_rights_and_no_more() {
    let node = Guarded::start(&[
        "auto.create.topics.enable=false",
        "transaction.state.log.num.partitions=1",
    ]);
    create(&node.node, "t", 1, &[]);
    let mut rules = Rules { guest: node.guest(), node, covered: BTreeSet::new() };
    partitions(&mut rules);
    topics(&mut rules);
    groups(&mut rules);
    newer_groups(&mut rules);
    transactions(&mut rules);
    cluster(&mut rules);
    access(&mut rules);
    let advertised = rules.guest.call(0, &ApiVersionsRequest::default()).api_keys;
    let missing = advertised.iter().map(|api| api.api_key).filter(|key| {
        !rules.covered.contains(key) && !OPEN.iter().any(|open| *open as i16 == *key)
    });
    assert_eq!(missing.collect::<Vec<_>>(), [0i16; 0], "these APIs have no rule");
}

pub fn produce(topic: &str, records: Vec<u8>) -> ProduceRequest {
    use produce_request::*;
    let partition = message!(PartitionProduceData, records: Some(records.into()));
    let topic = message!(TopicProduceData, name: name(topic), partition_data: vec![partition]);
    message!(ProduceRequest, acks: -1, timeout_ms: 30_000, topic_data: vec![topic])
}

fn partitions(rules: &mut Rules) {
    rules.check(&[(Write, TOPIC)], BY_NAME_MAX, produce("t", batch(1, None)));
    rules.check(&[(Read, TOPIC)], BY_NAME_MAX, fetch("t", 0..1));
    let follower = fetch("t", 0..1).with_replica_id(BrokerId(7));
    let errors = rules.errors(&[allow(Read, TOPIC)], BY_NAME_MAX, &follower);
    assert!(errors.contains(&ErrorCode::TopicAuthorizationFailed), "{errors:?}");

    let topic = message!(list_offsets_request::ListOffsetsTopic,
        name: name("t"), partitions: vec![Default::default()]);
    rules.check(&[(Describe, TOPIC)], 7, message!(ListOffsetsRequest, topics: vec![topic]));
    let topic = message!(offset_for_leader_epoch_request::OffsetForLeaderTopic,
        topic: name("t"), partitions: vec![Default::default()]);
    let request = message!(OffsetForLeaderEpochRequest, topics: vec![topic]);
    rules.check_unless(&[(Describe, TOPIC)], &[(ClusterAction, CLUSTER)], 4, request);
    let topic = message!(delete_records_request::DeleteRecordsTopic,
        name: name("t"), partitions: vec![Default::default()]);
    rules.check(&[(Delete, TOPIC)], 2, message!(DeleteRecordsRequest, topics: vec![topic]));
    let topic = message!(describe_producers_request::TopicRequest,
        name: name("t"), partition_indexes: vec![0]);
    rules.check(&[(Read, TOPIC)], 0, message!(DescribeProducersRequest, topics: vec![topic]));

    let request = message!(InitProducerIdRequest, transactional_id: None);
    let any_topic = [(Write, Resource::topic("*"))];
    rules.check_unless(&[(IdempotentWrite, CLUSTER)], &any_topic, 4, request);
    let request = message!(InitProducerIdRequest, transactional_id: Some(text("x").into()));
    rules.check(&[(Write, TXN)], 4, request);
}

pub fn metadata(topic: &str) -> MetadataRequest {
    let topic = message!(metadata_request::MetadataRequestTopic, name: Some(name(topic)));
    message!(MetadataRequest, topics: Some(vec![topic]))
}

pub fn create_topic(topic: &str, partitions: i32) -> CreateTopicsRequest {
    let topic = message!(create_topics_request::CreatableTopic,
        name: name(topic), num_partitions: partitions, replication_factor: 1);
    message!(CreateTopicsRequest, topics: vec![topic])
}

fn topics(rules: &mut Rules) {
    rules.check(&[(Describe, TOPIC)], 12, metadata("t"));
    let topic = message!(describe_topic_partitions_request::TopicRequest, name: name("t"));
    let request = message!(DescribeTopicPartitionsRequest, topics: vec![topic]);
    rules.check(&[(Describe, TOPIC)], 0, request);

    let new = Resource::topic("new");
    rules.check_unless(&[(Create, new)], &[(Create, CLUSTER)], 7, create_topic("new", 1));
    let topic = message!(create_partitions_request::CreatePartitionsTopic,
        name: name("new"), count: 2, assignments: None);
    rules.check(&[(Alter, new)], 3, message!(CreatePartitionsRequest, topics: vec![topic]));
    let request = message!(DeleteTopicsRequest, topic_names: vec![name("new")]);
    rules.check_unless(&[(Describe, new), (Delete, new)], &[(Delete, CLUSTER)], 5, request);

    for (kind, of, guard) in
        [(2, "t", TOPIC), (32, "g", GROUP), (4, "", CLUSTER), (16, "m", CLUSTER)]
    {
        let resource = message!(describe_configs_request::DescribeConfigsResource,
            resource_type: kind, resource_name: text(of));
        let request = message!(DescribeConfigsRequest, resources: vec![resource]);
        rules.check(&[(DescribeConfigs, guard)], 4, request);
        let resource = message!(alter_configs_request::AlterConfigsResource,
            resource_type: kind, resource_name: text(of));
        let request = message!(AlterConfigsRequest, resources: vec![resource]);
        rules.check(&[(AlterConfigs, guard)], 2, request);
        let resource = message!(incremental_alter_configs_request::AlterConfigsResource,
            resource_type: kind, resource_name: text(of));
        let request = message!(IncrementalAlterConfigsRequest, resources: vec![resource]);
        rules.check(&[(AlterConfigs, guard)], 1, request);
    }
}

pub fn commit(group: &str, topic: &str) -> OffsetCommitRequest {
    let topic = message!(offset_commit_request::OffsetCommitRequestTopic,
        name: name(topic), partitions: vec![Default::default()]);
    message!(OffsetCommitRequest, group_id: text(group).into(), topics: vec![topic])
}

fn groups(rules: &mut Rules) {
    let id = || GroupId(text("g"));
    rules.check(&[(Describe, GROUP)], 3, message!(FindCoordinatorRequest, key: text("g")));
    let request = message!(FindCoordinatorRequest, key_type: 1, coordinator_keys: vec![text("x")]);
    rules.check(&[(Describe, TXN)], 4, request);
    rules.check(&[(Read, GROUP)], 9, message!(JoinGroupRequest, group_id: id()));
    rules.check(&[(Read, GROUP)], 4, message!(SyncGroupRequest, group_id: id()));
    rules.check(&[(Read, GROUP)], 4, message!(HeartbeatRequest, group_id: id()));
    rules.check(&[(Read, GROUP)], 2, message!(LeaveGroupRequest, group_id: id()));
    rules.check(&[(Describe, GROUP)], 5, message!(DescribeGroupsRequest, groups: vec![id()]));
    rules.check(&[(Read, GROUP), (Read, TOPIC)], 8, commit("g", "t"));
    // The remaining errors for topics appear only once the coordinator has loaded.
    crate::node::eventually("a committed offset", || {
        (rules.errors(&everything(), 8, &commit("g", "t")) == [ErrorCode::None]).then_some(())
    });
    let topic = message!(offset_fetch_request::OffsetFetchRequestTopic,
        name: name("t"), partition_indexes: vec![0]);
    let request = message!(OffsetFetchRequest, group_id: id(), topics: Some(vec![topic]));
    rules.check(&[(Describe, GROUP), (Describe, TOPIC)], 7, request);
    let topic = message!(offset_delete_request::OffsetDeleteRequestTopic,
        name: name("t"), partitions: vec![Default::default()]);
    let request = message!(OffsetDeleteRequest, group_id: id(), topics: vec![topic]);
    rules.check(&[(Delete, GROUP), (Read, TOPIC)], 0, request);
    rules.check(&[(Delete, GROUP)], 2, message!(DeleteGroupsRequest, groups_names: vec![id()]));
}

#[allow(clippy::useless_conversion, reason = "messages differ in their type for a group id")]
fn newer_groups(rules: &mut Rules) {
    let (id, member) = (|| text("g"), || text("m"));
    let (read, describe) = (&[(Read, GROUP)], &[(Describe, GROUP)]);
    let request = message!(ConsumerGroupHeartbeatRequest,
        group_id: id().into(), member_id: member(), member_epoch: 1);
    rules.check(read, 1, request);
    let request = message!(ShareGroupHeartbeatRequest,
        group_id: id().into(), member_id: member(), member_epoch: 1);
    rules.check(read, 1, request);
    let request = message!(StreamsGroupHeartbeatRequest,
        group_id: id().into(), member_id: member(), member_epoch: 1, topology: None,
        task_offsets: None, task_end_offsets: None,
        active_tasks: None, standby_tasks: None, warmup_tasks: None);
    rules.check(read, 0, request);
    rules.check(describe, 1, message!(ConsumerGroupDescribeRequest, group_ids: vec![id().into()]));
    rules.check(describe, 1, message!(ShareGroupDescribeRequest, group_ids: vec![id().into()]));
    rules.check(describe, 0, message!(StreamsGroupDescribeRequest, group_ids: vec![id().into()]));
    rules.check(read, 0, message!(StreamsGroupTopologyDescriptionUpdateRequest, group_id: id()));
    rules.check(read, 1, message!(ShareFetchRequest, group_id: Some(id().into())));
    rules.check(read, 1, message!(ShareAcknowledgeRequest, group_id: Some(id().into())));
    let mut request = message!(DescribeShareGroupOffsetsRequest, groups: vec![Default::default()]);
    request.groups[0].group_id = id().into();
    rules.check(describe, 0, request);
    rules.check(read, 0, message!(AlterShareGroupOffsetsRequest, group_id: id().into()));
    let request = message!(DeleteShareGroupOffsetsRequest, group_id: id().into());
    rules.check(&[(Delete, GROUP)], 0, request);
}

fn transactions(rules: &mut Rules) {
    let (id, group) = (|| TransactionalId(text("x")), || GroupId(text("g")));
    let topic = message!(add_partitions_to_txn_request::AddPartitionsToTxnTopic,
        name: name("t"), partitions: vec![0]);
    let request = message!(AddPartitionsToTxnRequest,
        v3_and_below_transactional_id: id(), v3_and_below_topics: vec![topic]);
    rules.check(&[(Write, TXN), (Write, TOPIC)], 3, request);
    rules.check(&[(ClusterAction, CLUSTER)], 4, AddPartitionsToTxnRequest::default());
    let request = message!(AddOffsetsToTxnRequest, transactional_id: id(), group_id: group());
    rules.check(&[(Write, TXN), (Read, GROUP)], 3, request);
    let topic = message!(txn_offset_commit_request::TxnOffsetCommitRequestTopic,
        name: name("t"), partitions: vec![Default::default()]);
    let request = message!(TxnOffsetCommitRequest,
        transactional_id: id(), group_id: group(), topics: vec![topic]);
    rules.check(&[(Write, TXN), (Read, GROUP), (Read, TOPIC)], 3, request);
    rules.check(&[(Write, TXN)], 3, message!(EndTxnRequest, transactional_id: id()));
    let request = message!(DescribeTransactionsRequest, transactional_ids: vec![id()]);
    rules.check(&[(Describe, TXN)], 0, request);
    let topic = message!(write_txn_markers_request::WritableTxnMarkerTopic,
        name: name("t"), partition_indexes: vec![7]);
    let marker = message!(write_txn_markers_request::WritableTxnMarker, topics: vec![topic]);
    let request = message!(WriteTxnMarkersRequest, markers: vec![marker]);
    rules.check_unless(&[(ClusterAction, CLUSTER)], &[(Alter, CLUSTER)], 1, request);
}

fn cluster(rules: &mut Rules) {
    let (describe, alter) = (&[(Describe, CLUSTER)], &[(Alter, CLUSTER)]);
    rules.check(&[(DescribeConfigs, CLUSTER)], 1, ListConfigResourcesRequest::default());
    rules.check(describe, 4, DescribeLogDirsRequest::default());
    use alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
    let topics = vec![message!(AlterReplicaLogDirTopic, partitions: vec![0])];
    let dirs = vec![message!(AlterReplicaLogDir, topics: topics)];
    rules.check(alter, 2, message!(AlterReplicaLogDirsRequest, dirs: dirs));
    rules.check(describe, 2, DescribeQuorumRequest::default());
    rules.check(describe, 0, ListPartitionReassignmentsRequest::default());
    rules.check(alter, 0, AlterPartitionReassignmentsRequest::default());
    rules.check(alter, 2, ElectLeadersRequest::default());
    rules.check(alter, 2, UpdateFeaturesRequest::default());
    rules.check(alter, 0, message!(UnregisterBrokerRequest, broker_id: BrokerId(9)));
    rules.check(alter, 0, message!(UnregisterControllerRequest, controller_id: 9));
    rules.check(alter, 0, AddRaftVoterRequest::default());
    rules.check(alter, 0, RemoveRaftVoterRequest::default());
}

fn access(rules: &mut Rules) {
    let (describe, alter) = (&[(Describe, CLUSTER)], &[(Alter, CLUSTER)]);
    rules.check(describe, 3, DescribeAclsRequest::default());
    rules.check(alter, 3, message!(CreateAclsRequest, creations: vec![Default::default()]));
    rules.check(alter, 3, message!(DeleteAclsRequest, filters: vec![Default::default()]));
    rules.check(describe, 0, DescribeUserScramCredentialsRequest::default());
    let request = message!(AlterUserScramCredentialsRequest, deletions: vec![Default::default()]);
    rules.check(alter, 0, request);
    rules.check(&[(DescribeConfigs, CLUSTER)], 1, DescribeClientQuotasRequest::default());
    let request = message!(AlterClientQuotasRequest, entries: vec![Default::default()]);
    rules.check(&[(AlterConfigs, CLUSTER)], 1, request);

    let role = message!(describe_configs_request::DescribeConfigsResource,
        resource_type: security::Roles::RESOURCE_TYPE);
    rules.check(describe, 4, message!(DescribeConfigsRequest, resources: vec![role]));
    let role = message!(incremental_alter_configs_request::AlterConfigsResource,
        resource_type: security::Roles::RESOURCE_TYPE);
    rules.check(alter, 1, message!(IncrementalAlterConfigsRequest, resources: vec![role]));

    rules.check_needs_login(CreateDelegationTokenRequest::default());
    rules.check_needs_login(RenewDelegationTokenRequest::default());
    rules.check_needs_login(ExpireDelegationTokenRequest::default());
    rules.check_needs_login(DescribeDelegationTokenRequest::default());
}
