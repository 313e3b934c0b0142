//! The Kafka APIs: decodes requests, calls the layers below and encodes their results.
#![forbid(unsafe_code)]

mod client_list;
mod client_telemetry;
mod codec;
mod connection_moves;
mod error_codes;
mod fetch;
mod handlers;
pub mod in_process;
mod latency_report;
mod metadata_cache;
pub mod node_stats;
mod pool_monitor;
mod quota_state;
mod reached_limits;
mod rejections;
mod request_context;
mod response_memory;
mod service;
mod shard;
mod stale_clients;
mod table;
mod topic_rights;
mod unsupported;

pub use error_codes::KafkaCode;
pub use pool_monitor::PoolMonitor;
pub use service::KafkaService;
pub use shard::ApiShard;
