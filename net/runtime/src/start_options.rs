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

/// Whether each shard is bound to a CPU of its own. Shards that need isolated CPUs are always
/// bound, because the kernel would not spread them.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum Pinning {
    #[default]
    Never,
    /// Only with as many shards as allowed CPUs. With fewer, every node on a host would choose the
    /// same CPUs and leave the others idle.
    IfCpusFilled,
    /// Unless there are fewer CPUs than shards.
    Always,
}
