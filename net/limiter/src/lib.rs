//! Limits on rates: of work, and of log messages.
//!
//! No clock and no locks, so that shards, side threads and pure state machines can share the code.
//! A caller passes the time as the duration since any fixed origin.
#![forbid(unsafe_code)]

mod log_limiter;
mod token_bucket;

pub use log_limiter::LogLimiter;
pub use token_bucket::TokenBucket;
