//! Shards and the mailbox between them.
//!
//! A shard is one thread with one executor. Shards share nothing; they exchange messages, whose
//! buffers are reference counted. A send never waits, so shards cannot deadlock on each other. The
//! queues have no limit of their own: they are bounded by the senders' memory budgets, because a
//! request in progress owns its memory.

use std::fmt;
use std::future::Future;
use std::time::Duration;

use crate::cpus::{CpuPlan, Topology};
pub use crate::start_options::{EXECUTOR, IS_GLOMMIO, IoBackend, IoUringUnavailable, Pinning};
use crate::world;

/// Number of a shard on its node, `0..count`.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u16);

impl ShardId {
    /// The shard as an index into a table with one row per shard.
    pub const fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The bound on the wake-up latency from an idle state; it applies to every CPU of the host.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CpuLatency {
    /// The host's default.
    OfHost,
    /// Zero, but only while shards make frequent synced writes, and only if the host allows it.
    WhileWriting,
    /// This bound, for as long as the shards run; startup fails if the host denies it.
    AtMost(Duration),
}

/// Whether shards run in the real-time scheduling class.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Realtime {
    Never,
    /// The lowest real-time priority, if the host allows it, while a shard uses little CPU.
    IfGranted,
    /// This priority, 1 to 99; startup fails if the host denies it.
    Priority(u8),
}

/// How a node's shards are started.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of shards, at least 1.
    pub count: usize,
    /// How shards perform I/O.
    pub io_backend: IoBackend,
    /// Whether each shard is bound to one of the CPUs that the process may use.
    pub pin: Pinning,
    /// The CPUs of all threads, if they were planned before the start.
    pub cpus: Option<CpuPlan>,
    /// How long an idle shard polls before it parks. Zero unless the cores are dedicated: at 50 us
    /// the round trip between two idle shards fell from 32 us to 2 us (measured).
    pub spin: Duration,
    /// The bound on the wake-up latency of the host's CPUs.
    pub cpu_latency: CpuLatency,
    /// Whether shards are in the system's real-time class (SCHED_FIFO) as long as they sleep often.
    /// glommio's shards always stay in the ordinary one.
    pub realtime: Realtime,
    /// How long a task runs before [`crate::task::yield_if_needed`] yields even though no events
    /// are pending.
    pub slice: Duration,
    /// Name of the threads, with the shard's number appended.
    pub name: String,
    /// Descriptors the node needs. The soft limit is raised to the hard one, and startup fails if
    /// the hard limit is below this.
    pub descriptors_min: u64,
}

impl Options {
    /// The CPUs of the node's threads if the calling thread starts the shards.
    pub fn cpu_plan(&self) -> CpuPlan {
        self.cpus.clone().unwrap_or_else(|| CpuPlan::new(&Topology::detect(), self))
    }
}

impl Default for Options {
    fn default() -> Self {
        Options {
            count: 1,
            io_backend: IoBackend::Auto,
            pin: Pinning::Never,
            cpus: None,
            spin: Duration::ZERO,
            cpu_latency: CpuLatency::OfHost,
            realtime: Realtime::Never,
            slice: Duration::from_micros(500),
            name: "shard".to_owned(),
            descriptors_min: 1024,
        }
    }
}

/// Why the shards could not be started; each message is one sentence with the remedy.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// `IoBackend::IoUring` on a host that does not allow it.
    #[error("{0}, or set millrace.io.backend=auto")]
    IoUring(#[from] IoUringUnavailable),
    /// glommio has no fallback.
    #[error("{0}, or use a build without `--features glommio`, which can run on epoll")]
    GlommioNeedsIoUring(IoUringUnavailable),
    /// An option that only the built-in executor has.
    #[error(
        "the glommio executor does not support {feature}; remove that setting or use a build \
         without `--features glommio`"
    )]
    NotOnGlommio { feature: &'static str },
    /// The environment names an unknown backend.
    #[error("{variable}={name} is not an I/O backend; use auto, io_uring or epoll")]
    BadBackend { variable: &'static str, name: String },
    /// RLIMIT_NOFILE.
    #[error(
        "the hard limit of open files is {limit} but {needed} are needed; set \
         `LimitNOFILE={needed}` or more in the systemd unit or run `ulimit -n {needed}`"
    )]
    NofileTooLow { limit: u64, needed: u64 },
    /// The host denies the bound in `Options::cpu_latency`.
    #[error(
        "the wake-up latency of the CPUs cannot be bounded ({source}); give this user write access \
         to /dev/cpu_dma_latency, or remove the setting"
    )]
    CpuLatency { source: std::io::Error },
    /// The host denies the priority in `Options::realtime`.
    #[error(
        "shards cannot run with real-time priority {priority} ({source}); set \
         `LimitRTPRIO={priority}` or more in the systemd unit or grant CAP_SYS_NICE, or leave the \
         priority out"
    )]
    Realtime { priority: u8, source: std::io::Error },
    /// A thread or an executor could not be created.
    #[error(
        "shard {shard} could not be started: {reason}; raise the limit of threads (TasksMax, \
         `ulimit -u`), free memory, or lower millrace.shards"
    )]
    Shard { shard: u16, reason: String },
    /// A count of zero, or more than 65 535.
    #[error("{count} shards cannot be started; choose a number from 1 to 65535")]
    BadCount { count: usize },
}

/// The argument of a shard's main function.
pub struct Context<M> {
    /// This shard.
    pub id: ShardId,
    /// Number of shards of the node.
    pub count: usize,
    /// This shard's end of the mailboxes.
    pub mailbox: Mailbox<M>,
}

/// One shard's end of the mailboxes: sends to every shard (also to itself), receives its own.
pub struct Mailbox<M>(pub(crate) world::mailbox::Mailbox<M>);

impl<M> Clone for Mailbox<M> {
    fn clone(&self) -> Self {
        Mailbox(self.0.clone())
    }
}

impl<M: Send + 'static> Mailbox<M> {
    /// Queues `m` for shard `to`; never waits. Messages from one shard to another arrive in order;
    /// there is no order between different senders. Messages to a shard whose main function has
    /// returned are dropped.
    ///
    /// # Panics
    /// If `to` is not a shard of this node.
    pub fn send(&self, to: ShardId, m: M) {
        self.0.send(to, m);
    }

    /// The next message to this shard, with its sender. One task per shard receives; dropping the
    /// future loses nothing.
    pub async fn recv(&self) -> (ShardId, M) {
        self.0.recv().await
    }

    /// The next message, if any is queued.
    pub fn try_recv(&self) -> Option<(ShardId, M)> {
        self.0.try_recv()
    }
}

/// Grows the process's table of descriptors to its limit. Call it before the first thread starts.
///
/// The kernel doubles that table on demand. With several threads, the call that opens a file or
/// accepts a connection then sleeps for a grace period of RCU, which holds a shard for 5 to 15 ms.
pub fn reserve_descriptors() {
    #[cfg(not(simulation))]
    world::limits::reserve_descriptors();
}

/// Runs `main` on every shard and blocks until all of them have returned.
///
/// All executors are up before the first `main` runs, so either all shards start or none. A panic
/// on a shard aborts the process, unless the node is embedded (`crate::embedding`).
pub fn run<M, F, Fut>(opts: Options, main: F) -> Result<(), StartError>
where
    M: Send + 'static,
    F: Fn(Context<M>) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = ()> + 'static,
{
    if opts.count == 0 || opts.count > usize::from(u16::MAX) {
        return Err(StartError::BadCount { count: opts.count });
    }
    world::start::run(opts, main)
}

/// Stops the node because continuing could violate durability: after a failed write or sync,
/// nothing more may be acknowledged. A simulated or embedded node stops without its process.
pub fn fail_stop(reason: &str) -> ! {
    tracing::error!("stopping the node: {reason}");
    world::start::fail_stop(reason)
}

/// Runs one future on a shard of its own on this thread: the entry for tests and tools.
///
/// # Panics
/// If the shard cannot be set up. Servers use [`run`], which returns an error instead.
pub fn block_on<T: 'static>(f: impl Future<Output = T> + 'static) -> T {
    world::start::block_on(f)
}
