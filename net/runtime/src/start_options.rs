//! How a node's shards use the host: I/O backend and CPU pinning.

use std::fmt;

/// The executor that this build runs shards on.
pub const EXECUTOR: &str = if IS_GLOMMIO { "glommio" } else { "built-in" };

/// Whether this is the build with the feature `glommio`.
pub const IS_GLOMMIO: bool = cfg!(all(feature = "glommio", not(simulation)));

/// How shards wait for sockets and perform file operations. The guarantees are the same.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum IoBackend {
    /// io_uring where the host allows it, else epoll with one warning. Test runs replace this
    /// value through the environment variable `MILLRACE_TEST_IO_BACKEND`.
    #[default]
    Auto,
    /// io_uring; the start fails without it.
    IoUring,
    /// epoll for sockets and blocking threads for files; makes no io_uring system call.
    Epoll,
}

impl IoBackend {
    /// The inverse of `Display`.
    pub fn from_name(name: &str) -> Option<IoBackend> {
        let all = [IoBackend::Auto, IoBackend::IoUring, IoBackend::Epoll];
        all.into_iter().find(|backend| backend.to_string() == name)
    }
}

impl fmt::Display for IoBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            IoBackend::Auto => "auto",
            IoBackend::IoUring => "io_uring",
            IoBackend::Epoll => "epoll",
        })
    }
}

/// Why this process cannot use io_uring; each message ends with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum IoUringUnavailable {
    /// `kernel.io_uring_disabled` is set.
    #[error(
        "io_uring is switched off on this host (kernel.io_uring_disabled = {setting}); \
         run `sysctl -w kernel.io_uring_disabled=0` as root"
    )]
    Disabled { setting: u8 },
    /// A seccomp profile (Docker's and containerd's default) or another security module denies it.
    #[error(
        "io_uring is refused by a security profile ({source}); allow io_uring_setup, \
         io_uring_enter and io_uring_register, in a container with \
         `--security-opt seccomp=deploy/seccomp-io-uring.json`"
    )]
    Denied { source: std::io::Error },
    /// The kernel has no io_uring, or one that is too old.
    #[error("this kernel has no usable io_uring ({source}); run Linux 5.15 or newer")]
    Missing { source: std::io::Error },
    /// RLIMIT_MEMLOCK, which all processes of a user share.
    #[error(
        "io_uring needs more locked memory than the limit of {limit} bytes leaves; set \
         `LimitMEMLOCK=infinity` in the systemd unit or run `ulimit -l unlimited`"
    )]
    Memlock { limit: u64 },
}

/// Whether each shard is bound to a CPU of its own.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Pinning {
    #[default]
    Never,
    /// Only with as many shards as allowed CPUs. With fewer, every node on a host would choose the
    /// same CPUs and leave the others idle.
    IfCpusFilled,
    /// To the first allowed CPUs, unless there are fewer CPUs than shards.
    Always,
}

impl Pinning {
    /// The CPU of each of `shards` shards, out of `allowed`; empty if they are not pinned.
    pub fn cpus(self, shards: usize, allowed: &[usize]) -> Vec<usize> {
        let pins = match self {
            Pinning::Never => false,
            Pinning::IfCpusFilled => shards == allowed.len(),
            Pinning::Always => shards <= allowed.len(),
        };
        if pins { allowed[..shards].to_vec() } else { Vec::new() }
    }

    /// The CPUs of `allowed` that pinned shards leave; empty if the shards are not pinned.
    pub fn spare_cpus(self, shards: usize, allowed: &[usize]) -> Vec<usize> {
        if self.cpus(shards, allowed).is_empty() { Vec::new() } else { allowed[shards..].to_vec() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pinned_shards_leave_spare_cpus() {
        assert_eq!(Pinning::Always.spare_cpus(2, &[1, 3, 5, 7]), [5, 7]);
        assert!(Pinning::Always.spare_cpus(3, &[1, 3]).is_empty());
        assert!(Pinning::IfCpusFilled.spare_cpus(1, &[1, 3]).is_empty());
    }

    #[test]
    fn shards_are_pinned_by_default_only_when_they_fill_the_cpu_set() {
        let allowed = [2, 3, 6];
        assert_eq!(Pinning::IfCpusFilled.cpus(3, &allowed), allowed);
        assert_eq!(Pinning::IfCpusFilled.cpus(2, &allowed), []);
        assert_eq!(Pinning::IfCpusFilled.cpus(4, &allowed), []);
        assert_eq!(Pinning::Always.cpus(2, &allowed), [2, 3]);
        assert_eq!(Pinning::Always.cpus(4, &allowed), []);
        assert_eq!(Pinning::Never.cpus(3, &allowed), []);
    }
}
