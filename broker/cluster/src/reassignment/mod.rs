//! Partition reassignment: a partition changes its Raft group, and with it its replicas.
//!
//! The metadata log records each reassignment and its state (`broker/metadata/src/reassignment.rs` has the
//! state diagram). Every step here can be repeated, so after a crash of any node at any point the
//! reassignment continues or can be cancelled.
//!
//! 1. **Copy** (`broker/recovery`): each adding replica repeatedly copies the leader's committed
//!    batches, as a lagging replica does. The copy is paced, handles one large partition or a few
//!    small ones at a time per shard, and obeys the replication throttle. The partition accepts
//!    writes meanwhile.
//! 2. **Seal**: when all replicas of the new group have nearly caught up, the metadata leader
//!    (`driver.rs`) commits `SealReassignment`. The old group's leader stops accepting batches and commits
//!    a barrier entry, which no replica passes until its image has the seal. Any later leader of
//!    the group therefore rejects batches, too. The batches committed before the barrier are final
//!    and define the partition's end offset.
//! 3. **Complete**: every replica of the new group copies the partition up to exactly that offset,
//!    with its producer state and log start offset, and makes it durable with a checkpoint. If this
//!    step takes too long, the partition is unsealed and accepts writes in its old group. A replica
//!    that stays and whose node is away is left out (`controller::reassignment::absent_replicas`),
//!    and copies the rest when it returns.
//! 4. **Adopt**: `FinishReassignment` names the new group and a leader epoch base above every epoch that
//!    the old group can have published. From this entry on, the partition belongs to the new group.
//!    Its leader writes the entry's index to the group's log before the first batch
//!    (`broker/replica/src/leadership/tracker.rs`), so a replica that has not seen the entry waits for it. Nodes that
//!    are only in the old group drop the partition.
//!
//! A seal is identified by its entry, so an end offset found under one seal is never used under
//! another. Nodes that are in both groups copy nothing: the partition stays in place, or
//! is handed to the new group's shard (`broker/replica/src/apply/handover_stages.rs`).
//!
//! `controller::reassignment` decides when each step is due. A partition whose group has lost its
//! majority leaves it by an unclean election instead (`unclean.rs`).
//!
//! Source: KIP-455 for the client-visible behaviour; the protocol is our own.

pub(crate) mod calls;
mod driver;
mod survey;
mod unclean;
mod unclean_calls;

pub use calls::{CompleteCopies, ReassignmentProgress, ReassignmentRef, SealPartitions, SealedAt};
pub use driver::ReassignmentDriver;
pub use survey::{Choice, RecoveryPlan, Surveyor, Survivor};
pub(crate) use unclean::UncleanElector;
pub use unclean_calls::{
    SalvageReplicas, SettleTransactions, Settlement, Stored, SurveyReplicas, SurveyStore, Surveyed,
    TransactionFate,
};
