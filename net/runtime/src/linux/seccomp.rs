//! Finds the system calls for which a seccomp filter ends the process instead of returning an error,
//! as systemd's `SystemCallFilter` does by default. Only a child process can find that out.

use std::sync::OnceLock;

use crate::seccomp::OptionalCall;

impl OptionalCall {
    /// Its number on this architecture.
    pub const fn number(self) -> libc::c_long {
        match self {
            // The same on every architecture.
            OptionalCall::Cachestat => 451,
            OptionalCall::Fadvise => FADVISE,
            OptionalCall::Mincore => libc::SYS_mincore,
            OptionalCall::Preadv2 => libc::SYS_preadv2,
            OptionalCall::Pwritev2 => libc::SYS_pwritev2,
            OptionalCall::SetAffinity => libc::SYS_sched_setaffinity,
            OptionalCall::SetPriority => libc::SYS_setpriority,
            OptionalCall::SetScheduler => libc::SYS_sched_setscheduler,
            OptionalCall::Syncfs => libc::SYS_syncfs,
        }
    }
}

/// The calls that end this process. They are tried once.
pub(crate) fn probe() -> &'static [OptionalCall] {
    static FATAL: OnceLock<Vec<OptionalCall>> = OnceLock::new();
    FATAL.get_or_init(fatal_calls)
}

#[cfg(target_arch = "aarch64")]
const FADVISE: libc::c_long = 223;
#[cfg(not(target_arch = "aarch64"))]
const FADVISE: libc::c_long = libc::SYS_fadvise64;

fn fatal_calls() -> Vec<OptionalCall> {
    if !kills_for(&OptionalCall::ALL.map(OptionalCall::number)) {
        return Vec::new();
    }
    OptionalCall::ALL.into_iter().filter(|call| kills_for(&[call.number()])).collect()
}

/// Whether this process has a filter.
pub(super) fn has_filter() -> bool {
    // SAFETY: plain system call without pointers.
    unsafe { libc::prctl(libc::PR_GET_SECCOMP) == libc::SECCOMP_MODE_FILTER as i32 }
}

/// Whether a filter ends the process for any of these calls. Each must fail if its first argument is
/// -1 and the others are zero.
pub(super) fn kills_for(calls: &[libc::c_long]) -> bool {
    if !has_filter() {
        return false;
    }

    // SAFETY: the child makes only async-signal-safe calls. Those on the list fail on their invalid
    // arguments without touching memory. `status` is valid for writing.
    unsafe {
        let child = libc::fork();
        if child == 0 {
            libc::prctl(libc::PR_SET_DUMPABLE, 0 as libc::c_ulong);
            for call in calls {
                libc::syscall(*call, -1isize, 0usize, 0usize, 0usize, 0usize, 0usize);
            }
            libc::_exit(0);
        }

        let mut status = 0;
        child > 0
            && libc::waitpid(child, &mut status, 0) == child
            && libc::WIFSIGNALED(status)
            && libc::WTERMSIG(status) == libc::SIGSYS
    }
}
