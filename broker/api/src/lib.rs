//! The Kafka APIs: decodes requests, calls the layers below and encodes their results.
#![forbid(unsafe_code)]

mod error_codes;
mod fetch;
mod handlers;
mod shard;

pub use error_codes::KafkaCode;
pub use handlers::KafkaService;
pub use shard::ApiShard;
