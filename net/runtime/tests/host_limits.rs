//! A host restriction is either worked around, or reported in one sentence with the remedy.
//!
//! Each case reruns this test binary as a child that first applies the restriction to itself.
#![allow(clippy::disallowed_methods, reason = "the test restricts a child process")]

use std::process::Command;

use runtime::fs::{DirectFile, File, OpenOptions, WriteBackend};
use runtime::shards::{self, Context, IoBackend, Options};

const CASE: &str = "RUNTIME_TEST_REFUSED_CASE";

/// The child: applies a restriction and prints the result of the startup.
fn child(case: String) {
    let mut opts = Options { descriptors_min: 1000, count: 2, ..Options::default() };
    match case.as_str() {
        "nofile" => limit(libc::RLIMIT_NOFILE, 64),
        "memlock" | "no memlock" => {
            drop_privileges();
            limit(libc::RLIMIT_MEMLOCK, if case == "memlock" { 64 * 1024 } else { 0 });
        }
        "seccomp" => {
            opts.io_backend = IoBackend::IoUring;
            deny_io_uring(libc::EPERM as u32);
        }
        "no threads" => {
            drop_privileges();
            limit(libc::RLIMIT_NPROC, 0);
        }
        "no more threads" => drop_privileges(),
        _ => {}
    }
    let main = move |_: Context<()>| {
        if case == "no more threads" {
            limit(libc::RLIMIT_NPROC, 0);
        }
        use_files()
    };
    match shards::run(opts, main) {
        Ok(()) => println!("RESULT: started"),
        Err(e) => println!("RESULT: {e}"),
    }
}

/// Uses each kind of thread that a shard has for files, and the kernel's workers for the ring.
async fn use_files() {
    let dir = tempfile::tempdir().unwrap();
    let file = File::open(dir.path().join("log"), &OpenOptions::READ_WRITE_CREATE).await.unwrap();
    let write = |pos| file.write_all_at(pos, vec![7; 1 << 20].into());
    let (first, second) = futures_lite::future::zip(write(0), write(1 << 20)).await;
    first.and(second).unwrap();
    file.sync_data().await.unwrap();
    assert!(file.read_at(0, 4 << 20).await.unwrap() == vec![7; 2 << 20]);
    let wal = DirectFile::open(dir.path().join("wal"), 4096, WriteBackend::CommitThread).await;
    let block = runtime::fs::AlignedBuf::zeroed(4096).freeze();
    wal.unwrap().write_durable(0, vec![block]).await.unwrap();
}

/// Limits of threads and locked memory do not apply to root.
fn drop_privileges() {
    const NOBODY: libc::uid_t = 65534;
    // SAFETY: plain system calls, in a child that does nothing else.
    assert!(unsafe { libc::geteuid() != 0 || libc::setuid(NOBODY) == 0 });
}

fn outcome(case: &str) -> String {
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "host_limits::shards_start_on_an_unrestricted_host", "--nocapture"])
        .env(CASE, case)
        .output()
        .unwrap();
    let out = String::from_utf8(child.stdout).unwrap();
    let line =
        out.lines().find_map(|l| l.split_once("RESULT: ").map(|(_, outcome)| outcome.to_owned()));
    line.unwrap_or_else(|| panic!("no result: {out}{}", String::from_utf8_lossy(&child.stderr)))
}

/// Also the entry point of every child.
#[test]
fn shards_start_on_an_unrestricted_host() {
    if let Ok(case) = std::env::var(CASE) {
        return child(case);
    }
    assert_eq!(outcome("nothing"), "started");
}

#[test]
fn a_low_descriptor_limit_is_reported_with_the_remedy() {
    let outcome = outcome("nofile");
    assert!(
        outcome.contains("open files is 64 but 1000") && outcome.contains("ulimit -n"),
        "{outcome}"
    );
}

#[cfg(not(feature = "glommio"))]
#[test]
fn shards_start_with_little_or_no_locked_memory() {
    assert_eq!(outcome("memlock"), "started");
    assert_eq!(outcome("no memlock"), "started");
}

#[test]
fn a_seccomp_profile_that_denies_required_io_uring_is_reported_with_the_remedy() {
    let outcome = outcome("seccomp");
    assert!(
        outcome.contains("security profile") && outcome.contains("--security-opt"),
        "{outcome}"
    );
}

#[test]
fn a_thread_limit_fails_the_startup_with_the_remedy_but_never_running_shards() {
    let error = outcome("no threads");
    assert!(error.contains("TasksMax"), "{error}");
    assert_eq!(outcome("no more threads"), "started");
}

/// The whole workspace runs on epoll only in the full CI tier.
#[cfg(not(feature = "glommio"))]
#[test]
fn files_sockets_and_tasks_pass_their_tests_on_epoll() {
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["files::", "detach::", "shards::", "sockets::", "tasks::"])
        .env("MILLRACE_TEST_IO_BACKEND", "epoll")
        .output()
        .unwrap();
    let out = String::from_utf8_lossy(&child.stdout);
    assert!(child.status.success() && out.contains("sockets::"), "{out}");
}

fn limit(resource: libc::__rlimit_resource_t, to: u64) {
    let limit = libc::rlimit { rlim_cur: to, rlim_max: to };
    // SAFETY: a valid limit, in a child that does nothing else.
    assert_eq!(unsafe { libc::setrlimit(resource, &limit) }, 0);
}

/// Makes `io_uring_setup` fail with `errno`, as container runtimes do.
fn deny_io_uring(errno: u32) {
    let stmt = |code: u32, k: u32| libc::sock_filter { code: code as u16, jt: 0, jf: 0, k };
    let mut program = [
        stmt(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0),
        libc::sock_filter {
            code: (libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K) as u16,
            jt: 0,
            jf: 1,
            k: libc::SYS_io_uring_setup as u32,
        },
        stmt(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ERRNO | errno),
        stmt(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_ALLOW),
    ];
    let filter = libc::sock_fprog { len: program.len() as u16, filter: program.as_mut_ptr() };
    // SAFETY: the program lives through the call; afterwards the kernel has its copy. The filter is
    // put on every thread (TSYNC), for the test harness made this one.
    unsafe {
        assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
        let set = libc::syscall(
            libc::SYS_seccomp,
            libc::SECCOMP_SET_MODE_FILTER,
            libc::SECCOMP_FILTER_FLAG_TSYNC,
            &filter,
        );
        assert_eq!(set, 0);
    }
}
