//! Resource limits and CPU affinity of the process.

use std::cell::RefCell;
use std::io;

use crate::shards::StartError;

/// Raises the soft limits of descriptors and locked memory to the hard ones, and makes a write
/// beyond `RLIMIT_FSIZE` fail with `EFBIG` instead of killing the process. An embedded node
/// accepts the limits of its program.
pub(super) fn prepare(descriptors_min: u64) -> Result<(), StartError> {
    if crate::embedding::is_embedded() {
        return Ok(());
    }
    // SAFETY: ignoring a signal installs no code.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
    raise(libc::RLIMIT_MEMLOCK);
    raise(libc::RLIMIT_NOFILE);
    match get_limit(libc::RLIMIT_NOFILE).rlim_cur {
        limit if limit < descriptors_min => {
            Err(StartError::NofileTooLow { limit, needed: descriptors_min })
        }
        _ => Ok(()),
    }
}

/// The limit of locked memory, against which some kernels count io_uring rings.
pub(super) fn memlock_bytes() -> u64 {
    get_limit(libc::RLIMIT_MEMLOCK).rlim_cur
}

fn raise(resource: libc::__rlimit_resource_t) {
    let mut limit = get_limit(resource);
    if limit.rlim_cur < limit.rlim_max {
        limit.rlim_cur = limit.rlim_max;
        // SAFETY: `limit` is a valid rlimit. Failure leaves the old limit.
        unsafe { libc::setrlimit(resource, &limit) };
    }
}

fn get_limit(resource: libc::__rlimit_resource_t) -> libc::rlimit {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is valid for writing; the resources asked for exist.
    unsafe { libc::getrlimit(resource, &mut limit) };
    limit
}

thread_local! {
    /// The CPUs for the threads that this shard starts. Without any, they inherit the shard's.
    pub(super) static HELPER_CPUS: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
}

/// The set of some of the [`allowed_cpus`].
pub(super) fn cpu_set(cpus: &[usize]) -> libc::cpu_set_t {
    // SAFETY: an all-zero cpu_set_t is valid, and the CPUs were found in one.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        cpus.iter().for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
        set
    }
}

/// Binds this thread to some CPUs.
pub(super) fn pin(cpus: &[usize]) -> io::Result<()> {
    let set = cpu_set(cpus);
    // SAFETY: `set` is valid for reading its size.
    if unsafe { libc::sched_setaffinity(0, size_of_val(&set), &set) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// The CPUs this process may run on.
pub(super) fn allowed_cpus() -> io::Result<Vec<usize>> {
    // SAFETY: an all-zero cpu_set_t is valid.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    // SAFETY: `set` is valid for writing its size.
    if unsafe { libc::sched_getaffinity(0, size_of_val(&set), &mut set) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let all = 0..libc::CPU_SETSIZE as usize;
    // SAFETY: every index is below CPU_SETSIZE.
    Ok(all.filter(|&cpu| unsafe { libc::CPU_ISSET(cpu, &set) }).collect())
}
