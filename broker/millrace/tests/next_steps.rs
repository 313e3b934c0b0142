//! The commands that `millrace cluster health` prints make the cluster healthy.

use std::process::Command;

use client::{Assigned, Client};

use crate::node::place::{
    Place, command_json, create, places, read, remove_voter, start_all, voters, wait_fenced,
    wait_for_problems, wait_for_warnings, wait_in_sync, write,
};
use crate::node::process::binary;
use crate::node::{Node, eventually};

/// Runs a command line; returns whether it succeeded, and all its output.
fn run(asked: &Place, line: &str) -> (bool, String) {
    let words = line.strip_prefix("millrace ").expect("a command").split(' ');
    let output = Command::new(binary()).args(words).args(["-b", &asked.address()]).output();
    let output = output.expect("the binary runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    (output.status.success(), text)
}

/// Runs the command of the first step until there is none, and accepts each plan.
fn follow_steps(asked: &Place) {
    eventually("the steps lead to a healthy cluster", || {
        let (is_healthy, report) = run(asked, "millrace cluster health");
        let Some(step) = report.lines().find(|line| line.starts_with("next step: ")) else {
            assert!(is_healthy, "a problem has no step: {report}");
            return Some(());
        };
        let command = step.rsplit('`').nth(1).expect("a step ends with a command");
        // `eventually` does the waiting, within the test's own bound.
        if !command.starts_with("millrace cluster health") {
            let (mut succeeded, mut output) = run(asked, command);
            if command.starts_with("millrace cluster recover") {
                assert!(!succeeded, "{output}");
                let (_, flags) = output.rsplit_once("this plan, repeat with ").expect(&output);
                (succeeded, output) = run(asked, &format!("{command} {}", flags.trim()));
            }
            assert!(succeeded, "{command}: {output}");
        }
        None
    });
}

#[test]
fn every_node_reports_a_partition_that_lost_its_followers_and_the_steps_bring_it_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3, 4, 5]);
    let (mut nodes, asked) = (start_all(&all, &voters(&all[..3])), &all[0]);
    wait_for_problems(asked, &[]);
    create(asked, "t", 1, 3);
    let mut client = Client::connect(&asked.address()).unwrap();
    let wanted = Assigned { topic: "t".into(), partition: 0, replicas: vec![2, 4, 5] };
    client.reassign(&[wanted]).unwrap();
    eventually("node 2 leads nodes 4 and 5", || {
        client.reassignments().ok().filter(Vec::is_empty)?;
        run(asked, "millrace partition transfer-leader t 0 --to 2").0.then_some(())
    });
    write(asked, "t", 0..10);
    wait_in_sync(asked, "t", 3);

    nodes.drain(3..).for_each(Node::kill);
    for asked in &all[..3] {
        wait_for_problems(asked, &["fenced-nodes", "offline-partitions", "offline-replicas"]);
        eventually("the node names no leader", || {
            let statuses = Client::connect(&asked.address()).ok()?.partition_statuses().ok()?;
            statuses[0].leader.is_none().then_some(())
        });
        assert!(
            command_json(asked, &["topic", "describe", "t"])["partitions"][0]["leader"].is_null()
        );
    }
    follow_steps(asked);
    assert_eq!(read(asked, "t"), (0..10).collect());
}

#[test]
fn the_steps_resolve_a_missing_voter_a_wrong_rack_a_pending_class_and_a_lost_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3, 4]);
    let (mut nodes, asked) = (start_all(&all[..3], &voters(&all[..3])), &all[0]);
    create(asked, "t", 2, 3);
    write(asked, "t", 0..10);

    assert_eq!(remove_voter(asked, &all[2]), 0);
    assert!(run(asked, "millrace topic alter t --config millrace.leader.racks=nowhere").0);
    wait_for_problems(asked, &["too-few-voters", "unknown-leader-rack"]);
    follow_steps(asked);

    eventually("maintenance", || {
        run(asked, "millrace cluster maintenance enable 3").0.then_some(())
    });
    assert!(run(asked, "millrace topic alter t --config millrace.class=latency").0);
    wait_for_warnings(asked, &["class-change-pending"]);
    follow_steps(asked);

    nodes.remove(2).kill();
    nodes.push(all[3].start(&voters(&all[..3])));
    wait_fenced(asked, 3);
    follow_steps(asked);
    assert_eq!(read(asked, "t"), (0..10).collect());
}
