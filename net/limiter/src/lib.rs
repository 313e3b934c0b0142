//! Limits on the rates of work and of log messages, and on what clients hold of a shared pool.
//!
//! No clock and no I/O, so that shards, side threads and pure state machines can share the code.
//! A caller passes the time as the duration since any fixed origin.
#![forbid(unsafe_code)]

mod admission;
mod holder;
mod log_limiter;
mod pool;
mod senders;
mod token_bucket;

pub use admission::{ADMISSION_WAIT_MAX, Progress, Ticket, WaitQueue, room_to_admit};
pub use holder::{Holder, Requester, name_pattern};
pub use log_limiter::LogLimiter;
pub use pool::{Holding, Pool, room_for};
pub use senders::{RecentSenders, Sender};
pub use token_bucket::TokenBucket;
