//! Finds out whether this process can use io_uring, and if not, why.

use std::io;

use io_uring::{IoUring, opcode};

use super::limits;
use crate::shards::IoUringUnavailable;

/// Creates a small ring and passes one operation through it.
pub(super) fn probe() -> Result<(), IoUringUnavailable> {
    if seccomp_kills() {
        let source = io::Error::other("its system calls end the process with SIGSYS");
        return Err(IoUringUnavailable::Denied { source });
    }
    let mut ring = IoUring::new(1).map_err(explain)?;
    // Linux 5.13 added resource tags together with the repeated polls that the executor needs.
    if !ring.params().is_feature_resource_tagging() {
        let source = io::Error::other("it lacks multishot polls");
        return Err(IoUringUnavailable::Missing { source });
    }
    // SAFETY: a no-op points to no memory.
    unsafe { ring.submission().push(&opcode::Nop::new().build()) }.expect("the ring is empty");
    ring.submit().map(drop).map_err(explain)
}

/// The reason for an error from setting up a ring.
pub(super) fn explain(source: io::Error) -> IoUringUnavailable {
    match source.raw_os_error() {
        Some(libc::ENOMEM) => IoUringUnavailable::Memlock { limit: limits::memlock_bytes() },
        Some(libc::EPERM | libc::EACCES) => match disabled_setting() {
            0 => IoUringUnavailable::Denied { source },
            setting => IoUringUnavailable::Disabled { setting },
        },
        // Podman's and some other profiles return ENOSYS for calls that they do not allow.
        Some(libc::ENOSYS) if has_seccomp_filter() => IoUringUnavailable::Denied { source },
        _ => IoUringUnavailable::Missing { source },
    }
}

fn disabled_setting() -> u8 {
    let text = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled");
    text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}

fn has_seccomp_filter() -> bool {
    // SAFETY: plain system call without pointers.
    unsafe { libc::prctl(libc::PR_GET_SECCOMP) == libc::SECCOMP_MODE_FILTER as i32 }
}

/// Whether a filter kills instead of returning an error, as systemd's `SystemCallFilter` does by
/// default. Only a child process can find that out.
fn seccomp_kills() -> bool {
    if !has_seccomp_filter() {
        return false;
    }
    // SAFETY: the child makes only async-signal-safe calls. Both io_uring calls fail on their
    // invalid arguments without touching memory. `status` is valid for writing.
    unsafe {
        let child = libc::fork();
        if child == 0 {
            libc::prctl(libc::PR_SET_DUMPABLE, 0 as libc::c_ulong);
            libc::syscall(libc::SYS_io_uring_setup, 0usize, 0usize);
            libc::syscall(
                libc::SYS_io_uring_enter,
                -1isize,
                0usize,
                0usize,
                0usize,
                0usize,
                0usize,
            );
            libc::_exit(0);
        }
        let mut status = 0;
        child > 0
            && libc::waitpid(child, &mut status, 0) == child
            && libc::WIFSIGNALED(status)
            && libc::WTERMSIG(status) == libc::SIGSYS
    }
}
