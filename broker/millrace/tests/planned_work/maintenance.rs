//! `millrace cluster maintenance`, and leaders that are pinned to racks.

use std::collections::BTreeSet;
use std::process::Stdio;

use client::{Assigned, ErrorCode};
use serde_json::json;
use tempfile::TempDir;

use super::operator::{client, command, fails, partitions, succeeds, wait_formed};
use crate::node::eventually;
use crate::node::place::{
    Place, command_json, create, places, quorum_of, read, sentence, start_all, voters, wait_fenced,
    wait_for_problems, wait_in_sync, write,
};

fn leaders(asked: &Place, topic: &str) -> BTreeSet<Option<i32>> {
    partitions(asked, topic).into_iter().map(|partition| partition.leader).collect()
}

fn metadata_leader(asked: &Place) -> i32 {
    quorum_of(asked).topics[0].partitions[0].leader_id.0
}

#[test]
fn a_node_in_maintenance_leads_only_what_no_other_can_even_after_a_restart() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let mut nodes = start_all(&all, &quorum);
    wait_formed(&all);
    create(&all[0], "t", 6, 3);
    create(&all[0], "single", 3, 1);
    write(&all[0], "t", 0..20);
    wait_for_problems(&all[0], &[]);
    let id = metadata_leader(&all[0]);
    let (index, asked) = (id as usize - 1, &all[id as usize % 3]);
    let own = partitions(asked, "single").into_iter().find(|it| it.replicas == [id]).expect("one");
    for _ in 0..2 {
        let printed = succeeds(asked, &format!("cluster maintenance enable {id}"));
        assert!(printed.ends_with(&format!("(1): single-{}\n", own.partition)), "{printed}");
        assert!(!leaders(asked, "t").contains(&Some(id)));
        assert_ne!(metadata_leader(asked), id);
    }
    assert!(leaders(asked, "single").contains(&Some(id)));
    assert_eq!(command_json(asked, &["cluster", "nodes"])[index]["maintenance"], true);
    assert_eq!(command_json(asked, &["cluster", "info"])["maintenance"], json!([id]));
    let healthy = succeeds(asked, "cluster health --wait 30");
    assert!(healthy.contains(&format!(" work\nnodes in maintenance: {id}\nhealthy")), "{healthy}");
    assert!(healthy.starts_with("clients are served: "), "{healthy}");
    let other = format!("cluster maintenance enable {}", asked.id);
    fails(asked, &other, &format!("because node {id} is in maintenance"));
    fails(asked, &format!("cluster voter remove {}", asked.id), "those in maintenance");
    fails(asked, &format!("partition move t 0 --to {},{id}", asked.id), "those in maintenance");
    fails(asked, "cluster balance", "is in maintenance");
    // As Kafka's tools do it, without the commands' own checks.
    let wanted = Assigned { topic: "t".into(), partition: 0, replicas: vec![asked.id, id] };
    let moved = client(asked).reassign(&[wanted]).expect_err("it would need the node");
    assert_eq!(moved.code(), Some(ErrorCode::InvalidReplicaAssignment));
    let voters = client(asked).voters().expect("the quorum has a leader");
    let voter = voters.into_iter().find(|voter| voter.id == asked.id).expect("it votes");
    let removed = client(asked).remove_voter(voter).expect_err("it would need the node");
    assert_eq!(removed.code(), Some(ErrorCode::PolicyViolation));
    fails(asked, "cluster maintenance enable 9", "there is no node 9");
    fails(asked, &format!("partition transfer-leader t 0 --to {id}"), "is in maintenance");

    assert!(nodes.remove(index).stop().success());
    write(asked, "t", 20..40);
    nodes.push(all[index].start(&quorum));
    wait_in_sync(asked, "t", 3);
    let elected = client(asked).elect_preferred().expect_err("the node is not available");
    assert_eq!(elected.code(), Some(ErrorCode::PreferredLeaderNotAvailable));
    assert!(!leaders(asked, "t").contains(&Some(id)));
    for _ in 0..2 {
        succeeds(asked, &format!("cluster maintenance disable {id}"));
    }
    eventually("the preferred leaders are elected", || client(asked).elect_preferred().ok());
    assert!(leaders(asked, "t").contains(&Some(id)));
    assert_eq!(read(asked, "t"), (0..40).collect());
}

#[test]
fn maintenance_is_rejected_beside_a_dead_node_and_for_one_of_two_operators() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let mut nodes = start_all(&all, &voters(&all));
    wait_formed(&all);
    create(&all[0], "t", 6, 3);
    wait_for_problems(&all[0], &[]);
    let operators = [1, 2].map(|id| {
        let mut command = command(&all[id - 1], &format!("cluster maintenance enable {id}"));
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary runs")
    });
    let mut outputs = Vec::from(operators.map(|it| it.wait_with_output().expect("it exits")));
    outputs.retain(|output| !output.status.success());
    assert_eq!(outputs.len(), 1, "{outputs:?}");
    assert!(sentence(outputs.remove(0)).contains("is in maintenance"));
    for id in [1, 2] {
        succeeds(&all[0], &format!("cluster maintenance disable {id}"));
    }
    nodes.remove(2).kill();
    wait_fenced(&all[0], 3);
    fails(&all[0], "cluster maintenance enable 1", "because node 3 is down");
    let status = command_json(&all[0], &["cluster", "maintenance", "status", "1"]);
    assert!(status["maintenance"] == false && status["obstacle"].is_string(), "{status}");
    succeeds(&all[0], "cluster maintenance enable 3");
}

#[test]
fn a_single_node_enters_maintenance_and_keeps_serving() {
    let dir = TempDir::new().expect("a directory");
    let alone = places(dir.path(), &[1]);
    let _node = alone[0].start("");
    wait_formed(&alone);
    let printed = succeeds(&alone[0], "cluster maintenance enable 1");
    assert!(printed.contains("fewer than three voters"), "{printed}");
    create(&alone[0], "t", 2, 1);
    write(&alone[0], "t", 0..4);
    assert_eq!(command_json(&alone[0], &["cluster", "info"])["metadata_leader"], 1);
}

#[test]
fn leaders_follow_the_racks_of_their_topic_or_else_of_the_cluster() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let settings = |place: &Place| format!("{}\nbroker.rack=r{}", voters(&all), place.id);
    let starting: Vec<_> = all.iter().map(|place| place.spawn(&settings(place))).collect();
    let mut nodes: Vec<_> = starting.into_iter().map(|node| node.ready()).collect();
    wait_formed(&all);
    let asked = &all[0];
    let wait_led = |topic, id| {
        let what = format!("node {id} leads {topic}");
        eventually(&what, || (leaders(asked, topic) == [Some(id)].into()).then_some(()));
    };
    create(asked, "t", 6, 3);
    write(asked, "t", 0..20);
    succeeds(asked, "topic create own -p 4 -r 3 --config millrace.leader.racks=r1");
    wait_led("own", 1);
    succeeds(asked, "cluster config set millrace.leader.racks=r3,r2");
    wait_led("t", 3);
    fails(asked, "partition transfer-leader t 0 --to 1", "pinned to the racks r3,r2");
    succeeds(asked, "cluster balance");
    assert_eq!([leaders(asked, "own"), leaders(asked, "t")], [[Some(1)].into(), [Some(3)].into()]);
    nodes.remove(2).kill();
    wait_led("t", 2);
    wait_fenced(asked, 3);
    let own: Vec<String> = partitions(asked, "t")[0].replicas.iter().map(i32::to_string).collect();
    succeeds(asked, &format!("partition move t 0 --to {} --dry-run", own.join(",")));
    write(asked, "t", 20..40);
    nodes.push(all[2].start(&settings(&all[2])));
    wait_led("t", 3);
    assert_eq!(read(asked, "t"), (0..40).collect());
    succeeds(asked, "topic alter own --config millrace.leader.racks=r7");
    wait_for_problems(asked, &["unknown-leader-rack"]);
}
