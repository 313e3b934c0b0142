//! `millrace partition move|transfer-leader`, and `--throttle`.

use client::{ConfigResource, Configs, PartitionStatus};
use tempfile::TempDir;
use testkit::{Process, Signal};

use super::operator::{client, command, fails, partitions, succeeds, wait_formed};
use crate::node::place::{
    Place, create, places, read, start_all, voters, wait_for_problems, write,
};
use crate::node::{eventually, records};

/// The throttle's keys that have a value, in the cluster's defaults and in topic `t`.
fn throttle_keys(asked: &Place) -> usize {
    let set = |resource| {
        let entries = Configs::of(&mut client(asked)).describe(&resource).expect("the configs");
        let entries = entries.iter().filter(|it| it.name.contains(".replication.throttled."));
        entries.filter(|it| ["topic", "cluster"].contains(&it.source)).count()
    };
    set(ConfigResource::BrokerDefaults) + set(ConfigResource::Topic("t".to_owned()))
}

#[test]
fn one_partition_changes_its_leader_and_the_others_of_its_group_do_not() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let _nodes = start_all(&all, &voters(&all));
    wait_formed(&all);
    let asked = &all[0];
    create(asked, "t", 18, 3);
    write(asked, "t", 0..36);
    wait_for_problems(asked, &[]);
    let before = partitions(asked, "t");
    let to = before[0].replicas[2];
    for _ in 0..2 {
        succeeds(asked, &format!("partition transfer-leader t 0 --to {to}"));
    }
    let after = partitions(asked, "t");
    assert_eq!((after[0].leader, after[0].replicas[0]), (Some(to), to));
    let others = |all: &[PartitionStatus]| Vec::from_iter(all[1..].iter().map(|it| it.leader));
    assert_eq!(others(&after), others(&before));
    assert_eq!(read(asked, "t"), (0..36).collect());
    fails(asked, "partition transfer-leader t 18 --to 1", "no such partition");
    fails(asked, "partition transfer-leader t 0 --to 4", "node 4 has no replica");
    fails(asked, "partition move t 18 --to 1", "there is no partition t-18");
    fails(asked, "partition move t 0 --to 1,4", "node 4 is not a running broker");
    fails(asked, "partition move t 0 --to 1,1", "node 1 is named twice");
    succeeds(asked, "partition move t 0 --to 2,1");
    assert_eq!(partitions(asked, "t")[0].replicas, [2, 1]);
    assert_eq!(read(asked, "t"), (0..36).collect());
}

#[test]
fn a_throttle_holds_copies_back_and_ends_with_its_command() {
    const RECORDS: u32 = 400;
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let nodes = start_all(&all, &voters(&all));
    wait_formed(&all);
    let asked = &all[0];
    create(asked, "t", 1, 1);
    succeeds(asked, "partition move t 0 --to 1");
    records::write(&nodes[0], "t", 0, RECORDS, 20_000);
    let drain =
        Process::spawn(&mut command(asked, "cluster drain 1 --throttle 1")).expect("it runs");
    eventually("the copy has begun", || client(asked).reassignments().ok()?.pop());
    assert_eq!(throttle_keys(asked), 4);
    drain.signal(Signal::INT).expect("the signal is sent");
    assert_eq!(drain.wait_with_output().expect("it exits").status.code(), Some(1));
    assert_eq!((partitions(asked, "t").remove(0).replicas, throttle_keys(asked)), (vec![1], 0));
    succeeds(asked, "cluster drain 1 --throttle 1000000000");
    assert_eq!((partitions(asked, "t").remove(0).replicas, throttle_keys(asked)), (vec![2], 0));
    records::assert_once_each(&records::read_all(&nodes[1], "t"), RECORDS);

    // What a killed drain leaves once its moves have ended.
    succeeds(asked, "cluster config set leader.replication.throttled.rate=1");
    succeeds(asked, "topic alter t --config leader.replication.throttled.replicas=*");
    eventually("the keys are set", || (throttle_keys(asked) == 2).then_some(()));
    succeeds(asked, "cluster drain 1 --throttle 1000000000");
    eventually("the keys are deleted", || (throttle_keys(asked) == 0).then_some(()));
}
