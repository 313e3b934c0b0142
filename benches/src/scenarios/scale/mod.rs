//! Many partitions, topics and clients.

pub mod checkpoints;
pub mod large_requests;
pub mod many_partitions;
pub mod many_topics;
pub mod metadata_storm;
pub mod scrape;
pub mod start_up;
mod storm;
