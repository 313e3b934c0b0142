//! Appends transactional batches: the first one on a partition is verified with the transaction's
//! coordinator, or adds the partition to the transaction (KIP-890).
//!
//! The call to the coordinator starts on the shard that owns the partitions, which alone knows
//! whether one is needed. Source: Kafka's `ReplicaManager.handleProduceAppend`.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use groups::TransactionVerifier;
use metadata::{FormatVersion, PartitionId};
use replica::{AppendPart, AppendResponse, AppendTimes, Origin, TxnProducer, VerifyError};

use super::{Authorized, ByShard, RequestContext};
use crate::shard::ApiShard;

/// From this version of Produce on, clients know TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 11;
/// From this version on, Produce adds its partitions to the transaction.
const IMPLICIT_ADD_FROM: i16 = 12;

/// The transaction of a Produce request.
#[derive(Clone)]
struct Transaction {
    id: Arc<str>,
    producer: TxnProducer,
    is_abortable: bool,
}

impl RequestContext {
    /// Like [`RequestContext::append`], for the batches of this producer id and epoch.
    pub async fn append_in_transaction(
        &self,
        transactional_id: Authorized<&str>,
        (id, epoch): (i64, i16),
        ByShard(parts): ByShard<AppendPart>,
        origin: Origin,
        timeout: Option<Duration>,
    ) -> Vec<AppendResponse> {
        let transaction = Transaction {
            id: Arc::from(*transactional_id),
            producer: TxnProducer { id, epoch, bumps_epoch: self.version() >= IMPLICIT_ADD_FROM },
            is_abortable: self.version() >= ABORTABLE_FROM,
        };
        let calls = parts.into_iter().map(|(to, parts)| {
            let transaction = transaction.clone();
            let stopwatch = self.stopwatch(&parts);
            let append = move |there: Rc<ApiShard>| async move {
                let verify = async |partitions| transaction.verify(&there, partitions).await;
                let writer = &there.replicas.transactions;
                let times = AppendTimes::default();
                let producer = transaction.producer;
                let responses =
                    writer.append_verified(parts, origin, timeout, &times, producer, verify).await;
                stopwatch.stop(&there.replicas.appender, &times, &responses);
                responses
            };
            async move {
                match to == self.shard.id {
                    true => append(self.shard.clone()).await,
                    false => self.shard.on(to, append).await,
                }
            }
        });
        join_all(calls).await.concat()
    }
}

impl Transaction {
    async fn verify(
        &self,
        shard: &Rc<ApiShard>,
        partitions: Vec<PartitionId>,
    ) -> Vec<Result<(), VerifyError>> {
        let (image, TxnProducer { id, epoch, bumps_epoch }) =
            (shard.replicas.images.current(), self.producer);
        if image.format_version() < FormatVersion::V3 {
            return vec![
                Err(VerifyError::NotInTransaction { is_abortable: false });
                partitions.len()
            ];
        }
        let checks_only_epoch =
            !bumps_epoch && !shard.replicas.images.settings().verifies_transactions;
        let writer = &shard.replicas.transactions;
        // A topic that requires expected offsets, or has done so, omits markers and their fences.
        let may_omit_markers = |it: &PartitionId| {
            let topic = image.topic_by_id(it.topic);
            topic.is_some_and(|it| it.config.conditional_append != config::ConditionalAppend::Off)
        };
        let lacks_fences = |it: &PartitionId| writer.lacks_fences(*it) || may_omit_markers(it);
        if checks_only_epoch && !partitions.iter().any(lacks_fences) {
            return vec![Ok(()); partitions.len()];
        }
        let name =
            |it: &PartitionId| Some((image.topic_by_id(it.topic)?.name.to_string(), it.index));
        let Some(names) = partitions.iter().map(name).collect::<Option<Vec<_>>>() else {
            return vec![Err(VerifyError::Unavailable); partitions.len()];
        };
        let verifier = &shard.transactions.verifier;
        let results = verifier.verify_partitions(&self.id, (id, epoch), names, bumps_epoch);
        let for_client = |error| match error {
            VerifyError::NotInTransaction { .. } if checks_only_epoch => Ok(()),
            VerifyError::NotInTransaction { .. } => {
                Err(VerifyError::NotInTransaction { is_abortable: self.is_abortable })
            }
            other => Err(other),
        };
        results.await.into_iter().map(|result| result.or_else(for_client)).collect()
    }
}
