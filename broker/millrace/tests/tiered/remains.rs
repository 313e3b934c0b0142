//! `millrace cluster recover` for partitions of which only uploads survive, or only replicas.

use std::fs;

use serde_json::Value;

use super::point_in_time::committed;
use super::site::{Site, succeeds};
use super::tiers::{logs, millrace};
use crate::node::place::{Place, command_json, places, voters, wait_fenced, wait_for_problems};
use crate::node::records::{create, write};
use crate::node::{Node, eventually};
use crate::share_groups::transactions::Producer;

fn settings(site: &Site, all: &[Place]) -> String {
    format!(
        "{}\nmillrace.remote.url={}\nremote.log.storage.system.enable=true\n\
         remote.log.manager.task.interval.ms=50\ntransaction.state.log.num.partitions=1\n\
         transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
         offsets.topic.replication.factor=1",
        voters(&all[..1]),
        site.url()
    )
}

fn run(node: &Node, line: &str) -> String {
    succeeds(node, &Vec::from_iter(line.split(' ')))
}

#[test]
fn uploads_keep_their_outcomes_without_markers_or_coordinator_beside_an_unreadable_partition() {
    let site = Site::new();
    let all = places(site.dir.path(), &[1, 2]);
    let settings = settings(&site, &all);
    let survivor = all[0].start(&settings);
    let uploaded = |count| {
        eventually("the upload", || {
            let mut parts = logs(&site.path("bucket"));
            parts.retain(|part| part.with_file_name("index").exists());
            (parts.len() == count).then_some(parts)
        })
    };
    for topic in ["unreadable", "t"] {
        create(&survivor, topic, 1, &[(config::BACKUP_KEY, "1000"), ("retention.ms", "-1")]);
    }
    write(&survivor, "unreadable", 0, 1, 100);
    let unreadable = uploaded(1)[0].ancestors().nth(3).unwrap().to_owned();
    let mut producers = ["commits", "aborts", "open"].map(|id| Producer::new(&survivor, id));
    assert_eq!(producers.each_mut().map(|it| it.send_to("t")), [0, 2, 4]);
    // The open transaction keeps both markers out of the store.
    let [commits, aborts, _open] = producers;
    aborts.end(false);
    commits.end(true);
    uploaded(2);

    let lost = all[1].start(&settings);
    for topic in ["unreadable", "t", "__transaction_state"] {
        succeeds(&survivor, &["partition", "move", topic, "0", "--to", "2"]);
    }
    lost.kill();
    wait_fenced(&all[0], 2);
    fs::remove_dir_all(&unreadable).unwrap();
    std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();
    let recover = "cluster recover --lost-nodes 2 --allow-data-loss --recreate-empty";
    let (_, output) = millrace(&survivor, &Vec::from_iter(recover.split(' ')));
    assert!(output.contains("1 partition(s) stay offline"), "{output}");
    assert_eq!(committed(&survivor, "t"), [0, 1]);
}

#[test]
fn trimmed_records_that_a_restore_point_keeps_do_not_return() {
    let site = Site::new();
    let all = places(site.dir.path(), &[1, 2]);
    let [survivor, lost] = [0, 1].map(|nth| all[nth].start(&settings(&site, &all)));
    let cases =
        [("some", "false", 4), ("all", "false", 8), ("tier", "true", 4), ("none", "true", 8)];
    for (topic, tiering, _) in cases {
        // The records are from 1970.
        let configs = format!(
            "-c millrace.backup.interval.ms=1000 -c remote.storage.enable={tiering} -c retention.ms=-1"
        );
        run(&survivor, &format!("topic create {topic} --partitions 1 --replication 1 {configs}"));
        run(&survivor, &format!("partition move {topic} 0 --to 2"));
    }
    for values in [0..4, 4..8] {
        cases.iter().for_each(|it| crate::node::place::write(&all[0], it.0, values.clone()));
        run(&survivor, "backup now");
    }
    let parts = logs(&site.path("bucket"));
    for (topic, _, start) in cases {
        run(&survivor, &format!("topic trim {topic} --before {start}"));
    }
    run(&survivor, "backup now");
    lost.kill();
    wait_fenced(&all[0], 2);
    run(&survivor, "cluster recover --lost-nodes 2 --allow-data-loss --recreate-empty");
    run(&survivor, "backup now");
    run(&survivor, &format!("restore {} --suffix .copy", site.url()));
    for (topic, _, start) in cases {
        for name in [topic.to_owned(), format!("{topic}.copy")] {
            assert_eq!(crate::node::place::read(&all[0], &name), (start..8).collect(), "{name}");
        }
    }
    assert!(parts.iter().all(|it| it.exists()));
    assert!(
        !millrace(&survivor, &["cluster", "health", "-o", "json"]).1.contains("unknown-objects")
    );
}

#[test]
fn a_replica_continues_without_an_unreadable_store_only_on_request() {
    let site = Site::new();
    let all = places(site.dir.path(), &[1, 2]);
    let [survivor, lost] = [0, 1].map(|nth| all[nth].start(&settings(&site, &all)));
    run(
        &survivor,
        "topic create t --partitions 1 --replication 2 --config millrace.backup.interval.ms=1000",
    );
    crate::node::place::write(&all[0], "t", 0..5);
    run(&survivor, "backup now");
    lost.kill();
    wait_fenced(&all[0], 2);
    let (uploads, moved) =
        (logs(&site.path("bucket"))[0].ancestors().nth(3).unwrap().to_owned(), site.path("moved"));
    fs::rename(&uploads, &moved).unwrap();
    std::os::unix::fs::symlink(&uploads, &uploads).unwrap();
    let recover = "cluster recover --lost-nodes 2 --allow-data-loss";
    let (is_ok, output) = millrace(&survivor, &Vec::from_iter(recover.split(' ')));
    assert!(!is_ok && output.contains("repeat with --without-store"), "{output}");
    run(&survivor, &format!("{recover} --without-store"));
    assert_eq!(crate::node::place::read(&all[0], "t"), (0..5).collect());
}

#[test]
fn the_cluster_remembers_lost_group_offsets_over_several_runs_and_skips_no_record() {
    restore_lost_offsets(|_, _| "restore --lost-offsets".to_owned());
}

#[test]
fn a_list_of_partitions_restores_lost_group_offsets_from_the_store() {
    restore_lost_offsets(|file, until| {
        format!(
            "restore --server-config {file} --lost-offsets 0,1,2 --until @{until} --at-most=cut:0:0"
        )
    });
}

/// `command` gets the node's file, and the time of the loss.
fn restore_lost_offsets(command: fn(&str, &Value) -> String) {
    let site = Site::new();
    let all = places(site.dir.path(), &[1, 2]);
    let survivor = all[0].start(&settings(&site, &all));
    for topic in ["cut", "t"] {
        create(&survivor, topic, 1, &[("retention.ms", "-1")]);
        write(&survivor, topic, 0, 9, 10);
        run(&survivor, &format!("group seek job --topic {topic} --to 4"));
    }
    let seek = |group, to| run(&survivor, &format!("group seek {group} --topic t --to {to}"));
    seek("behind", 4);
    seek("jumped", 4);
    run(&survivor, "topic alter t --config millrace.backup.interval.ms=1000");
    run(&survivor, "backup now");
    let lost = all[1].start(&settings(&site, &all));
    for topic in ["cut", "__consumer_offsets"] {
        for index in 0..survivor.client().describe_topic(topic).unwrap().partitions.len() {
            run(&survivor, &format!("partition move {topic} {index} --to 2"));
        }
    }
    lost.kill();
    wait_fenced(&all[0], 2);
    let recover = ["cluster", "recover", "--lost-nodes", "2", "--allow-data-loss"];
    let first = command_json(&all[0], &recover);
    let output = run(&survivor, &format!("{} --recreate-empty", recover.join(" ")));
    assert!(output.contains("`millrace restore --lost-offsets`"), "{output}");
    let problems = wait_for_problems(&all[0], &["lost-group-offsets"]);
    assert_eq!(problems[0]["command"], "millrace restore --lost-offsets");
    crate::node::place::write(&all[0], "cut", 0..9);
    seek("behind", 1);
    seek("jumped", 9);
    run(&survivor, "backup now");

    let file = all[0].file(&settings(&site, &all)).display().to_string();
    let restore = command(&file, &first["restore_until_ms"]);
    let offsets = |group| {
        let offsets = survivor.client().describe_group(group).unwrap().offsets;
        Vec::from_iter(offsets.iter().filter_map(|it| it.committed))
    };
    run(&survivor, &format!("{restore} --dry-run"));
    assert_eq!(offsets("jumped"), [9]);
    run(&survivor, &restore);
    assert_eq!(["job", "behind", "jumped"].map(offsets), [vec![0, 4], vec![1], vec![4]]);
    wait_for_problems(&all[0], &[]);
}
