//! The lifecycle of a node, from opening its data directory to sending its last response.
//!
//! [`shard_main`] runs one shard from startup to shutdown. The binary runs it on a thread per core,
//! and the simulator runs it in virtual time.

mod addresses;
mod boot;
mod context;
mod data_dir;
mod descriptors;
mod foreign_data;
mod lost_majority;
pub(crate) mod recovery;
mod serving;
mod space_plan;
mod stream_count;
mod takeover;

pub use addresses::{Addresses, ListenError};
pub use boot::{BootError, BootMessage, shard_main};
pub use context::NodeContext;
pub use data_dir::{
    DataDirError, Identity, checkpoint_path, is_clustered, set_cluster_id, voter_marker_path,
};
pub(crate) use data_dir::{private_dir, stream_dir};
pub use descriptors::Descriptors;
pub use lost_majority::{RecoveryReport, abandon_other_nodes, survey};
pub(crate) use serving::host_name;
pub use space_plan::SpacePlan;
