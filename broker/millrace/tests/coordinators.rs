//! Group coordinators on three nodes: a coordinator is available only once the offsets topic can
//! have all its replicas, and members and offsets survive its death or a corrupt segment.

use client::Connection;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::*;
use protocol::{ErrorCode, StrBytes};

use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::records::corrupt_first_record;
use crate::node::requests::{known, name, text};

fn find_coordinator(
    cluster: &Cluster,
    node: usize,
    group: &str,
) -> Option<FindCoordinatorResponse> {
    let request = FindCoordinatorRequest::default().with_key(text(group));
    cluster.connect(node).call_up_to(&request, 3).ok()
}

#[test]
fn groups_wait_until_their_topic_can_have_all_its_replicas() {
    let mut cluster =
        Cluster::start_first(2, |_| "millrace.quorum.found.with.majority=true".to_owned());
    for node in [0, 1] {
        let reported = find_coordinator(&cluster, node, "g").expect("a response");
        assert_eq!(known(reported.error_code), ErrorCode::CoordinatorNotAvailable);
    }
    cluster.restart(2);
    coordinator(&cluster, "g");
    let offsets = cluster.client().describe_topic("__consumer_offsets").expect("the topic exists");
    assert!(offsets.partitions.iter().all(|p| p.replicas.len() == NODES), "{offsets:?}");
}

/// The node that coordinates a group.
fn coordinator(cluster: &Cluster, group: &str) -> usize {
    eventually("a coordinator", || {
        let alive = (0..NODES).find(|node| cluster.running[*node].is_some())?;
        let found = find_coordinator(cluster, alive, group)?;
        let node = usize::try_from(found.node_id.0 - 1).ok().filter(|_| found.error_code == 0)?;
        cluster.running[node].is_some().then_some(node)
    })
}

fn committed(connection: &mut Connection, group: &str, topic: &str) -> Option<i64> {
    let request =
        OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(None);
    let response =
        connection.call_up_to(&request, 5).ok().filter(|response| response.error_code == 0)?;
    let topic = response.topics.iter().find(|found| *found.name == name(topic))?;
    Some(topic.partitions[0].committed_offset)
}

fn join(connection: &mut Connection, member: &StrBytes) -> JoinGroupResponse {
    let protocol = join_group_request::JoinGroupRequestProtocol::default()
        .with_name(text("range"))
        .with_metadata(bytes::Bytes::from_static(b"m"));
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_member_id(member.clone())
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    connection.call_up_to(&request, 5).expect("a response")
}

fn commit(cluster: &Cluster, at: usize, member: &StrBytes, generation: i32, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic =
        OffsetCommitRequestTopic::default().with_name(name("t")).with_partitions(vec![partition]);
    let commit = OffsetCommitRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_generation_id_or_member_epoch(generation)
        .with_member_id(member.clone())
        .with_topics(vec![topic]);
    eventually("the offset is committed", || {
        let response = cluster.connect(at).call_up_to(&commit, 6).ok()?;
        (response.topics[0].partitions[0].error_code == 0).then_some(())
    });
}

#[test]
fn a_coordinator_with_a_corrupt_segment_loads_from_another_replica() {
    let mut cluster = Cluster::start();
    cluster.create("t", 1);
    commit(&cluster, coordinator(&cluster, "g"), &StrBytes::default(), -1, 42);
    cluster.wait_in_sync("__consumer_offsets");
    let described =
        cluster.client().describe_topic("__consumer_offsets").expect("the topic exists");
    let partition = group_coordinator::partition_of("g", described.partitions.len() as i32);
    let preferred = described.partitions[partition as usize].replicas[0] as usize - 1;
    cluster.stop(preferred);
    let data = cluster.home(preferred).join("data");
    corrupt_first_record(&data.join(format!("__consumer_offsets-{partition}")));
    cluster.restart(preferred);
    let found = eventually("the node leads again and returns the offset", || {
        committed(&mut cluster.connect(preferred), "g", "t")
    });
    assert_eq!(found, 42);
}

#[test]
fn a_group_keeps_its_members_and_offsets_when_its_coordinator_dies() {
    let mut cluster = Cluster::start_with(|_| "group.initial.rebalance.delay.ms=0\n".to_owned());
    cluster.create("t", 1);
    let mut connection = cluster.connect(coordinator(&cluster, "g"));
    let asked = join(&mut connection, &StrBytes::default());
    assert_eq!(known(asked.error_code), ErrorCode::MemberIdRequired);
    let joined = join(&mut connection, &asked.member_id);
    assert_eq!(joined.error_code, 0);
    let (member, generation) = (joined.member_id, joined.generation_id);
    let assignment = sync_group_request::SyncGroupRequestAssignment::default()
        .with_member_id(member.clone())
        .with_assignment(bytes::Bytes::from_static(b"mine"));
    let sync = SyncGroupRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_generation_id(generation)
        .with_member_id(member.clone())
        .with_assignments(vec![assignment]);
    assert_eq!(connection.call_up_to(&sync, 3).expect("a response").error_code, 0);
    for round in 0..NODES as i64 {
        let at = coordinator(&cluster, "g");
        commit(&cluster, at, &member, generation, 40 + round);
        cluster.kill(at);
        let next = coordinator(&cluster, "g");
        let found =
            eventually("the offset is known", || committed(&mut cluster.connect(next), "g", "t"));
        assert_eq!(found, 40 + round);
        let beat = HeartbeatRequest::default()
            .with_group_id(GroupId(text("g")))
            .with_generation_id(generation)
            .with_member_id(member.clone());
        let outcome = cluster.connect(next).call_up_to(&beat, 3).expect("a response").error_code;
        assert_eq!(known(outcome), ErrorCode::None, "it is still a member");
        cluster.restart(at);
        cluster.wait_in_sync("__consumer_offsets");
    }
}
