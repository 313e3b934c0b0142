//! Finds out whether this process can use io_uring, and if not, why.

use std::io;

use io_uring::{IoUring, opcode};

use super::limits;
use super::seccomp;
use crate::shards::IoUringUnavailable;

/// Creates a small ring and passes one operation through it.
pub(super) fn probe() -> Result<(), IoUringUnavailable> {
    if seccomp::kills_for(&[libc::SYS_io_uring_setup, libc::SYS_io_uring_enter]) {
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
        Some(libc::ENOSYS) if seccomp::has_filter() => IoUringUnavailable::Denied { source },
        _ => IoUringUnavailable::Missing { source },
    }
}

fn disabled_setting() -> u8 {
    let text = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled");
    text.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}
