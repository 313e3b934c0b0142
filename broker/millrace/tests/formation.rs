//! Clusters form from Kafka users' existing config files, and no config edit creates a second
//! cluster.

use std::collections::BTreeSet;
use std::process::Command;

use client::{Client, NewTopic};
use protocol::ErrorCode;
use protocol::messages::UnregisterControllerRequest;

use crate::node::address::own_host;
use crate::node::place::{
    Place, brokers, connect, create, members, places, read, sentence, servers, start_all, voters,
    wait_in_sync, write,
};
use crate::node::process::rejected;
use crate::node::{Node, eventually};

/// The node with one role and the listener that Kafka's files give that role.
pub(crate) fn in_role(place: &Place, quorum: &str, role: &str) -> Command {
    let listener = match role {
        "broker" => format!("listeners=PLAINTEXT://{}:9092", place.host),
        _ => format!("listeners=CONTROLLER://{}:9093", place.host),
    };
    place.command(quorum, &["--set", &format!("process.roles={role}"), "--set", &listener])
}

fn run_all(commands: impl Iterator<Item = Command>) -> Vec<Node> {
    let starting: Vec<_> = commands.map(Node::spawn).collect();
    starting.into_iter().map(|node| node.ready()).collect()
}

fn wait_for_voters(asked: &Place, expected: &[i32]) {
    let expected = BTreeSet::from_iter(expected.iter().copied());
    eventually("the voters are as expected", || (members(asked).0 == expected).then_some(()));
}

#[test]
fn one_combined_node_and_two_brokers_form_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all[..1]);
    let commands = all[1..].iter().map(|place| in_role(place, &quorum, "broker"));
    let _nodes = run_all(commands.chain([all[0].command(&quorum, &[])]));
    create(&all[2], "t", 1, 3);
    write(&all[1], "t", 0..3);
    assert_eq!(read(&all[0], "t"), (0..3).collect());
    assert_eq!(members(&all[1]), (BTreeSet::from([1]), BTreeSet::from([2, 3])));
}

#[test]
fn the_only_voter_stops_if_it_starts_empty_beside_its_running_brokers() {
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1, 2]);
    let quorum = voters(&all[..1]);
    let mut nodes =
        run_all([all[0].command(&quorum, &[]), in_role(&all[1], &quorum, "broker")].into_iter());
    create(&all[0], "t", 1, 2);
    write(&all[0], "t", 0..3);
    assert!(nodes.remove(0).stop().success());
    let elsewhere = format!("log.dirs={}", dir.path().join("elsewhere").display());
    let (empty, log) = Node::run_listening(all[0].command(&quorum, &["--set", &elsewhere]));
    log.wait_for("set log.dirs back");
    assert!(!empty.wait().success());
    let _back = all[0].start(&quorum);
    assert_eq!(read(&all[0], "t"), (0..3).collect());
}

#[test]
fn dedicated_controllers_vote_and_get_neither_clients_nor_replicas() {
    let dir = tempfile::tempdir().unwrap();
    let (controllers, others) = (places(dir.path(), &[1, 2, 3]), places(dir.path(), &[4, 5]));
    let quorum = voters(&controllers);
    let mut voting = run_all(controllers.iter().map(|it| in_role(it, &quorum, "controller")));
    let _brokers = run_all(others.iter().map(|place| in_role(place, &quorum, "broker")));
    create(&others[0], "t", 4, 2);
    assert_eq!(brokers(&others[0]), [(4, false), (5, false)]);
    let mut client = Client::connect(&others[0].address()).unwrap();
    let partitions = client.describe_topic("t").unwrap().partitions;
    assert!(partitions.iter().flat_map(|it| &it.replicas).all(|node| *node > 3), "{partitions:?}");
    let three = NewTopic { name: "u".to_owned(), replication: Some(3), ..NewTopic::default() };
    assert!(client.create_topic(&three).unwrap_err().to_string().contains("only 2 broker"));
    write(&others[1], "t", 0..3);
    // A restarted controller reads its role back from the checkpoint.
    assert!(voting.remove(0).stop().success());
    let _back = Node::run(in_role(&controllers[0], &quorum, "controller"));
    voting.remove(0).kill();
    eventually("a topic is created", || {
        let one = NewTopic { name: "u".to_owned(), ..NewTopic::default() };
        client.create_topic(&one).ok().or_else(|| client.describe_topic("u").ok().map(drop))
    });
    assert_eq!(read(&others[0], "t"), (0..3).collect());
    eventually("only the killed controller is reported as down", || {
        let states = client.dedicated_controllers().ok()?.into_iter().map(|it| (it.id, it.alive));
        states.eq([(1, true), (2, false), (3, true)]).then_some(())
    });
    let remove = |node: &str, timeout: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
        command.args(["cluster", "remove", node, "--timeout", timeout, "-b", &others[0].address()]);
        command.output().unwrap()
    };
    eventually("the dead controller is removed", || {
        remove("2", "5").status.success().then_some(())
    });
    eventually("the removal of a running one waits for its stop", || {
        sentence(remove("3", "0")).contains("but still running; stop it").then_some(())
    });
    let unregister = |controller_id| {
        let request = UnregisterControllerRequest { controller_id };
        connect(&others[0]).call(&request).unwrap().error_code
    };
    assert_eq!([1, 4].map(unregister), [ErrorCode::InvalidRequest.code(); 2]);
    voting.remove(0).kill();
    for expected in [0, ErrorCode::CONTROLLER_ID_NOT_REGISTERED] {
        eventually("node 3 is unregistered", || (unregister(3) == expected).then_some(()));
    }
}

#[test]
fn a_node_with_replicas_cannot_become_a_dedicated_controller() {
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1]);
    let quorum = voters(&all);
    let node = all[0].start(&quorum);
    create(&all[0], "t", 1, 1);
    write(&all[0], "t", 0..3);
    assert!(node.stop().success());
    let message = sentence(rejected(in_role(&all[0], &quorum, "controller")));
    assert!(message.contains("process.roles=broker,controller"), "{message}");
    let _node = all[0].start(&quorum);
    assert_eq!(read(&all[0], "t"), (0..3).collect());
}

#[test]
fn one_voter_grows_to_three_by_editing_the_files_even_if_the_new_nodes_start_first() {
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1, 2, 3]);
    // It ran without a peer listener, as every single node of the first release did.
    let existing = &all[2];
    let node = existing.start("");
    create(existing, "t", 1, 1);
    write(existing, "t", 0..3);
    assert!(node.stop().success());
    let quorum = voters(&all);
    let new = all[..2].iter().map(|place| Node::spawn_listening(place.command(&quorum, &[])));
    let new: Vec<_> = new.collect();
    new.iter().for_each(|(_, log)| log.wait_for("a new cluster needs all"));
    let node = existing.start(&quorum);
    let _new: Vec<Node> = new.into_iter().map(|(starting, _)| starting.ready()).collect();
    wait_for_voters(&all[0], &[1, 2, 3]);
    assert_eq!(read(&all[0], "t"), (0..3).collect());
    node.kill();
    wait_for_voters(&all[1], &[1, 2, 3]);
}

#[test]
fn a_majority_founds_a_cluster_when_the_operator_follows_the_advice_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all) + "\nmillrace.quorum.found.with.majority=true";
    let _nodes = start_all(&all[..2], &quorum);
    let _late = all[2].start(&voters(&all));
    create(&all[2], "t", 1, 3);
    assert_eq!(members(&all[2]).0, BTreeSet::from([1, 2, 3]));
}

#[test]
fn the_founders_of_a_cluster_are_ready_only_at_the_latest_format_version() {
    for (founders, setting) in [(3, ""), (2, "\nmillrace.quorum.found.with.majority=true")] {
        let dir = tempfile::tempdir().unwrap();
        let all = places(dir.path(), &[1, 2, 3]);
        let quorum = voters(&all) + setting;
        let start = |place: &Place| {
            let node = place.start(&quorum);
            assert!(!node.connect().awaits_format_version().unwrap(), "node {}", place.id);
            node
        };
        std::thread::scope(|scope| {
            let starting =
                Vec::from_iter(all[..founders].iter().map(|it| scope.spawn(|| start(it))));
            let _nodes = Vec::from_iter(starting.into_iter().map(|it| it.join().unwrap()));
        });
    }
}

/// Stops three nodes, gives each a new address, and expects all of them back in sync.
fn all_nodes_move(first: fn(&[Place]) -> Vec<Node>, quorum: fn(&[Place]) -> String) {
    let dir = tempfile::tempdir().unwrap();
    let mut all = places(dir.path(), &[1, 2, 3]);
    let nodes = first(&all);
    wait_for_voters(&all[0], &[1, 2, 3]);
    create(&all[0], "t", 1, 3);
    write(&all[0], "t", 0..3);
    nodes.into_iter().for_each(|node| assert!(node.stop().success()));
    all.iter_mut().for_each(|place| place.host = own_host());
    let _nodes = start_all(&all, &quorum(&all));
    write(&all[1], "t", 3..6);
    wait_in_sync(&all[2], "t", 3);
    assert_eq!(read(&all[0], "t"), (0..6).collect());
}

#[test]
fn static_voters_find_each_other_after_all_got_new_addresses() {
    all_nodes_move(|all| start_all(all, &voters(all)), voters);
}

#[test]
fn nodes_with_bootstrap_servers_find_each_other_after_all_got_new_addresses() {
    all_nodes_move(|all| start_all(all, &voters(all)), |all| servers(&Vec::from_iter(all)));
}

#[test]
fn the_data_is_found_whatever_the_order_of_log_dirs() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let [a, b] = ["a", "b"].map(|name| dir.path().join("disks").join(name).display().to_string());
    let with = |dirs: &str| place.command("", &["--set", &format!("log.dirs={dirs}")]);
    let node = Node::run(with(&format!("{a},{b}")));
    create(place, "t", 1, 1);
    write(place, "t", 0..3);
    assert!(node.stop().success());
    for beside in [format!("{a}/data"), dir.path().join("disks").display().to_string()] {
        let message = sentence(rejected(with(&beside)));
        assert!(message.contains(&format!("set log.dirs={a},")), "{message}");
    }
    for dirs in [format!("{b},{a}"), a.clone()] {
        let node = Node::run(with(&dirs));
        assert_eq!(read(place, "t"), (0..3).collect(), "{dirs}");
        assert!(node.stop().success());
    }
    assert!(Node::run(with(&b)).stop().success());
    let message = sentence(rejected(with(&format!("{b},{a}"))));
    assert!(message.contains("each hold writes that the other lacks"), "{message}");
    let _node = Node::run(with(&a));
    assert_eq!(read(place, "t"), (0..3).collect());
}
