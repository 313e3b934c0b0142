//! The Linux implementation, on the built-in executor.
//!
//! With io_uring, one ring per shard carries socket readiness, files, timers and wake-ups from
//! other threads: a loop iteration costs one system call, or none while there is work.
//! Without it, epoll does the waiting (`reactor.rs`) and threads do the file operations
//! (`file_io.rs`). `src/glommio` shares everything but the executor.

pub mod affinity;
pub mod direct_file;
pub mod drives;
pub mod file;
pub mod file_system;
pub mod mailbox;
pub mod names;
pub mod net;
pub mod port_claim;
pub mod probe;
pub mod random;
pub mod signal;
pub mod socket;
pub mod start;
pub mod task;
pub mod time;
pub mod unix_listener;
pub mod watchdog;

pub mod blocking;
mod commit_thread;
mod completion;
mod cpu_latency;
mod descriptors;
mod epoll;
mod executor;
mod file_io;
pub mod gather;
mod io_threads;
mod io_uring_probe;
mod launch;
pub mod limits;
mod mapped_prefix;
mod page_cache;
mod queue;
mod reactor;
mod readiness;
mod realtime;
mod ring;
mod run_queue_clock;
mod run_queues;
pub mod seccomp;
mod shard;
mod shared_streams;
mod stall_detector;
mod syscalls;
mod thread_usage;
mod timers;
mod watch;
