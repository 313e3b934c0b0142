//! Resource limits of the process.

use crate::shards::StartError;

/// Their table takes 1 MiB of the kernel's memory.
const RESERVED_DESCRIPTORS_MAX: u64 = 1 << 17;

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

pub fn reserve_descriptors() {
    raise(libc::RLIMIT_NOFILE);
    let count = get_limit(libc::RLIMIT_NOFILE).rlim_cur.min(RESERVED_DESCRIPTORS_MAX);

    // The table grows to hold the highest descriptor, and never shrinks.
    // SAFETY: the calls take plain integers, and close only the descriptor that they have made.
    unsafe {
        let last = libc::fcntl(libc::STDERR_FILENO, libc::F_DUPFD_CLOEXEC, count as i32 - 1);
        if last >= 0 {
            libc::close(last);
        }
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
