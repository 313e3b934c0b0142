//! What a shard tracks about producers across its partitions.

pub(crate) mod limiter;
pub(crate) mod retries;
