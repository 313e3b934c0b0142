//! Synchronisation primitives for the tasks of one shard. They use only `std::task::Waker`, so the
//! same code runs in production and in the simulation. None is `Send`, none blocks, and all serve
//! waiters in FIFO order.

mod notify;
pub mod oneshot;
mod semaphore;
mod waiters;

pub use notify::{Notified, Notify};
pub use semaphore::{Permit, Semaphore};
