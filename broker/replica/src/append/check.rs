//! The hook by which a feature checks a batch before it is appended.
//!
//! Lives on: the shard that owns the partition. The check runs after validation, and only for
//! clients' batches to topics that ask for it (`TopicConfig::wants_append_check`), so other appends
//! pay for one branch. Without a wired check, every batch passes.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use config::TopicConfig;
use futures_util::future::LocalBoxFuture;
use metadata::TopicId;
use record::{Decompressor, Scratch};

use crate::acks::append_error::AppendError;
use crate::acks::append_part::Origin;
use crate::append::validation::{BatchScan, Validation};
use crate::partitions::partition::Partition;

/// Reads the records of a large, valid batch on a helper thread, in place of the shard.
pub type BatchScanner =
    fn(&TopicConfig, &[u8], &mut Decompressor) -> Result<BatchScan, AppendError>;

/// What a check must wait for. The batch holds its partition's append lock meanwhile, and is
/// checked again afterwards. It may be dropped without being polled.
pub type PendingCheck = LocalBoxFuture<'static, Result<(), AppendError>>;

/// A valid batch, as a check sees it.
pub enum ValidRecords<'a> {
    /// The batch is small enough to be read on the shard.
    Bytes(&'a [u8], &'a mut Decompressor),
    /// The result of [`AppendCheck::scanner`] for a large batch.
    Scanned(&'a BatchScan),
}

/// A check before an append. Its methods run with no partition borrowed.
pub trait AppendCheck {
    /// Checks a batch. Returns `None` if it may be appended now.
    ///
    /// # Errors
    /// The batch is rejected.
    fn check(
        self: Rc<Self>,
        topic: TopicId,
        config: &TopicConfig,
        records: ValidRecords<'_>,
    ) -> Result<Option<PendingCheck>, AppendError>;

    /// The part of the check that reads records, for large batches.
    fn scanner(&self) -> BatchScanner;
}

/// Whether a batch must pass the check.
pub(crate) fn is_checked(config: &TopicConfig, origin: Origin) -> bool {
    config.wants_append_check() && origin != Origin::Coordinator
}

/// Checks a valid batch, by its scan if it was validated off the shard.
pub(crate) fn run_check(
    check: Rc<dyn AppendCheck>,
    partition: &Partition,
    config: &Arc<TopicConfig>,
    batch: &[u8],
    validation: Validation<'_>,
    scratch: &RefCell<Scratch>,
) -> Result<Option<PendingCheck>, AppendError> {
    let mut scratch = scratch.borrow_mut();
    let records = match validation.result(config).and_then(|large| large.scan.as_ref()) {
        Some(scan) => ValidRecords::Scanned(scan),
        None => ValidRecords::Bytes(batch, scratch.decompressor()),
    };
    check.check(partition.id.topic, config, records)
}
