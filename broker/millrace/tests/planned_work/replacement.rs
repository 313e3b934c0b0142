//! `millrace cluster replace` and `cluster voter`.

use std::collections::BTreeSet;

use serde_json::json;
use tempfile::TempDir;

use super::operator::{fails, partitions, succeeds, wait_formed};
use crate::node::place::{
    command_json, create, members, places, read, start_all, voters, wait_fenced, wait_for_problems,
    write,
};

#[test]
fn a_live_and_then_a_dead_node_are_replaced_with_their_votes() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3, 4, 5]);
    let (quorum, asked) = (voters(&all[..3]), &all[0]);
    let mut nodes = start_all(&all[..3], &quorum);
    wait_formed(&all[..3]);
    create(asked, "t", 6, 3);
    write(asked, "t", 0..20);
    let lists = || Vec::from_iter(partitions(asked, "t").into_iter().map(|it| it.replicas));
    let before = lists();
    fails(asked, "cluster replace 3 4", "there is no node 4");
    fails(asked, "cluster replace 3 3", "cannot replace itself");
    fails(asked, "cluster replace 3 2", "add a node");
    nodes.extend(start_all(&all[3..], &quorum));
    wait_formed(&all);
    wait_for_problems(asked, &[]);
    assert!(succeeds(asked, "cluster replace 3 5 --dry-run").contains("copied to"));
    assert_eq!((lists(), members(asked).0), (before.clone(), BTreeSet::from([1, 2, 3])));

    // An attempt that was interrupted after its first step, and one that times out.
    succeeds(asked, "cluster voter add 5");
    fails(asked, "cluster replace 3 5 --timeout 0", "stop it");
    assert!(nodes.remove(2).stop().success());
    assert!(succeeds(asked, "cluster replace 3 5").contains("node 5 has replaced node 3"));
    assert!(succeeds(asked, "cluster replace 3 5").contains("not part of the cluster"));
    write(asked, "t", 20..40);

    nodes.remove(1).kill();
    wait_fenced(asked, 2);
    succeeds(asked, "cluster replace 2 4 --throttle 100000000");
    let successor = |id: &i32| [1, 4, 5][*id as usize - 1];
    assert_eq!(
        lists(),
        Vec::from_iter(before.iter().map(|it| Vec::from_iter(it.iter().map(successor))))
    );
    let info = command_json(asked, &["cluster", "info"]);
    assert_eq!([&info["voters"], &info["brokers"]], [&json!([1, 4, 5]); 2]);
    assert_eq!(read(asked, "t"), (0..40).collect());
}

#[test]
fn voters_are_added_and_removed_while_a_majority_remains() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3, 4]);
    let mut nodes = start_all(&all, &voters(&all[..3]));
    wait_formed(&all);
    let asked = &all[0];
    wait_for_problems(asked, &[]);
    for (line, voters) in [("add 4", "1,2,3,4"), ("add 4", "1,2,3,4"), ("remove 3", "1,2,4")] {
        let printed = succeeds(asked, &format!("cluster voter {line}"));
        assert_eq!(printed, format!("the metadata voters are nodes {voters}\n"));
    }
    succeeds(asked, "cluster voter remove 3");
    fails(asked, "cluster voter add 9", "there is no node 9");
    nodes.remove(3).kill();
    wait_fenced(asked, 4);
    fails(asked, "cluster voter remove 2", "majority");
}
