//! Cluster metadata: the records of the metadata log, and the image that results from applying
//! them.
//!
//! Lives on: the shard that hosts raft group 0 writes; every shard holds one immutable [`Image`] at
//! a time.

mod format_version;
mod image;
mod led_groups;
mod reassignment;
mod nodes;
mod offline_replicas;
mod placement;
mod record;
mod snapshot;

pub use format_version::FormatVersion;
pub use image::{INTERNAL_TOPICS, Image, ImageError, PartitionPlacement, Topic, hosting_shard};
pub use led_groups::{LedGroup, RaftGroupView};
pub use reassignment::{Move, Moves, Reassignment};
pub use nodes::{NodeLink, RegisteredNode, RemovedNode};
pub use offline_replicas::{OfflineReplicas, OfflineSet};
pub use placement::{Placer, left_over_groups, place_partitions};
pub use record::{
    BrokerRecord, ConfigChange, ConfigResource, MetadataRecord, PartitionRecord, decode_records,
    encode_records,
};
