//! The only interface between Millrace and the operating system.
//!
//! A shard (one thread, one executor, one core) may use only what this crate offers: the monotonic
//! and the wall clock, timers, local tasks in three priority classes, randomness, files, TCP, and the
//! mailbox between shards. No other crate calls the operating system.
//!
//! The API has two implementations, chosen at compile time:
//!
//! * by default **Linux**: the built-in executor on one io_uring ring per shard, or on epoll and
//!   I/O threads where the host has no io_uring (`src/linux`; with the feature `glommio`, on
//!   glommio);
//! * with `--cfg simulation` a **simulated world**: a seeded single-thread executor in virtual time
//!   with faulty disks and a faulty network, for any number of nodes with all their shards in one
//!   process (`src/sim`, public as `runtime::sim`).
//!
//! Free functions find the current shard through a thread-local. Everything is `!Send` unless
//! documented otherwise; only messages sent through [`shards::Mailbox`] cross threads.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "this crate is what the rest of the workspace uses instead"
)]

pub mod allocator;
pub mod buffer_pool;
pub mod collections;
pub mod cpus;
#[cfg(not(simulation))]
pub mod embedding;
pub mod fs;
pub mod helper_time;
pub mod load;
pub mod memory;
mod mutant;
pub mod net;
pub mod probe;
pub mod random;
pub mod recorder;
pub mod seccomp;
pub mod shards;
pub mod signal;
pub mod sync;
pub mod task;
pub mod time;
pub mod watchdog;

mod start_options;

#[cfg(simulation)]
pub mod sim;
#[cfg(simulation)]
use sim as world;

#[cfg(all(not(simulation), feature = "glommio"))]
#[path = "glommio/mod.rs"]
mod world;

#[cfg(all(not(simulation), not(feature = "glommio")))]
#[path = "linux/mod.rs"]
mod world;

pub use shards::block_on;

pub use mutant::Mutant;
