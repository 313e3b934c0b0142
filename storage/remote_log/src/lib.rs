//! The remote part of partition logs (KIP-405): its replicated state, the objects in the bucket,
//! and the interface to the object store. No I/O.
//!
//! `docs/internals/formats.md` specifies the objects.
#![forbid(unsafe_code)]

mod backup;
mod catalog;
mod envelope;
#[cfg(test)]
mod golden_tests;
mod history;
mod holdings;
mod index;
mod inventory;
mod layout;
mod manifest;
mod manifest_name;
mod originals;
mod outcomes;
mod points;
mod rebuild;
mod segment;
mod state;
mod store;
mod valid_read;

pub use backup::{BackupNote, GenerationName};
pub use catalog::{
    CatalogGroup, CatalogOffset, CatalogTopic, ClusterCatalog, GroupCatalog, NodeCatalog,
    OffsetCatalog, PartitionOffsets, Settings, TopicCatalog,
};
pub use envelope::{CorruptObject, decode_object, encode_object};
pub use history::{Histories, History, PointRecords};
pub use holdings::{Holdings, View};
pub use index::{Aborted, Block, SegmentIndex};
pub use inventory::{Inventory, InventoryName, UploadName};
pub use layout::{Layout, TopicId};
pub use manifest::{DeletedTopic, Manifest, ManifestPartition};
pub use manifest_name::{ManifestListing, ManifestName};
pub use originals::Originals;
pub use outcomes::Outcomes;
pub use points::{CheckedPoint, PointStore, check_points, check_topics};
pub use rebuild::{IndexRebuild, Part, part_numbers};
pub use segment::{RemoteSegment, SegmentName};
pub use state::{RemoteChange, RemoteLog, RemoteUpdate};
pub use store::{ObjectStore, Response, StoreError};
pub use valid_read::{read_repeatedly, read_until_valid};
