//! The lifecycle of a node, from opening its data directory to sending its last response.
//!
//! [`shard_main`] runs one shard from startup to shutdown. The binary runs it on a thread per core,
//! and the simulator runs it in virtual time.

mod boot;
mod boot_hook;
mod connection_limits;
mod controller_listener;
mod credentials;
mod data_dir_checks;
mod drives;
mod foreign_data;
mod lost_majority;
mod memory_monitor;
mod resharding;
mod security;
mod serving;
mod shard;
mod start_log;
mod stored_node;
mod stream_count;
mod takeover;

pub use boot::{BootError, Extras, shard_main};
pub use boot_hook::{BootHook, BootStep};
pub use context::drives::LOCK_FILE;
pub use context::{NodeContext, NodeSetup, ShardMetrics};
pub use data_dir_checks::check_data_dir;
pub use lost_majority::{RecoveryReport, abandon_other_nodes, survey};
pub use shard::Shard;
pub(crate) use stored_node::StoredNode;
pub use stream_count::COUNT_FILE;
