//! An embedded cluster changes nothing in its process, and leaves nothing behind.
//!
//! Other tests would disturb the counts, so this one reruns the test binary with only itself.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use client::Connection;
use millrace::embedded::Cluster;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::records::{TIMEOUT, assert_holds, client, create, data_dir, write};
use crate::share_groups::consumer::{Consumer, configure, heartbeat};

const IS_CHILD: &str = "MILLRACE_TEST_EMBEDDED_HOST";

static PANICS: AtomicUsize = AtomicUsize::new(0);

fn names_in(dir: impl AsRef<std::path::Path>) -> BTreeSet<String> {
    let entries = fs::read_dir(dir).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

fn field<'a>(status: &'a str, name: &str) -> &'a str {
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().trim()
}

/// The settings of the process and of this thread.
fn settings() -> String {
    let status = fs::read_to_string("/proc/thread-self/status").unwrap();
    let names = ["SigBlk", "SigIgn", "SigCgt", "Umask", "Cpus_allowed", "THP_enabled"];
    let fields = names.map(|name| (name, field(&status, name)));
    let limits = fs::read_to_string("/proc/self/limits").unwrap();
    let stat = fs::read_to_string("/proc/thread-self/stat").unwrap();
    let after_name: Vec<&str> = stat.rsplit_once(')').unwrap().1.split_whitespace().collect();
    // The nice value, the real-time priority and the policy, as proc_pid_stat(5) numbers them.
    let scheduling = [19, 40, 41].map(|number| after_name[number - 3]);
    let (variables, dir) = (Vec::from_iter(std::env::vars_os()), std::env::current_dir());
    let has_logger = tracing::dispatcher::has_been_set();
    format!("{fields:?} {limits} {scheduling:?} {variables:?} {dir:?} {has_logger}")
}

/// The bytes in use on the heap, and the resident bytes, which include slabs.
fn memory() -> (usize, usize) {
    let heap = runtime::memory::trim_and_measure_heap();
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let resident_kib: usize = field(&status, "RssAnon").trim_end_matches(" kB").parse().unwrap();
    (heap, resident_kib << 10)
}

/// Ends nodes in each way: by a shutdown, by a failure, and by a drop with clients connected.
fn use_a_cluster(while_running: impl Fn()) {
    let builder = Cluster::builder().nodes(3).config("millrace.shards", "2");
    let mut cluster = builder.config("num.partitions", "4").start().unwrap();
    create(&cluster);
    write(&cluster, 0..3_000);
    assert_holds(&cluster, 0..3_000);
    let dir = data_dir(&cluster, 3);
    cluster.stop_node(2).unwrap();
    cluster.start_node(2).unwrap();
    while_running();
    fs::remove_file(dir.join("meta.properties")).unwrap();
    testkit::poll(TIMEOUT, || cluster.check().err()).expect("node 3 fails");
    let _connected = client(&cluster);
    drop(cluster);
}

/// Drops a cluster whose share group has acquired records.
fn use_a_share_group() {
    let cluster = Cluster::start().unwrap();
    create(&cluster);
    write(&cluster, 0..10);
    let connect = || Connection::open(cluster.bootstrap_servers()).unwrap();
    configure(&mut connect(), "share.auto.offset.reset", "earliest");
    heartbeat(&mut [connect()], 0);
    assert_eq!(Consumer::new(connect(), "a").acquire(), [(0, 9, 1)]);
}

fn run_alone() {
    // A node of its own process would raise this.
    let limit = Rlimit { current: Some(1_000), ..getrlimit(Resource::Nofile) };
    setrlimit(Resource::Nofile, limit).unwrap();
    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        default_hook(info);
    }));
    let (threads, descriptors) = (names_in("/proc/self/task"), names_in("/proc/self/fd"));
    // The C library installs a handler with the first thread.
    std::thread::spawn(|| ()).join().unwrap();
    let before = settings();
    let while_running = || {
        assert_eq!(settings(), before);
        let own = fs::read_to_string("/proc/thread-self/status").unwrap();
        let mut checked = 0;
        for id in names_in("/proc/self/task").difference(&threads) {
            let Ok(status) = fs::read_to_string(format!("/proc/self/task/{id}/status")) else {
                continue;
            };
            if field(&status, "Name").contains("-shard-") {
                let blocked = u64::from_str_radix(field(&status, "SigBlk"), 16).unwrap();
                for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGPIPE, libc::SIGCHLD] {
                    assert_ne!(blocked & (1 << (signal - 1)), 0, "signal {signal}");
                }
                assert_eq!(field(&status, "Cpus_allowed"), field(&own, "Cpus_allowed"));
                checked += 1;
            }
        }
        assert!(checked >= 6, "{checked} shards");
    };
    let mut used = Vec::new();
    for _ in 0..3 {
        use_a_cluster(while_running);
        use_a_share_group();
        assert_eq!(names_in("/proc/self/fd"), descriptors);
        assert_eq!(names_in(std::env::temp_dir()), BTreeSet::new());
        // The kernel lists a thread for a moment after it was joined.
        let has_ended = || (names_in("/proc/self/task") == threads).then_some(());
        testkit::poll(TIMEOUT, has_ended).expect("all threads end");
        used.push(memory());
    }
    // The first round initializes the tables that all nodes share.
    assert!(used[2].0 < used[0].0 + (16 << 10), "the heap grows: {used:?}");
    assert!(used[2].1 < used[0].1 + (2 << 20), "resident memory grows: {used:?}");
    assert_eq!(settings(), before);
    assert_eq!(PANICS.load(Ordering::Relaxed), 0);
    assert!(std::panic::catch_unwind(|| panic!("expected")).is_err());
    assert_eq!(PANICS.load(Ordering::Relaxed), 1, "the hook is still the program's");
    println!("heap and resident bytes: {used:?}");
}

#[test]
fn a_cluster_leaves_its_process_as_it_found_it() {
    if std::env::var_os(IS_CHILD).is_some() {
        return run_alone();
    }
    let home = tempfile::tempdir().unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", &testkit::test_name(), "--nocapture"]);
    // Free blocks in glibc's thread caches and further arenas would count as leaks.
    child.env("GLIBC_TUNABLES", "glibc.malloc.arena_max=1:glibc.malloc.tcache_count=0");
    let output = child.env(IS_CHILD, "1").env("TMPDIR", home.path()).output().unwrap();
    let (out, err) = (String::from_utf8_lossy(&output.stdout), output.stderr);
    assert!(output.status.success(), "{out}{}", String::from_utf8_lossy(&err));
    assert!(out.contains("heap and resident bytes"), "{out}");
}
