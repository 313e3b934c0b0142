//! Where a batch is validated, and what a validation off the shard found.

use std::any::Any;
use std::sync::Arc;

use config::TopicConfig;
use context::MemoryReservation;
use record::Validated;
use runtime::sync::Permit;

/// What a [`crate::BatchScanner`] found, in a type of the check's choice.
pub type BatchScan = Box<dyn Any + Send>;

/// Where a batch is validated.
#[derive(Clone, Copy)]
pub(crate) enum Validation<'a> {
    /// On the shard, unless the batch is large.
    Bounded,
    /// It has been validated off the shard.
    Done(&'a ValidBatch),
}

impl<'a> Validation<'a> {
    /// The result from off the shard, unless the topic's config has changed since.
    pub fn result(self, config: &Arc<TopicConfig>) -> Option<&'a ValidBatch> {
        match self {
            Validation::Done(batch) if Arc::ptr_eq(&batch.config, config) => Some(batch),
            _ => None,
        }
    }
}

/// A large batch that passed validation.
pub(crate) struct ValidBatch {
    pub config: Arc<TopicConfig>,
    pub validated: Validated,
    /// What the append check found, if the batch must pass one.
    pub scan: Option<BatchScan>,
    pub _memory: Option<(Permit, MemoryReservation)>,
}
