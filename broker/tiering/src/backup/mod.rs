//! Backups: copies of partitions that only a restore reads, and the age of what it would lack.
//!
//! A backup has the objects of tiered storage and none of its replicated state, so the data path
//! does not know of it: retention, compaction, reads and catch-up are those of any topic. Each new
//! leader reads the store to learn where to continue. A tiered partition needs no second copy, and
//! only uploads its open segment early.
//!
//! Invariants:
//! - A generation has consecutive offsets from the log start offset on, and lacks no tombstone or
//!   marker of a record that it has.
//! - Only the leader that began a generation extends it until it is usable.
//! - The usable generation with the greatest name is the backup. Its segments are deleted only once
//!   the log start offset has passed them, or a purge has copied their present records.
//! - Expired segments and replaced generations stay for the grace period (`grace.rs`).
//! - A generation that does not match the log is never extended, and only an operator deletes it.
//!
//! | file | job |
//! |---|---|
//! | `policy.rs` | where and how often a partition is uploaded |
//! | `coverage.rs` | the time up to which the store has every record |
//! | `generations.rs` | what a leader knows of its generations, and what is due |
//! | `progress.rs` | all that a leader remembers between its checks |
//! | `survey.rs` | reads them from the store, and compares them with the log |
//! | `writer.rs`, `cleanup.rs` | upload segments; delete expired and replaced ones |
//! | `status.rs`, `alerts.rs` | what a restore would lack of a partition; reports that to health |
//! | `commands.rs` | `millrace backup` |

mod alerts;
mod cleanup;
mod commands;
mod coverage;
mod generations;
mod policy;
mod progress;
mod status;
mod survey;
mod writer;

pub(crate) use alerts::Alerts;
pub(crate) use cleanup::Cleanup;
pub use commands::{AuditRequest, backup_statuses, request_uploads};
pub(crate) use generations::{chain_back, indexed};
pub use policy::Destination;
pub(crate) use policy::Policy;
pub(crate) use progress::{BackupProgress, Job};
pub use status::BackupStatus;
pub(crate) use survey::{Surveyor, confirm_leader};
pub(crate) use writer::BackupWriter;
