//! Cluster membership and metadata voters, on real processes: clusters that start with one node,
//! added and removed voters, preferred leader election, and recovery after a majority is lost.

use std::collections::BTreeSet;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use client::{Assigned, Client};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{AddRaftVoterRequest, ElectLeadersRequest, MetadataRequest, TopicName};
use protocol::{ErrorCode, StrBytes, Uuid};
use record::BatchHeader;
use rpc::{CallError, PeerId, Peers};
use runtime::shards::ShardId;
use tempfile::TempDir;

use crate::node::place::{
    Place, add_voter, brokers, connect, create, members, places, read, remove_voter, sentence,
    servers, start_all, voters, wait_fenced, wait_in_sync, write,
};
use crate::node::{Node, eventually};

const NONE: i16 = 0;

fn code(error: ErrorCode) -> i16 {
    error.code()
}

#[test]
fn a_cluster_begins_with_one_node_and_others_join_it_vote_and_leave() {
    let dir = TempDir::new().expect("a directory");
    let places = places(dir.path(), &[1, 2, 3]);
    let [first, second, third] = &places[..] else { unreachable!() };
    let all = servers(&[first, second, third]);
    let one = Node::run(first.command(&all, &["--standalone"]));
    create(first, "before", 2, 1);
    write(first, "before", 0..5);
    let two = second.start(&all);
    let three = third.start(&all);
    assert_eq!(members(third), (BTreeSet::from([1]), BTreeSet::from([2, 3])));
    let unknown = Uuid::from_bytes([7; 16]);
    let stranger = AddRaftVoterRequest::default()
        .with_timeout_ms(200)
        .with_voter_id(9)
        .with_voter_directory_id(unknown)
        .with_cluster_id(None);
    let response = connect(second).call(&stranger).expect("a response");
    assert_eq!(response.error_code, code(ErrorCode::RequestTimedOut));
    assert_eq!(add_voter(third, second), NONE);
    assert_eq!(add_voter(second, second), code(ErrorCode::DuplicateVoter));
    assert_eq!(add_voter(second, third), NONE);
    assert_eq!(members(second), (BTreeSet::from([1, 2, 3]), BTreeSet::new()));
    create(third, "t", 3, 3);
    write(second, "t", 0..10);
    // The leader itself is removed from the voters, and any node accepts the request.
    assert_eq!(remove_voter(second, first), NONE);
    assert_eq!(members(first), (BTreeSet::from([2, 3]), BTreeSet::from([1])));
    assert_eq!(remove_voter(second, first), code(ErrorCode::VoterNotFound));
    assert_eq!(add_voter(first, first), NONE);
    // The cluster continues without the founding node, which can rejoin later.
    one.kill();
    write(second, "t", 10..20);
    let one = first.start(&all);
    wait_in_sync(first, "t", 3);
    assert_eq!(read(first, "t"), (0..20).collect());
    assert_eq!(read(third, "before"), (0..5).collect());
    drop((one, two, three));
}

#[test]
fn a_standalone_node_needs_the_flag_only_once_and_others_auto_join_as_voters() {
    let dir = TempDir::new().expect("a directory");
    let places = places(dir.path(), &[1, 2, 3]);
    let [first, second, third] = &places[..] else { unreachable!() };
    let one = Node::run(first.command("", &["--standalone"]));
    let joins = format!("{}\ncontroller.quorum.auto.join.enable=true", servers(&[first]));
    // with two voters the loss of either would stop the cluster
    let (two, outcome) = Node::run_listening(second.command(&joins, &[]));
    outcome.wait_for("becomes a metadata voter once there is a third node");
    assert_eq!(members(first), (BTreeSet::from([1]), BTreeSet::from([2])));
    two.kill();
    create(first, "alone", 1, 1);
    let two = second.start(&joins);
    let three = third.start(&joins);
    let voters = eventually("all nodes are voters", || {
        let (voters, _) = members(second);
        (voters.len() == 3).then_some(voters)
    });
    assert_eq!(voters, BTreeSet::from([1, 2, 3]));
    create(first, "t", 2, 2);
    let listed = Command::new(env!("CARGO_BIN_EXE_millrace"))
        .args(["cluster", "nodes", "--bootstrap", &second.address()])
        .output()
        .expect("the binary runs");
    let listed = String::from_utf8(listed.stdout).expect("text");
    let states: Vec<String> = listed
        .lines()
        .map(|line| line.split_whitespace().take(3).collect::<Vec<_>>().join(" "))
        .collect();
    let all = ["node state metadata", "1 alive votes", "2 alive votes", "3 alive votes"];
    assert_eq!(states, all, "{listed}");
    write(first, "t", 0..5);
    one.kill();
    let one = first.start("");
    wait_in_sync(first, "t", 2);
    write(second, "t", 5..10);
    assert_eq!(read(first, "t"), (0..10).collect());
    drop((one, two, three));
}

/// A peer that speaks the inter-node protocol but is not a member.
struct Stranger;

impl rpc::Handler for Stranger {
    fn message(&self, _: PeerId, _: u16, _: Bytes, _: u32) -> Result<(), rpc::BadMessage> {
        Ok(())
    }

    fn call(
        &self,
        _: PeerId,
        method: u16,
        _: Bytes,
    ) -> rpc::HandlerFuture<Result<Vec<Bytes>, rpc::CallFailure>> {
        Box::pin(async move { Err(rpc::CallFailure::unknown_method(method)) })
    }
}

#[test]
fn an_inconsistent_metadata_change_is_rejected_from_any_node() {
    const BEGIN_CHANGE: u16 = 3;
    const COMMIT_CHANGE: u16 = 4;
    const TIMEOUT: Duration = Duration::from_secs(10);
    let dir = TempDir::new().expect("a directory");
    let places = places(dir.path(), &[1, 2]);
    let [first, second] = &places[..] else { unreachable!() };
    let one = Node::run(first.command(&servers(&[first]), &["--standalone"]));
    let two = second.start(&servers(&[first]));
    let host = first.host.to_string();
    let rejected = runtime::block_on(async move {
        let options = rpc::Options::new(9, [9; 16], ShardId(0), 1);
        let peers = Peers::new(options, Rc::new(Stranger));
        let lease = peers.call_address(&host, 9093, BEGIN_CHANGE, Vec::new(), TIMEOUT).await;
        let (lease, _): (u64, u64) = postcard::from_bytes(&lease.expect("a lease").1).unwrap();
        // format 1, one record: a topic of this id is deleted
        let records = [&[1_u8, 1, 4][..], &[7; 16]].concat();
        let change = postcard::to_vec(&(lease, records)).unwrap();
        peers.call_address(&host, 9093, COMMIT_CHANGE, vec![change.into()], TIMEOUT).await
    });
    assert!(matches!(rejected, Err(CallError::Failed(_))), "{rejected:?}");
    create(second, "t", 2, 1);
    write(first, "t", 0..10);
    drop((one, two));
}

#[test]
fn a_single_node_can_accept_other_nodes_after_a_restart() {
    let dir = TempDir::new().expect("a directory");
    let places = places(dir.path(), &[1, 2]);
    let [first, second] = &places[..] else { unreachable!() };
    let alone = first.start("");
    create(first, "t", 2, 1);
    write(first, "t", 0..10);
    assert_eq!(add_voter(first, first), code(ErrorCode::UnsupportedVersion));
    assert!(alone.stop().success());
    let one = first.start(&servers(&[first]));
    let two = second.start(&servers(&[first]));
    assert_eq!(members(second), (BTreeSet::from([1]), BTreeSet::from([2])));
    assert_eq!(add_voter(second, second), NONE);
    assert_eq!(read(second, "t"), (0..10).collect());
    create(second, "u", 2, 2);
    write(second, "u", 0..10);
    drop((one, two));
}

#[test]
fn a_sole_listed_voter_behaves_like_a_single_kafka_node_until_another_node_joins() {
    let dir = TempDir::new().expect("a directory");
    let places = places(dir.path(), &[1, 2]);
    let [first, second] = &places[..] else { unreachable!() };
    let one = first.start(&voters(&places[..1]));
    create(first, "t", 2, 1);
    write(first, "t", 0..10);
    let metadata = connect(first).call(&MetadataRequest::default().with_topics(None));
    let partitions = &metadata.expect("a response").topics[0].partitions;
    assert_eq!(Vec::from_iter(partitions.iter().map(|it| it.leader_epoch)), [0, 0]);
    assert_eq!(add_voter(first, first), code(ErrorCode::UnsupportedVersion));
    assert_eq!(remove_voter(first, first), code(ErrorCode::UnsupportedVersion));

    let two = second.start(&servers(&[first]));
    let stranger = AddRaftVoterRequest::default()
        .with_timeout_ms(60_000)
        .with_voter_id(9)
        .with_voter_directory_id(Uuid::from_bytes([7; 16]))
        .with_cluster_id(None);
    let response = connect(first).call(&stranger).expect("a response");
    assert_eq!(response.error_code, code(ErrorCode::RequestTimedOut));
    assert!(response.error_message.is_some_and(|it| it.contains("has not contacted the cluster")));
    assert_eq!(add_voter(first, second), NONE);
    assert_eq!(members(second).0, BTreeSet::from([1, 2]));
    drop((one, two));
}

#[test]
fn leadership_returns_to_preferred_replicas_on_request() {
    let dir = TempDir::new().expect("a directory");
    let places = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&places);
    let mut nodes = start_all(&places, &quorum);
    create(&places[0], "t", 6, 3);
    let described = |place: &Place| {
        eventually("the topic is described", || {
            let mut client = Client::connect(&place.address()).ok()?;
            Some(client.describe_topic("t").ok()?.partitions)
        })
    };
    let preferred = described(&places[0])[0].replicas[0];
    let at = places.iter().position(|place| place.id == preferred).expect("one of them");
    let other = &places[(at + 1) % 3];
    let elect = |kind: i8, topic: &'static str| {
        let name = TopicName(StrBytes::from_static_str(topic));
        let asked = TopicPartitions::default().with_topic(name).with_partitions(vec![0]);
        let request = ElectLeadersRequest::default()
            .with_election_type(kind)
            .with_topic_partitions(Some(vec![asked]))
            .with_timeout_ms(20_000);
        let response = connect(other).call(&request).expect("a response");
        assert_eq!(response.error_code, NONE);
        response.replica_election_results[0].partition_result[0].error_code
    };
    assert_eq!(elect(0, "nowhere"), code(ErrorCode::UnknownTopicOrPartition));
    // A node that gets no CPU for half a second starts an unrequested election, so retry.
    let expect_error = |kind: i8, error: ErrorCode| {
        eventually("the expected error code", || (elect(kind, "t") == code(error)).then_some(()));
    };
    eventually("the preferred replica leads", || {
        (described(other)[0].leader == preferred).then_some(())
    });
    expect_error(0, ErrorCode::ElectionNotNeeded);
    nodes.remove(at).kill();
    let led = || described(other)[0].leader;
    eventually("another replica leads", || (led() > 0 && led() != preferred).then_some(()));
    wait_fenced(other, preferred);
    expect_error(0, ErrorCode::PreferredLeaderNotAvailable);
    expect_error(1, ErrorCode::ElectionNotNeeded);
    let back = places[at].start(&quorum);
    wait_in_sync(other, "t", 3);
    // Automatic rebalancing is off. A follower may briefly drop out of sync and is not elected
    // then.
    eventually("the preferred replica leads again", || {
        let is_done = [NONE, code(ErrorCode::ElectionNotNeeded)].contains(&elect(0, "t"));
        (is_done && led() == preferred).then_some(())
    });
    eventually("all preferred replicas lead", || {
        let all =
            ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(20_000);
        let response = connect(other).call(&all).expect("a response");
        let mut results =
            response.replica_election_results.iter().flat_map(|t| &t.partition_result);
        let all_given = results.all(|partition| partition.error_code == NONE);
        let partitions = described(other);
        let is_led = partitions.iter().all(|partition| partition.leader == partition.replicas[0]);
        (all_given && is_led).then_some(())
    });
    drop((nodes, back));
}

#[test]
fn one_of_three_nodes_recovers_after_the_others_are_permanently_lost() {
    let dir = TempDir::new().expect("a directory");
    let old = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&old);
    let nodes = start_all(&old, &quorum);
    create(&old[0], "t", 4, 3);
    create(&old[0], "elsewhere", 6, 1);
    write(&old[0], "t", 0..40);
    wait_in_sync(&old[0], "t", 3);
    nodes.into_iter().for_each(Node::kill);
    let left = &old[2];
    // A directory of a topic that is missing from this node's metadata.
    let forgotten = left.home.join("data/forgotten-0");
    std::fs::create_dir(&forgotten).expect("a directory");
    std::fs::write(
        forgotten.join("partition.metadata"),
        "version: 0\ntopic_id: AAECAwQFBgcICQoLDA0ODw",
    )
    .expect("a file");
    let outcome = left.recover(&quorum, &[]);
    assert!(!outcome.status.success(), "without the flag nothing is done");
    let text = String::from_utf8(outcome.stdout).expect("text");
    assert!(text.contains("nodes 1, 2") && text.contains("--allow-data-loss"), "{text}");
    assert!(text.contains("no replica here: elsewhere-"), "{text}");
    assert!(left.recover(&quorum, &["--allow-data-loss"]).status.success());
    let survivor = left.start(&quorum);
    assert_eq!(members(left), (BTreeSet::from([3]), BTreeSet::new()));
    assert_eq!(brokers(left), [(3, false)]);
    assert_eq!(read(left, "t"), (0..40).collect());
    write(left, "t", 40..50);
    // Recovery survives a crash, even one in the middle of it, and the old nodes cannot rejoin.
    survivor.kill();
    let note = left.home.join("data/.millrace/goes-on-alone");
    std::fs::write(&note, "").expect("a file");
    left.start(&quorum).kill();
    std::fs::write(&note, "").expect("a file");
    // Other nodes can join without another restart.
    let survivor = left.start(&quorum);
    assert_eq!(read(left, "t"), (0..50).collect());
    let sentence = old[0].rejected(&servers(&[left]));
    assert!(sentence.contains("was expelled"), "{sentence}");
    let mut client = Client::connect(&left.address()).expect("the node accepts");
    client.delete_topic("elsewhere").expect("the topic is deleted");
    let new = places(dir.path(), &[1, 5]);
    let join = servers(&[left, &new[0], &new[1]]);
    let joined: Vec<Node> = new.iter().map(|place| place.start(&join)).collect();
    for place in &new {
        assert_eq!(add_voter(left, place), NONE);
    }
    create(&new[0], "u", 3, 3);
    write(&new[0], "u", 0..20);
    wait_in_sync(&new[0], "u", 3);
    survivor.kill();
    write(&new[1], "u", 20..30);
    assert_eq!(read(&new[1], "u"), (0..30).collect());
    drop(joined);
    let kept = std::fs::read_dir(left.home.join("data")).expect("a directory").find_map(|entry| {
        let path = entry.expect("an entry").path();
        let name = path.file_name()?.to_str()?;
        (name.starts_with("forgotten-0.") && name.ends_with("-stray")).then_some(path)
    });
    assert!(kept.is_some_and(|kept| kept.join("partition.metadata").exists()));
}

/// The offset after the last record in a node's first segment of a partition.
fn end_of_segment(place: &Place, partition: &str) -> i64 {
    let segment = place.home.join("data").join(partition).join("00000000000000000000.log");
    let bytes = std::fs::read(segment).unwrap_or_default();
    let (mut at, mut end) = (0, 0);
    while let Ok(batch) = BatchHeader::parse(&bytes[at..]) {
        at += batch.size;
        end = batch.base_offset + i64::from(batch.last_offset_delta) + 1;
    }
    end
}

#[test]
fn a_partition_that_was_being_reassigned_to_the_surviving_node_continues_there() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let mut nodes = start_all(&all, &quorum);
    create(&all[0], "t", 1, 1);
    write(&all[0], "t", 0..20);
    let mut client = Client::connect(&all[0].address()).expect("the node accepts");
    let before = client.describe_topic("t").expect("the topic is described").partitions.remove(0);
    assert_eq!(before.replicas, [1], "the first node leads the first group");
    // The reassignment waits for node 3.
    nodes.remove(2).kill();
    wait_fenced(&all[0], 3);
    let replicas = vec![2, 3];
    client
        .reassign(&[Assigned { topic: "t".to_owned(), partition: 0, replicas }])
        .expect("accepted");
    let left = &all[1];
    eventually("node 2 has all records", || (end_of_segment(left, "t-0") == 20).then_some(()));
    assert!(nodes.remove(1).stop().success());
    nodes.remove(0).kill();
    let outcome = left.recover(&quorum, &["--yes-lose-data"]);
    let text = String::from_utf8(outcome.stdout).expect("text");
    assert!(text.contains("reassigned to this node: t-0 up to offset 20"), "{text}");
    assert!(!text.contains("no replica here"), "{text}");
    let survivor = left.start(&quorum);
    assert_eq!(read(left, "t"), (0..20).collect());
    write(left, "t", 20..30);
    let mut client = Client::connect(&left.address()).expect("the node accepts");
    let after = client.describe_topic("t").expect("the topic is described").partitions.remove(0);
    assert!(after.leader_epoch > before.leader_epoch, "{after:?}");
    assert_eq!((after.replicas, client.reassignments().expect("listed")), (vec![2], vec![]));
    survivor.kill();
    let survivor = left.start(&quorum);
    assert_eq!(read(left, "t"), (0..30).collect());
    drop(survivor);
}

#[test]
fn recovery_is_rejected_for_a_missing_busy_or_single_node_directory() {
    let dir = TempDir::new().expect("a directory");
    let places = places(dir.path(), &[1]);
    let quorum = servers(&[&places[0]]);
    let never = sentence(places[0].recover(&quorum, &["--yes-lose-data"]));
    assert!(never.contains("not the data directory"), "{never}");
    let node = places[0].start(&quorum);
    create(&places[0], "t", 2, 1);
    let running = sentence(places[0].recover(&quorum, &["--yes-lose-data"]));
    assert!(running.contains("in use"), "{running}");
    assert!(node.stop().success());
    let alone = sentence(places[0].recover(&quorum, &["--yes-lose-data"]));
    assert!(alone.contains("no other nodes"), "{alone}");
    assert!(places[0].start(&quorum).stop().success());
}
