//! Applies a [`crate::cpus::CpuPlan`] to threads.

use std::cell::RefCell;
use std::io;

use crate::cpus::{Cpus, ShardCpus, format_list};
use crate::seccomp::OptionalCall;

/// The thread id that stands for the caller.
const THIS_THREAD: libc::pid_t = 0;

thread_local! {
    /// The CPUs of this shard and of the threads that it starts. Empty on other threads.
    pub(super) static SHARD_CPUS: RefCell<ShardCpus> = RefCell::default();
}

/// The kernel's form of some of the [`allowed_cpus`].
pub(super) fn cpu_set(cpus: &Cpus) -> libc::cpu_set_t {
    // SAFETY: an all-zero cpu_set_t is valid, and the CPUs were found in one.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        cpus.iter().for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
        set
    }
}

/// Binds this thread to `cpus`.
pub(super) fn confine_thread(cpus: &Cpus) {
    if is_change(cpus) {
        set_affinity(THIS_THREAD, cpus);
    }
}

/// Binds all threads of the process to `cpus`; without /proc, only this thread.
pub fn confine_process(cpus: &Cpus) {
    if is_change(cpus) {
        let threads = std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
        let threads = threads.filter_map(|it| it.file_name().to_str()?.parse().ok());
        threads.chain([THIS_THREAD]).for_each(|thread| set_affinity(thread, cpus));
    }
}

/// A thread whose affinity was never set gains the CPUs that are later added to its cpuset.
fn is_change(cpus: &Cpus) -> bool {
    !cpus.is_empty() && *cpus != allowed_cpus()
}

fn set_affinity(thread: libc::pid_t, cpus: &Cpus) {
    if !OptionalCall::SetAffinity.is_allowed() {
        tracing::warn!("a seccomp filter forbids pinning a thread; it runs unpinned");
        return;
    }

    let set = cpu_set(cpus);
    // SAFETY: `set` is valid for reading its size.
    if unsafe { libc::sched_setaffinity(thread, size_of_val(&set), &set) } != 0 {
        let (error, cpus) = (io::Error::last_os_error(), format_list(cpus));
        if error.raw_os_error() != Some(libc::ESRCH) {
            tracing::warn!(%error, "failed to pin a thread to CPUs {cpus}; it runs unpinned");
        }
    }
}

/// The CPUs that this thread may run on; empty if the kernel does not report them.
pub fn allowed_cpus() -> Cpus {
    let mut set = cpu_set(&Cpus::new());
    // SAFETY: `set` is valid for writing its size. A failure leaves it empty.
    unsafe { libc::sched_getaffinity(THIS_THREAD, size_of_val(&set), &mut set) };
    // SAFETY: every index is below CPU_SETSIZE.
    (0..libc::CPU_SETSIZE as usize).filter(|&cpu| unsafe { libc::CPU_ISSET(cpu, &set) }).collect()
}
