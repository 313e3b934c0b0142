//! Plans for typical hosts, and the plan's invariants on every small host.

use std::time::Duration;

use super::topology::Cpu;
use super::*;
use crate::shards::Options;
use crate::shards::Pinning::{self, Always, IfCpusFilled, Never};

/// Consecutive CPUs form cores of `threads` CPUs, and NUMA nodes of eight.
fn host(allowed: &str, isolated: &str, threads: usize) -> Topology {
    let isolated = parse_list(isolated).unwrap();
    let cpu = |id| {
        let is_isolated = isolated.contains(&id);
        Cpu { id, core: id - id % threads, numa_node: id - id % 8, is_isolated }
    };
    Topology(parse_list(allowed).unwrap().into_iter().map(cpu).collect())
}

fn polling(count: usize, pin: Pinning) -> Options {
    Options { count, pin, spin: Duration::from_secs(1), ..Options::default() }
}

/// `shard/commit/helpers` of each shard, then the side CPUs.
fn planned(host: &Topology, options: Options) -> String {
    let plan = CpuPlan::new(host, &options);
    let show = |it: &ShardCpus| [&it.shard, &it.commit, &it.helpers].map(format_list).join("/");
    Vec::from_iter(plan.shards.iter().map(show).chain([format_list(&plan.side)])).join(" ")
}

#[test]
fn polling_shards_get_a_core_each_and_commit_threads_a_cpu_each() {
    let two = |host| planned(&host, polling(2, Always));
    assert_eq!(two(host("2-7", "2-7", 2)), "2/6/6 4/7/7 6");
    assert_eq!(two(host("0-7", "2-7", 2)), "2/6/0-1 4/7/0-1 0-1");
    assert_eq!(two(host("2-5", "2-7", 2)), "2/3/3 4/5/5 3");
    assert_eq!(two(host("0-7", "", 2)), "0/4-7/4-7 2/4-7/4-7 4-7");
}

#[test]
fn helpers_stay_on_the_numa_node_of_their_shard() {
    let plan = planned(&host("5-10", "", 1), polling(2, Always));
    assert_eq!(plan, "5/6-7/6-7 8/9-10/9-10 6-7,9-10");
}

#[test]
fn a_sleeping_shard_shares_its_cpu_with_its_helpers() {
    let options = Options { count: 2, pin: Always, ..Options::default() };
    assert_eq!(planned(&host("0-3", "", 2), options), "0/0/0 2/2/2 0-3");
}

#[test]
fn unpinned_shards_avoid_isolated_cpus_or_are_spread_over_them() {
    for pin in [Never, IfCpusFilled] {
        assert_eq!(planned(&host("0-3", "2-3", 1), polling(1, pin)), "0-1/0-1/0-1 0-1");
        assert_eq!(planned(&host("1-3", "1-3", 1), polling(2, pin)), "1/3/3 2/3/3 3");
    }
}

#[test]
fn shards_are_pinned_by_default_only_when_they_fill_the_cpu_set() {
    let pinned = |allowed, count, pin| {
        let plan = CpuPlan::new(&host(allowed, "", 1), &polling(count, pin));
        Vec::from_iter((0..count).filter_map(|shard| plan.pinned_cpu(shard)))
    };
    assert_eq!(pinned("2-3,6", 3, IfCpusFilled), [2, 3, 6]);
    assert_eq!(pinned("2-3,6", 2, Always), [2, 3]);
    for (count, pin) in [(2, IfCpusFilled), (4, IfCpusFilled), (4, Always), (3, Never)] {
        assert!(pinned("2-3,6", count, pin).is_empty());
    }
    assert!(pinned("", 1, Always).is_empty());
}

#[test]
fn the_invariants_hold_for_all_allowed_and_isolated_subsets_of_six_cpus() {
    let set = |mask: usize| Cpus::from_iter((4..10).filter(|cpu| mask >> (cpu - 4) & 1 == 1));
    let masks = (1..64).flat_map(|all| (0..64).map(move |some| (all, some)));
    for (allowed, isolated) in masks.filter(|(all, some)| all & some == *some) {
        let (allowed, isolated) = (set(allowed), set(isolated));
        let host = host(&format_list(&allowed), &format_list(&isolated), 2);
        for (count, pin) in (1..8).flat_map(|count| [(count, Never), (count, Always)]) {
            let plan = CpuPlan::new(&host, &polling(count, pin));
            let homes = Cpus::from_iter((0..count).filter_map(|shard| plan.pinned_cpu(shard)));
            assert!(!plan.is_pinned || homes.len() == count.min(allowed.len()), "{plan:?}");
            let others = plan.shards.iter().flat_map(|it| [&it.commit, &it.helpers]);
            for cpus in others.chain([&plan.side]) {
                assert!(!cpus.is_empty() && cpus.is_subset(&allowed), "{plan:?}");
                assert!(cpus.len() == 1 || cpus.is_disjoint(&isolated), "{plan:?}");
                assert!(homes == allowed || cpus.is_disjoint(&homes), "{plan:?}");
            }
            if plan.is_pinned && (isolated.is_empty() || isolated == allowed) {
                let cores = Cpus::from_iter(allowed.iter().map(|cpu| cpu / 2)).len();
                assert_eq!(plan.on_shared_cores.is_empty(), count <= cores, "{plan:?}");
            }
        }
    }
}

#[cfg(not(simulation))]
#[test]
fn the_topology_is_read_from_sysfs_and_is_flat_without_it() {
    let (root, allowed) = (tempfile::tempdir().unwrap(), Cpus::from([5]));
    let flat = Cpu { id: 5, core: 5, numa_node: 0, is_isolated: false };
    assert_eq!(Topology::read(root.path(), &allowed).0, [flat]);
    for (dir, name, text) in [
        ("cpu", "isolated", "4-5\n"),
        ("cpu/cpu5/topology", "thread_siblings_list", "2,5\n"),
        ("node/node0", "cpulist", "0,3\n"),
        ("node/node1", "cpulist", "1-2,4-5\n"),
    ] {
        let dir = root.path().join("sys/devices/system").join(dir);
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join(name), text).unwrap();
    }
    let described = Cpu { id: 5, core: 2, numa_node: 1, is_isolated: true };
    assert_eq!(Topology::read(root.path(), &allowed).0, [described]);
}
