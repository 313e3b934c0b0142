//! A node that clients reach and its peers do not: it sends clients away, and says that it is stale.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use client::Connection;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::*;
use protocol::{ErrorCode, StrBytes};
use serde_json::{Value, json};

use crate::node::cluster::{Cluster, NODES};
use crate::node::console::Console;
use crate::node::eventually;
use crate::node::place::{self, command_json, places, voters, wait_for_problems};
use crate::node::process::binary;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, known, name, produce, text};
use crate::share_groups::consumer::{ACCEPT, Consumer, configure, heartbeat};

/// Longer than a client waits, so only a wake-up ends such a fetch.
const WAIT_FOR_EVER_MS: i32 = 300_000;

fn metadata(topic: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(name(topic)));
    MetadataRequest::default().with_topics(Some(vec![topic]))
}

fn fetch_error(connection: &mut Connection, topic: &str, index: i32, wait_ms: i32) -> i16 {
    let request = fetch(topic, index..index + 1).with_min_bytes(1).with_max_wait_ms(wait_ms);
    let response = connection.call_up_to(&request, BY_NAME_MAX).expect("a response");
    response.responses[0].partitions[0].error_code
}

#[test]
fn a_node_without_peers_ends_waiting_fetches_and_serves_what_needs_no_peer() {
    let cluster = Cluster::start_with(|_| "broker.session.timeout.ms=600000\n".to_owned());
    cluster.create("idle", 3);
    cluster.create_with("single", 3, 1);
    cluster.wait_in_sync("idle");
    let own = (0..3).find(|index| cluster.leader("single", *index) == 0).expect("one per node");

    // The node leads some of the partitions and follows the others.
    thread::scope(|scope| {
        for index in 0..3 {
            let mut connection = cluster.connect(0);
            eventually("the replica serves", || {
                (fetch_error(&mut connection, "idle", index, 0) == 0).then_some(())
            });
            scope.spawn(move || {
                let code = fetch_error(&mut connection, "idle", index, WAIT_FOR_EVER_MS);
                assert_eq!(code, ErrorCode::NotLeaderOrFollower.code(), "partition {index}");
            });
        }
        pause_all_but(&cluster, 0);
    });

    let [mut hunting, mut finding, mut served] = [(); 3].map(|()| cluster.connect(0));
    let find = FindCoordinatorRequest::default().with_key_type(9).with_key(StrBytes::new());
    eventually("the connections of clients that ask in vain are closed", || {
        served.call(&metadata("single")).expect("its leaders are not in doubt");
        let results = (hunting.call(&metadata("idle")), finding.call_up_to(&find, 3));
        (results.0.is_err() && results.1.is_err()).then_some(())
    });
    let response = cluster.connect(0).call(&metadata("idle")).expect("a new connection is served");
    assert!(response.topics[0].partitions.iter().all(|it| it.leader_id.0 != 1), "{response:?}");
    assert_eq!(produce(&mut served, "single", [own as i32], &batch(10, None)), [0]);
    assert_eq!(fetch_error(&mut served, "single", own as i32, 0), 0);
    assert_eq!(cluster.metric(0, "metadata_stale"), 1);
}

/// Runs `millrace ARGS -o json`; returns its result and its notes.
fn command(cluster: &Cluster, args: &[&str]) -> (Value, String) {
    let mut command = Command::new(binary());
    command.args(args).args(["-o", "json", "-b", &cluster.bootstrap()]);
    let output = command.output().expect("the binary runs");
    let notes = String::from_utf8_lossy(&output.stderr).into_owned();
    (serde_json::from_slice(&output.stdout).expect("JSON"), notes)
}

#[test]
fn health_describe_the_console_and_the_metrics_agree_on_what_an_outage_has_taken() {
    let mut cluster = Cluster::start_with(|index| {
        if index == 0 { "millrace.console.listen=127.0.0.1:0\n".to_owned() } else { String::new() }
    });
    let console = Console::at(cluster.running[0].as_ref().unwrap().http_url("console").unwrap());
    cluster.create("triple", 3);
    cluster.create_with("single", 3, 1);
    cluster.wait_in_sync("triple");
    let mut lost = Vec::from_iter((0..3).filter(|index| cluster.leader("single", *index) != 0));
    assert_eq!(console.get("overview")["stale"], false);
    (1..NODES).for_each(|node| cluster.kill(node));

    eventually("five partitions have no leader", || {
        (cluster.metric(0, "partitions_without_leader") == 5).then_some(())
    });
    assert_eq!(cluster.metric(0, "metadata_stale"), 1);
    let overview = console.get("overview");
    assert_eq!((&overview["leaderless"], &overview["stale"]), (&json!(5), &json!(true)));
    let mut offline = Vec::new();
    for topic in ["single", "triple"] {
        let (described, notes) = command(&cluster, &["topic", "describe", topic]);
        assert!(notes.contains("may be stale"), "{notes}");
        for shown in [described, console.get(&format!("topics/{topic}"))] {
            let leaderless = (0..3).filter(|index| shown["partitions"][index]["leader"].is_null());
            assert_eq!(Vec::from_iter(leaderless), lost, "{shown}");
            assert_eq!(shown["stale"], true);
        }
        offline.extend(lost.iter().map(|index| format!("{topic}-{index}")));
        lost = vec![0, 1, 2];
    }
    let problems = command(&cluster, &["cluster", "health"]).0["problems"].take();
    let named = problems.as_array().unwrap().iter().find(|it| it["kind"] == "offline-partitions");
    assert_eq!(named.map(|it| &it["affected"]), Some(&json!(offline)), "{problems}");
    assert_eq!(console.get("overview")["problems"], problems);
    let service = console.get("overview")["service"].take();
    assert_eq!(
        (&service["state"], &service["topics"][1]["offline"]),
        (&json!("partial"), &json!(3))
    );
    let metrics = cluster.http(0, "/metrics").1;
    assert!(
        metrics.contains("millrace_health_problems{kind=\"offline-partitions\"} 5"),
        "{metrics}"
    );
}

fn pause_all_but(cluster: &Cluster, node: usize) {
    (0..NODES).filter(|other| *other != node).for_each(|other| cluster.pause(other));
}

#[test]
fn a_coordinator_without_peers_ends_a_waiting_join_and_does_not_name_itself() {
    let cluster =
        Cluster::start_with(|_| format!("group.initial.rebalance.delay.ms={WAIT_FOR_EVER_MS}\n"));
    let group = || GroupId(text("g"));
    let find = FindCoordinatorRequest::default().with_key(text("g"));
    let join = JoinGroupRequest::default()
        .with_group_id(group())
        .with_session_timeout_ms(WAIT_FOR_EVER_MS)
        .with_rebalance_timeout_ms(WAIT_FOR_EVER_MS)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    let (node, member) = eventually("a coordinator hands out a member id", || {
        let found = cluster.connect(0).call_up_to(&find, 3).ok().filter(|it| it.error_code == 0)?;
        let node = found.node_id.0 as usize - 1;
        let joined = cluster.connect(node).call_up_to(&join, 5).ok()?;
        (known(joined.error_code) == ErrorCode::MemberIdRequired)
            .then_some((node, joined.member_id))
    });
    let join = join.with_member_id(member.clone());
    thread::scope(|scope| {
        let joining = scope.spawn(|| cluster.connect(node).call_up_to(&join, 5));
        let describe = DescribeGroupsRequest::default().with_groups(vec![group()]);
        eventually("the join waits", || {
            let described = cluster.connect(node).call_up_to(&describe, 5).ok()?;
            (described.groups[0].members.len() == 1).then_some(())
        });
        pause_all_but(&cluster, node);
        let joined = joining.join().expect("no panic").expect("a response");
        assert_eq!(known(joined.error_code), ErrorCode::NotCoordinator);
    });

    let mut connection = cluster.connect(node);
    let beat = HeartbeatRequest::default().with_group_id(group()).with_member_id(member);
    let offsets = OffsetFetchRequest::default().with_group_id(group()).with_topics(None);
    let codes = [
        connection.call_up_to(&beat, 3).expect("a response").error_code,
        connection.call_up_to(&offsets, 5).expect("a response").error_code,
    ];
    assert_eq!(codes.map(known), [ErrorCode::NotCoordinator; 2]);
    eventually("the node knows no coordinator", || {
        let found = cluster.connect(node).call_up_to(&find, 3).expect("a response");
        (known(found.error_code) == ErrorCode::CoordinatorNotAvailable).then_some(())
    });
}

#[test]
fn a_leader_without_peers_ends_a_waiting_share_fetch_and_does_not_name_itself() {
    let cluster = Cluster::start_with(|_| "share.coordinator.state.topic.num.partitions=1".into());
    cluster.create("t", 1);
    let leader = cluster.leader("t", 0);
    configure(&mut cluster.connect(leader), "share.auto.offset.reset", "earliest");
    assert_eq!(produce(&mut cluster.connect(leader), "t", [0], &batch(1, None)), [0]);
    heartbeat(&mut [0, 1, 2].map(|node| cluster.connect(node)), 0);
    let mut consumer = Consumer::new(cluster.connect(leader), "a");
    assert_eq!(consumer.acquire(), [(0, 0, 1)]);
    assert_eq!(consumer.acknowledge(&[(0, 0, ACCEPT)]), ErrorCode::None);
    let waiting = thread::spawn(move || consumer.poll(WAIT_FOR_EVER_MS));
    pause_all_but(&cluster, leader);
    let rejected = waiting.join().expect("a response");
    assert_eq!(known(rejected.error_code), ErrorCode::NotLeaderOrFollower);
    assert_ne!(rejected.current_leader.leader_id, leader as i32 + 1);
}

/// Passes connections on to one address until it is cut.
struct Relay {
    address: SocketAddr,
    /// `None` once it is cut.
    open: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Relay {
    fn to(target: SocketAddr) -> Relay {
        let listener = TcpListener::bind((target.ip(), 0)).expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let relay = Relay { address, open: Arc::new(Mutex::new(Some(Vec::new()))) };
        let open = relay.open.clone();
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let mut open = open.lock().expect("it is not poisoned");
                let Some(open) = open.as_mut() else { return };
                let Ok(far) = TcpStream::connect(target) else { continue };
                for (from, to) in [(&near, &far), (&far, &near)] {
                    let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a socket"));
                    to.set_nodelay(true).expect("a socket");
                    thread::spawn(move || {
                        (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both))
                    });
                }
                open.push(near);
            }
        });
        relay
    }

    fn cut(&self) {
        for stream in self.open.lock().expect("it is not poisoned").take().into_iter().flatten() {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

#[test]
fn health_and_describe_are_the_same_through_a_node_that_its_peers_cannot_reach() {
    let dir = tempfile::tempdir().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let direct = voters(&all);
    let peer = direct.trim().rsplit('@').next().expect("the address of node 3");
    let relay = Relay::to(peer.parse().expect("an address"));
    let relayed = direct.replace(peer, &relay.address.to_string());
    let _nodes = place::start_all(&all, &relayed);
    place::create(&all[0], "t", 3, 3);
    wait_for_problems(&all[2], &[]);

    relay.cut();
    let expected = ["stale-nodes", "under-replicated-partitions"];
    let problems = wait_for_problems(&all[0], &expected);
    assert_eq!(problems[0]["affected"], json!(["3"]));
    place::write(&all[0], "t", 0..30);
    eventually("both nodes give the same picture", || {
        let [through_1, through_3] = [&all[0], &all[2]].map(|asked| {
            let described = command_json(asked, &["topic", "describe", "t"]);
            let picture = |index: usize| {
                ["leader", "in_sync", "end_offset"]
                    .map(|it| described["partitions"][index][it].clone())
            };
            (
                described["stale"].clone(),
                [0, 1, 2].map(picture),
                wait_for_problems(asked, &expected),
            )
        });
        (through_1 == through_3 && through_3.0 == false).then_some(())
    });
}

#[test]
fn a_cut_between_two_nodes_is_named_and_the_third_takes_over_and_may_not_stop() {
    let dir = tempfile::tempdir().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let direct = voters(&all);
    let peers = Vec::from_iter(direct.trim().split(',').filter_map(|it| it.rsplit('@').next()));
    let relays = Vec::from_iter(peers.iter().map(|it| Relay::to(it.parse().expect("an address"))));
    // Each node advertises its relay, and only the node before it knows no other address.
    let relayed =
        |text: String, at: usize| text.replace(peers[at], &relays[at].address.to_string());
    let _nodes = place::start_each(&all, |at| relayed(relayed(direct.clone(), at), (at + 1) % 3));
    place::create(&all[0], "t", 3, 3);
    wait_for_problems(&all[0], &[]);
    let third = place::quorum_of(&all[0]).topics[0].partitions[0].leader_id.0 as usize;
    let (from, to) = (third % 3, (third + 1) % 3);

    relays[to].cut();
    for asked in &all {
        let warnings = place::wait_for_warnings(asked, &["cut-connections"]);
        assert_eq!(warnings[0]["affected"], json!([format!("{} to {}", from + 1, to + 1)]));
        wait_for_problems(asked, &[]);
        // The other end learns of the cut one probe after the warning.
        eventually("the third node leads every partition", || {
            let described = command_json(asked, &["topic", "describe", "t"]);
            (0..3).all(|at| described["partitions"][at]["leader"] == third).then_some(())
        });
    }
    eventually("the third node is needed", || {
        let status =
            command_json(&all[0], &["cluster", "maintenance", "status", &third.to_string()]);
        status["obstacle"].as_str()?.contains("cannot connect to node").then_some(())
    });
}
