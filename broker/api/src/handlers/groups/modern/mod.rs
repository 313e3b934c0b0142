//! The heartbeat and describe APIs of consumer, share and streams groups.

mod calls;
pub mod consumer;
mod regex;
pub mod share;
pub mod streams_describe;
pub mod streams_heartbeat;
