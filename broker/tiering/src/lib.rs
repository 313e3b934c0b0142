//! Tiered storage (KIP-405): leaders upload closed segments, and every replica reads them back.
//!
//! Lives on: the shard that owns the partition. `PartitionState::log_start_offset` remains the
//! start of the *local* log, so recovery, catch-up and repair see an uploaded prefix as they see a
//! deleted one. Clients see `PartitionState::earliest_offset`.
//!
//! Invariants:
//! - Only committed entries change the list of remote segments and move the local start, so
//!   `earliest <= local start <= end of the remote segments` holds on every replica.
//! - A segment is proposed only after all its objects are in the bucket, and the bucket still has
//!   the cluster's identity object.
//! - Only the history that owns the cluster's directory writes or deletes there.
//! - A leader marks the segments of other histories, and commits `RemoteChange::Begin`, before it
//!   uploads. No segment that ends after the begun uploads is deleted unless it is empty.
//! - An obsolete object stays for the grace period, unless an operator purges it or gives it up.
//! - A local copy is given up only after its objects were read back.
//! - Only records below the last stable offset are uploaded.
//! - No lock that a request or a checkpoint needs is held while the store is awaited.
//!
//! | file | job |
//! |---|---|
//! | `shard.rs` | builds the parts of a shard, and wires them to the data path |
//! | `state.rs`, `changes.rs` | the list of remote segments; proposes and applies changes of it |
//! | `peer_copy.rs` | gives that list to a replica that catches up |
//! | `scheduler.rs`, `schedule.rs` | checks the tiered partitions and runs their jobs |
//! | `retention.rs` | local and overall retention |
//! | `upload.rs`, `object_writer.rs` | upload one segment, and retry its parts |
//! | `salvage.rs` | reads local records from any replica, and finds those that are lost |
//! | `limits.rs`, `window.rs` | memory and rates; adapts the bytes in flight to the store's speed |
//! | `reindex.rs` | rebuilds an index whose object is missing or corrupt |
//! | `collect.rs`, `triage.rs`, `duplicate.rs` | delete expired segments and orphans from the bucket |
//! | `inventory.rs` | records the uploads of a history that is abandoned |
//! | `grace.rs` | keeps obsolete objects for the restore points |
//! | `purge/` | erases deleted records on request |
//! | `release.rs` | gives up local copies, and repeats uploads that the store has lost |
//! | `low_space.rs`, `headroom.rs` | request early releases for a drive that is nearly full |
//! | `audit.rs` | finds lost parts by their sizes in a listing |
//! | `omissions.rs` | finds the offsets that uploads have left out, and uploads repaired ones again |
//! | `deletion/` | uploads the rest of a topic before it is deleted |
//! | `findings.rs` | reports unknown and missing segments |
//! | `store.rs`, `bucket.rs` | requests to the store, with their metrics and log lines |
//! | `cache.rs`, `loader.rs` | the cache of indexes and blocks, and read-ahead |
//! | `read.rs`, `lookup.rs` | Fetch and ListOffsets |
//! | `backup/` | uploads of partitions that are not tiered, and of open segments |
//! | `remains/` | continues a partition from the store after its replicas are lost |
//! | `catalog/` | owns the cluster's directory, and writes the catalogs and manifests for a restore |
#![forbid(unsafe_code)]

mod audit;
mod backup;
mod bucket;
mod cache;
mod catalog;
mod changes;
mod collect;
mod deletion;
mod duplicate;
mod findings;
mod grace;
mod headroom;
mod inventory;
mod limits;
mod loader;
mod lookup;
mod low_space;
mod object_writer;
mod omissions;
mod peer_copy;
mod purge;
mod read;
mod reindex;
mod release;
mod remains;
mod retention;
mod salvage;
mod schedule;
mod scheduler;
mod shard;
mod state;
mod store;
mod triage;
mod upload;
mod window;

pub use backup::{AuditRequest, BackupStatus, Destination, backup_statuses, request_uploads};
pub use catalog::{
    CatalogWriter, CustodyError, ManifestDemand, SecretsState, StoredPoints, confirm_store,
    end_uploads_of_deleted, purge_deleted_topic, remove_unknown_objects, restore_points,
    secrets_key, stored_secrets, unknown_objects, write_catalogs,
};
pub use catalog::{StoredGroups, stored_groups};
pub use purge::purge_partitions;
pub use shard::TieringShard;
pub use state::decode_remote_log;
pub use store::StoreClient;
