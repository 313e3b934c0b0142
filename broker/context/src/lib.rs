//! What every layer of a node shares: its configuration and identity, the layout of its data
//! directory, its metrics, and the mailbox between its shards.
#![forbid(unsafe_code)]

pub mod addresses;
mod api_metrics;
mod buckets;
mod checked_clock;
mod connection_rules;
mod copy_bucket;
pub mod data_dir;
mod descriptors;
mod disk_lag;
pub mod drives;
mod gateway_metrics;
mod http_drain;
mod images;
pub mod in_process;
mod log_fields;
mod log_levels;
mod log_rate_limiter;
pub mod memory;
mod metrics;
mod node_context;
mod node_setup;
pub mod node_stats;
mod part;
pub mod pools;
mod problems;
mod router;
mod shard_context;
pub mod snapshot;
mod space_plan;
mod wal_reasons;

pub use addresses::{Addresses, ListenError, host_name};
pub use api_metrics::{ApiMetrics, ApiStats};
pub use authentication::period;
pub use buckets::{HistogramBuckets, HistogramCounters};
pub use checked_clock::CheckedClock;
pub use connection_rules::connection_rules;
pub use copy_bucket::CopyBucket;
pub use data_dir::{
    DataDirError, Formation, Identity, checkpoint_path, private_dir, set_cluster_id, stream_dir,
    voter_marker_path,
};
pub use descriptors::Descriptors;
pub use disk_lag::DiskLag;
pub use gateway_metrics::GatewayMetrics;
pub use http_drain::{AcceptedRequest, HttpDrain};
pub use images::{ImageSubscriber, Images};
pub use log_fields::{excerpt, partition_names};
pub use log_levels::{LOG_LEVELS, LogLevels, ROOT_LOGGER, with_aliases};
pub use log_rate_limiter::LogRateLimiter;
pub use memory::{MemoryBudget, MemoryReservation, MemoryShare};
pub use metrics::{Counter, Latency, Metric, NodeMetrics, ShardMetrics};
pub use node_context::{MetricsPage, NodeContext};
pub use node_setup::{NodeSetup, SetupError};
pub use problems::{Problem, Problems};
pub use router::{Message, Router, ShardIds, Sharded, run_to_completion};
pub use shard_context::{OpenedData, ShardContext};
pub use space_plan::SpacePlan;
pub use wal_reasons::{WalReason, WalRouteBytes};
