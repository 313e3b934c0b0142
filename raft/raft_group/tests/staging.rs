//! Memory durability: a replica counts an entry only once it would survive a crash of its process.

use raft_group::*;

use crate::node::*;

fn deliver_all(cluster: &mut Cluster) {
    while !cluster.network.is_empty() {
        cluster.deliver(0);
    }
}

#[test]
fn an_accepted_entry_survives_a_process_crash_during_an_earlier_write() {
    let mut node = Node::ready();
    node.append("disk");
    node.run();
    node.append_to(GROUP, "memory", Durability::Memory);
    node.run();
    assert_eq!(node.heard.borrow().accepted.len(), 1);
    let mut node = Node::restart(RaftOptions::new(ME, 0), node.wal.crash(node.wal.staged()));
    node.finish();
    assert_eq!(node.applied_text(), ["disk", "memory"]);
}

#[test]
fn disk_entries_are_not_staged() {
    let mut node = Node::ready();
    node.append("disk");
    node.run();
    assert_eq!((node.wal.undurable(), node.wal.staged()), (1, 0));
}

#[test]
fn an_entry_that_cannot_be_staged_waits_for_the_disk() {
    let mut node = Node::ready();
    node.wal.allow_staging(false);
    node.append_to(GROUP, "memory", Durability::Memory);
    node.finish();
    assert!(node.heard.borrow().accepted.is_empty());
    assert_eq!(node.applied_text(), ["memory"]);
}

#[test]
fn a_held_entry_survives_the_process_crash_of_its_holders() {
    for survivor in [1, 2] {
        let mut cluster = Cluster::new(3, 1);
        cluster.elect(1);
        cluster.cut[2] = true;
        let ticket = cluster.at(1).append_to(GROUP, "memory", Durability::Memory);
        cluster.run(1);
        deliver_all(&mut cluster);
        assert_eq!(cluster.at(1).heard.borrow().held, [ticket]);
        let staged = cluster.at(survivor).wal.staged();
        cluster.crash(survivor, staged);
        cluster.cut = vec![survivor != 1, survivor != 2, false];
        for _ in 0..60 {
            cluster.tick();
            cluster.settle();
        }
        assert_eq!(cluster.at(3).applied_text(), ["memory"]);
    }
}

#[test]
fn a_replica_that_cannot_stage_does_not_count() {
    for (unable, third_is_cut, held) in [(1, true, 0), (2, true, 0), (1, false, 1), (2, false, 1)] {
        let mut cluster = Cluster::new(3, 1);
        cluster.elect(1);
        cluster.cut[2] = third_is_cut;
        cluster.at(unable).wal.allow_staging(false);
        cluster.at(1).append_to(GROUP, "memory", Durability::Memory);
        cluster.run(1);
        deliver_all(&mut cluster);
        assert_eq!(cluster.at(1).heard.borrow().held.len(), held, "{unable}, {third_is_cut}");
        cluster.settle();
        assert_eq!(cluster.at(1).applied_text(), ["memory"]);
    }
}

#[test]
fn beside_the_shard_an_entry_is_accepted_once_its_own_frame_is_staged() {
    let mut node = Node::ready();
    node.append("disk");
    node.run();
    node.wal.stage_beside_shard(true);
    for word in ["first", "second"] {
        node.append_to(GROUP, word, Durability::Memory);
        node.run();
    }
    assert!(node.heard.borrow().accepted.is_empty());
    node.wal.stage_beside_shard(false);
    node.run();
    assert_eq!(node.heard.borrow().accepted.len(), 2);
    let mut node = Node::restart(RaftOptions::new(ME, 0), node.wal.crash(node.wal.staged()));
    node.finish();
    assert_eq!(node.applied_text(), ["disk", "first", "second"]);
}

#[test]
fn an_entry_that_is_committed_before_it_is_staged_is_not_accepted_afterwards() {
    let mut node = Node::ready();
    node.wal.stage_beside_shard(true);
    node.append("disk");
    node.append_to(GROUP, "memory", Durability::Memory);
    node.shard.propose(GROUP, EntryKind::Control, b"awaited").unwrap();
    node.finish();
    assert_eq!(node.applied_text()[0], "diskmemory");
    node.wal.stage_beside_shard(false);
    node.run();
    assert!(node.heard.borrow().accepted.is_empty());
}

#[test]
fn a_replica_whose_staging_hangs_counts_once_it_ends_and_delays_no_other() {
    for (hung, third_is_cut) in [(1, true), (2, true), (1, false), (2, false)] {
        let mut cluster = Cluster::new(3, 1);
        cluster.elect(1);
        cluster.cut[2] = third_is_cut;
        (1..=3).for_each(|replica| cluster.at(replica).wal.stage_beside_shard(replica == hung));
        let ticket = cluster.at(1).append_to(GROUP, "memory", Durability::Memory);
        cluster.run(1);
        deliver_all(&mut cluster);
        assert_eq!(cluster.at(1).heard.borrow().held.is_empty(), third_is_cut, "{hung} hangs");
        cluster.at(hung).wal.stage_beside_shard(false);
        cluster.run(hung);
        deliver_all(&mut cluster);
        assert_eq!(cluster.at(1).heard.borrow().held, [ticket]);
    }
}

#[test]
fn the_leader_names_the_awaited_follower_whether_that_has_staged_or_synced_the_entry() {
    for stages in [true, false] {
        let mut cluster = Cluster::new(2, 1);
        cluster.elect(1);
        cluster.at(2).wal.allow_staging(stages);
        cluster.at(1).append_to(GROUP, "memory", Durability::Memory);
        cluster.settle();
        let awaited = cluster.at(1).shard.awaited_followers(GROUP);
        assert_eq!(awaited.staged, Some(ReplicaId(2)), "stages: {stages}");
    }
}
