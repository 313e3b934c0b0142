//! The Linux implementation on glommio, enabled by the feature `glommio`.
//!
//! It is not the default for two reasons, both measured on an oversubscribed two-core machine.
//! First, glommio 0.9 (and glommio-ng 0.12) lose wake-ups (see `heartbeat`). Second, a request on
//! an idle connection costs 5.4 `io_uring_enter` calls and a `membarrier` in addition to its `recv`
//! and `sendmsg`, where the built-in executor needs one; a round trip between parked shards takes
//! 88 µs instead of 32, and between spinning ones 56 µs instead of 2.
//!
//! Files, limits and mailboxes come from `src/linux`. File operations use a separate io_uring ring,
//! in addition to glommio's three.

#[path = "../linux/affinity.rs"]
pub mod affinity;
#[path = "../linux/blocking.rs"]
pub mod blocking;
#[path = "../linux/commit_thread.rs"]
mod commit_thread;
#[path = "../linux/completion.rs"]
mod completion;
#[path = "../linux/cpu_latency.rs"]
mod cpu_latency;
#[path = "../linux/descriptors.rs"]
mod descriptors;
#[path = "../linux/direct_file.rs"]
pub mod direct_file;
#[path = "../linux/drives.rs"]
pub mod drives;
#[path = "../linux/file.rs"]
pub mod file;
#[path = "../linux/file_io.rs"]
mod file_io;
#[path = "../linux/file_system.rs"]
pub mod file_system;
#[path = "../linux/gather.rs"]
pub mod gather;
#[path = "../linux/io_threads.rs"]
mod io_threads;
#[path = "../linux/io_uring_probe.rs"]
mod io_uring_probe;
#[path = "../linux/launch.rs"]
mod launch;
#[path = "../linux/limits.rs"]
pub mod limits;
#[path = "../linux/mailbox.rs"]
pub mod mailbox;
#[path = "../linux/mapped_prefix.rs"]
mod mapped_prefix;
#[path = "../linux/names.rs"]
pub mod names;
#[path = "../linux/page_cache.rs"]
mod page_cache;
#[path = "../linux/port_claim.rs"]
pub mod port_claim;
#[path = "../linux/probe.rs"]
pub mod probe;
#[path = "../linux/queue.rs"]
mod queue;
#[path = "../linux/random.rs"]
pub mod random;
#[path = "../linux/realtime.rs"]
#[allow(dead_code, reason = "glommio's shards stay in the ordinary class")]
mod realtime;
#[path = "../linux/ring.rs"]
mod ring;
#[path = "../linux/run_queue_clock.rs"]
mod run_queue_clock;
#[path = "../linux/seccomp.rs"]
pub mod seccomp;
#[path = "../linux/signal.rs"]
pub mod signal;
#[path = "../linux/socket.rs"]
pub mod socket;
#[path = "../linux/syscalls.rs"]
mod syscalls;
#[path = "../linux/unix_listener.rs"]
pub mod unix_listener;
#[path = "../linux/watchdog.rs"]
pub mod watchdog;

pub mod net;
pub mod start;
pub mod task;
pub mod time;

mod heartbeat;
mod readiness;
mod shard;
