//! `--trading`: whole paths from a producer to a consumer, each with its own client.

pub mod aeron;
pub mod claims;
pub mod client_burst;
pub mod client_latency;
pub mod echo;
pub mod elections;
pub mod silent_leader;
