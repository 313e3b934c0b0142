//! A node on restrictive hosts: without io_uring, with low limits, under signals.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use rustix::process::{Resource, Rlimit, Signal, getrlimit, kill_process, prlimit};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

use crate::node::Node;
use crate::node::address::free_port;
use crate::node::process::rejected;
use crate::node::records::{assert_once_each, create, read_all, write};

const MILLRACE: &str = env!("CARGO_BIN_EXE_millrace");
const TEST_BACKEND: &str = "MILLRACE_TEST_IO_BACKEND";
const IO_URING: &[i64] =
    &[libc::SYS_io_uring_setup, libc::SYS_io_uring_enter, libc::SYS_io_uring_register];
const EPERM: SeccompAction = SeccompAction::Errno(libc::EPERM as u32);

/// `millrace dev`, after a shell has run `setup`.
fn dev_after(setup: &str, data: &Path, settings: &[&str]) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{setup} && exec \"$@\""), "sh", MILLRACE]);
    command.args(["dev", "--port", "0", "--shards", "2", "--data"]).arg(data);
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    command
}

/// `millrace dev` that chooses its backend as it does for a user.
fn dev(data: &Path, settings: &[&str]) -> Command {
    dev_after(&format!("unset {TEST_BACKEND}"), data, settings)
}

/// Runs `start` on a thread with a seccomp filter, which the processes that it starts inherit.
fn denying<T: Send>(calls: &[i64], action: SeccompAction, start: impl FnOnce() -> T + Send) -> T {
    let rules = calls.iter().map(|call| (*call, Vec::new())).collect();
    let arch = std::env::consts::ARCH.try_into().expect("a known architecture");
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, action, arch).unwrap();
    let program = BpfProgram::try_from(filter).unwrap();
    let filtered = || {
        seccompiler::apply_filter(&program).unwrap();
        start()
    };
    std::thread::scope(|scope| scope.spawn(filtered).join().unwrap())
}

fn uses_io_uring(node: &Node) -> bool {
    let descriptors = std::fs::read_dir(format!("/proc/{}/fd", node.id())).unwrap().flatten();
    let mut targets = descriptors.filter_map(|entry| std::fs::read_link(entry.path()).ok());
    targets.any(|target| target.to_string_lossy().contains("io_uring"))
}

fn assert_serves(node: &Node, topic: &str) {
    write(node, topic, 0, 20, 100);
    assert_once_each(&read_all(node, topic), 20);
}

fn stdout(command: &mut Command) -> (bool, String) {
    let output = command.env_remove(TEST_BACKEND).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[cfg(not(feature = "glommio"))]
#[test]
fn without_io_uring_a_node_warns_once_and_keeps_acknowledged_records_through_a_crash() {
    let old_kernel = [IO_URING, &[libc::SYS_pwritev2, libc::SYS_preadv2]].concat();
    for (calls, action) in [
        (IO_URING, EPERM),
        (IO_URING, SeccompAction::KillProcess),
        (&[libc::SYS_io_uring_enter][..], EPERM),
        (&old_kernel[..], SeccompAction::Errno(libc::ENOSYS as u32)),
    ] {
        let data = tempfile::tempdir().unwrap();
        let start = || Node::run_listening(dev(data.path(), &[]));
        let (node, log) = denying(calls, action.clone(), start);
        write(&node, "t", 0, 500, 1000);
        log.wait_for("using epoll");
        let warnings = log.so_far();
        assert_eq!(warnings.matches("using epoll").count(), 1, "{warnings}");
        assert!(warnings.contains("seccomp=") && warnings.contains("millrace.io.backend=epoll"));
        node.kill();
        // The first restart reads the WAL, the second the segments that the clean stop wrote.
        for _ in 0..2 {
            let (node, _) = denying(calls, action.clone(), start);
            assert_once_each(&read_all(&node, "t"), 500);
            assert!(node.stop().success());
        }
    }
}

#[cfg(not(feature = "glommio"))]
#[test]
fn a_filter_that_kills_for_the_optional_calls_ends_no_node() {
    let optional = runtime::seccomp::OptionalCall::ALL.map(|call| call.number());
    let settings = ["millrace.tail.cache.bytes=1048576", "millrace.checkpoint.syncfs.partitions=1"];
    for calls in [optional.to_vec(), [&optional[..], IO_URING].concat()] {
        let data = tempfile::tempdir().unwrap();
        let start = || Node::run(dev(data.path(), &settings));
        let node = denying(&calls, SeccompAction::KillProcess, start);
        write(&node, "t", 0, 500, 10_000);
        assert!(node.stop().success());

        let node = denying(&calls, SeccompAction::KillProcess, start);
        assert_once_each(&read_all(&node, "t"), 500);
        assert!(node.stop().success());
    }
}

#[cfg(not(feature = "glommio"))]
#[test]
fn an_explicit_backend_is_used_or_the_start_fails() {
    let data = tempfile::tempdir().unwrap();
    let epoll = ["millrace.io.backend=epoll", "millrace.log.level=info"];
    let (node, log) = Node::run_listening(dev(data.path(), &epoll));
    log.wait_for("I/O backend: epoll");
    assert!(!uses_io_uring(&node) && !log.so_far().contains("using epoll"));
    node.kill();
    let required = dev(data.path(), &["millrace.io.backend=io_uring"]);
    let error = String::from_utf8(denying(IO_URING, EPERM, || rejected(required)).stderr).unwrap();
    assert!(error.contains("security profile") && error.contains("backend=auto"), "{error}");
}

// Compiled in every build, so that the gate lints it.
#[cfg_attr(feature = "glommio", test)]
#[cfg_attr(not(feature = "glommio"), expect(dead_code))]
fn the_glommio_build_names_the_default_build_when_it_cannot_use_io_uring() {
    let data = tempfile::tempdir().unwrap();
    let denied = denying(IO_URING, EPERM, || rejected(dev(data.path(), &[])));
    let epoll = rejected(dev(data.path(), &["millrace.io.backend=epoll"]));
    let memlock = rejected(dev_after("ulimit -l 64", data.path(), &[]));
    for output in [denied, epoll, memlock] {
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(error.contains("without `--features glommio`"), "{error}");
        assert_eq!(output.status.code(), Some(1));
    }
}

#[test]
fn nodes_under_test_run_on_the_backend_that_the_environment_names() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let (_, check) = stdout(Command::new(MILLRACE).arg("check"));
    let available = check.lines().any(|line| line.starts_with("ok") && line.contains(" io_uring "));
    let wants_epoll = std::env::var(TEST_BACKEND).is_ok_and(|name| name == "epoll");
    assert_eq!(uses_io_uring(&node), available && !wants_epoll);
}

#[test]
fn version_and_check_name_the_executor_and_what_a_missing_io_uring_means() {
    let is_glommio = cfg!(feature = "glommio");
    let executor = if is_glommio { "glommio" } else { "built-in" };
    let (_, version) = stdout(Command::new(MILLRACE).arg("--version"));
    // `commit_id!()` here would rebuild all these tests after every commit.
    let (release, commit) = version.trim_end().split_once(" commit ").unwrap();
    assert_eq!(release, format!("millrace {} (executor: {executor})", env!("CARGO_PKG_VERSION")));
    assert!(commit == "unknown" || u64::from_str_radix(commit, 16).is_ok(), "{version}");
    let data = tempfile::tempdir().unwrap();
    let check = || stdout(Command::new(MILLRACE).args(["check", "--data"]).arg(data.path()));
    let (passed, check) = denying(IO_URING, EPERM, check);
    assert!(check.contains(&format!(" {executor}: ")), "{check}");
    assert_eq!((passed, check.contains("falls back to epoll")), (!is_glommio, !is_glommio));
}

#[cfg(not(feature = "glommio"))]
#[test]
fn a_node_serves_with_little_locked_memory() {
    let data = tempfile::tempdir().unwrap();
    assert_serves(&Node::run(dev_after("ulimit -l 64", data.path(), &[])), "t");
}

#[test]
fn shards_are_pinned_by_default_only_when_they_fill_the_cpu_set() {
    let affinities = |shards: usize, settings: &[&str]| {
        let data = tempfile::tempdir().unwrap();
        let node = Node::start(data.path(), shards, settings);
        // glommio's spare threads inherit their shard's name.
        BTreeSet::from_iter(node.thread_status("shard-", "Cpus_allowed_list:"))
    };
    let pinned =
        |lists: BTreeSet<String>| lists.iter().filter(|l| l.parse::<u32>().is_ok()).count();
    let cpus = rustix::thread::sched_getaffinity(None).unwrap().count() as usize;
    assert_eq!(pinned(affinities(1, &[])), usize::from(cpus == 1));
    assert_eq!(pinned(affinities(1, &["millrace.shards.pin=true"])), 1);
    if cpus <= 16 {
        assert_eq!(pinned(affinities(cpus, &[])), cpus);
    }
}

#[test]
fn dev_leaves_cpu_latency_to_the_host_and_needs_no_other_program() {
    use protocol::messages::DescribeConfigsRequest;
    use protocol::messages::describe_configs_request::DescribeConfigsResource;

    use crate::node::requests::text;
    for nodes in ["1", "2"] {
        let (data, port) = (tempfile::tempdir().unwrap(), free_port());
        let mut command = Command::new(MILLRACE);
        command.args(["dev", "--shards", "1", "--nodes", nodes, "--port", &port.to_string()]);
        command.arg("--data").arg(data.path()).env("PATH", "/nonexistent");
        let node = Node::run(command);
        let broker = DescribeConfigsResource::default()
            .with_resource_type(4)
            .with_resource_name(text("1"))
            .with_configuration_keys(Some(vec![text("millrace.cpu.latency.us")]));
        let request = DescribeConfigsRequest::default().with_resources(vec![broker]);
        let mut connection = client::Connection::open(&format!("127.0.0.1:{port}")).unwrap();
        let response = connection.call(&request).unwrap();
        assert_eq!(response.results[0].configs[0].value, Some(text("-2")));
        assert!(node.stop().success());
    }
}

#[test]
fn sighup_stops_a_node_cleanly_unless_it_was_started_with_nohup() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::run(dev_after("trap '' HUP", data.path(), &[]));
    kill_process(node.pid(), Signal::HUP).unwrap();
    assert_serves(&node, "t");
    assert!(node.stop().success());
    // The test itself may run under nohup.
    let mut command = Command::new("env");
    command.args(["--default-signal=HUP", MILLRACE, "dev", "--port", "0", "--shards", "1"]);
    command.arg("--data").arg(data.path());
    let node = Node::run(command);
    kill_process(node.pid(), Signal::HUP).unwrap();
    assert!(node.wait().success());
}

#[test]
fn a_node_serves_after_being_suspended_and_resumed() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    for round in 0..10 {
        node.pause();
        node.resume();
        write(&node, "t", round * 10, round * 10 + 10, 100);
    }
    assert_once_each(&read_all(&node, "t"), 100);
}

#[test]
fn a_node_waits_out_a_shortage_of_descriptors() {
    let data = tempfile::tempdir().unwrap();
    let (node, log) =
        Node::start_listening(data.path(), 1, &["millrace.checkpoint.interval.ms=100"]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    let limit = getrlimit(Resource::Nofile);
    let none = Rlimit { current: Some(0), ..limit };
    let before = prlimit(Some(node.pid()), Resource::Nofile, none).unwrap();
    // This record needs a segment file, and then a checkpoint file.
    let batch = crate::node::requests::batch(100, None);
    crate::node::requests::produce(&mut connection, "t", 0..1, &batch);
    let _waiting = std::net::TcpStream::connect(&node.address).unwrap();
    log.wait_for("waiting for a free descriptor");
    log.wait_for("cannot accept a connection");
    prlimit(Some(node.pid()), Resource::Nofile, before).unwrap();
    assert_serves(&node, "after");
    assert_eq!(node.client().describe_topic("t").unwrap().partitions[0].end_offset, 1);
    assert!(node.stop().success());
}
