//! A node: its shards from the first byte of its data directory to the last answer.
//!
//! [`shard_main`] is the whole life of one shard; the binary runs it on a thread per core, the simulator in virtual time.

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
pub use lost_majority::{Survey, give_up_others, survey};
pub(crate) use serving::host_name;
pub use space_plan::SpacePlan;
