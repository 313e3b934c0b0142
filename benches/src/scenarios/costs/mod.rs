//! What a record of a real client costs on 1, 4 and 16 shards, with TLS.

pub mod bulk;
pub mod java;
pub mod librdkafka;
mod measurement;
