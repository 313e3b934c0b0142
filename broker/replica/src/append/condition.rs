//! Conditional appends: a batch is appended only if the log ends where its writer expects, and no
//! other writer has claimed the partition.
//!
//! Pure; no await separates the check from the append. Source: KAFKA-2260.
//!
//! An offset alone cannot protect a pipeline, because a rival may write as many records as a batch
//! that has failed. That batch leaves a gap in its producer's sequences, which stops the later
//! batches. A writer without a producer id must therefore not pipeline.

use config::ConditionalAppend;
use partition::{PartitionState, SequenceError};
use record::BatchHeader;
use record::layout::{expected_offset, is_claimed};
use runtime::Mutant;

use crate::acks::append_error::AppendError;

/// Checks a client's valid batch for a topic with `millrace.conditional.append`. `sent` has the
/// bytes of the request.
pub(crate) fn check_condition(
    state: &PartitionState,
    batch: &BatchHeader,
    sent: &[u8],
) -> Result<(), AppendError> {
    // A retry of a stored batch succeeds, and a gap has its own error.
    if batch.has_producer_id() && !state.producers().is_next(batch) {
        return Ok(());
    }

    check_claim(state, batch, sent)?;
    check_offset(state, batch, expected_offset(sent))
}

/// Whether the batch is of a writer without a claim, and only the claim keeps it out. A conditional
/// writer that continues its sequence may not have noticed the claim, and stays fenced.
pub(crate) fn is_new_writer(state: &PartitionState, batch: &BatchHeader, sent: &[u8]) -> bool {
    if is_claimed(sent) {
        return false;
    }

    let expected_offset = expected_offset(sent);
    let is_fenced = expected_offset.is_some() && batch.base_sequence != 0;
    if batch.has_producer_id() && (is_fenced || !state.producers().is_next(batch)) {
        return false;
    }
    check_offset(state, batch, expected_offset).is_ok()
}

fn check_claim(
    state: &PartitionState,
    batch: &BatchHeader,
    sent: &[u8],
) -> Result<(), AppendError> {
    let claim = state.claim().latest();
    let is_allowed = if is_claimed(sent) { claim.covers(batch) } else { claim.holder.is_none() };
    if is_allowed {
        return Ok(());
    }

    // Kafka's clients would take PRODUCER_FENCED for the end of their transactional id.
    if expected_offset(sent).is_none() {
        let reason = AppendError::Claimed.to_string().into();
        return Err(AppendError::InvalidRecord { index: 0, reason });
    }
    Err(AppendError::Claimed)
}

fn check_offset(
    state: &PartitionState,
    batch: &BatchHeader,
    expected_offset: Option<i64>,
) -> Result<(), AppendError> {
    let Some(expected_offset) = expected_offset else {
        let reason = "the topic requires an expected offset (millrace.conditional.append=required)";
        return match state.config().conditional_append {
            ConditionalAppend::Required => {
                Err(AppendError::InvalidRecord { index: 0, reason: reason.into() })
            }
            ConditionalAppend::Off | ConditionalAppend::Allowed => Ok(()),
        };
    };
    // Elsewhere an unknown producer may start at any sequence, which would hide a gap.
    let (producer_id, found) = (batch.producer_id, batch.base_sequence);
    if batch.has_producer_id() && found != 0 && !state.producers().knows(producer_id) {
        return Err(SequenceError::OutOfOrder { producer_id, expected: 0, found }.into());
    }
    // Uncommitted batches count: if they are lost, so is every batch after them.
    match state.log_end_offset() {
        log_end_offset if log_end_offset == expected_offset => Ok(()),
        _ if Mutant::ConditionIgnoresUncommitted.is_on()
            && state.high_watermark() == expected_offset =>
        {
            Ok(())
        }
        log_end_offset => Err(AppendError::ConditionFailed { log_end_offset }),
    }
}

#[cfg(test)]
mod tests {
    use metadata::PartitionId;
    use record::{BatchBuilder, BatchRejection, ProducerFields};

    use super::*;
    use crate::acks::append_part::{AppendPart, Origin};
    use crate::fixture::{Bench, TOPIC, on_a_shard};

    async fn append_at(
        bench: &Bench,
        (producer_id, base_sequence): (i64, i32),
        offset: i64,
    ) -> Result<i64, AppendError> {
        let mut batch = BatchBuilder::new().producer(ProducerFields {
            producer_id,
            producer_epoch: 0,
            base_sequence,
        });
        (0..2).for_each(|_| batch.push(1_000, None, None, &[]).unwrap());
        let mut records = batch.finish().unwrap().to_vec();
        record::layout::set_expected_offset(&mut records, offset);
        let partition = PartitionId { topic: TOPIC, index: 0 };
        let parts = vec![AppendPart { slot: 0, partition, records: records.into(), missing: None }];
        let origin = Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE };
        let response = bench.shard.appender.append(parts, origin, None).await.remove(0).1;
        response.map(|it| it.base_offset.0).map_err(|it| it.error)
    }

    #[test]
    fn no_batch_follows_a_failed_one_although_a_rival_has_written_as_many_records() {
        on_a_shard(|bench| async move {
            bench.set_conditional_append("allowed").await;
            // The partition knows the loser only in the second round.
            for (sequence, end) in [(0, 0), (2, 4)] {
                assert_eq!(append_at(&bench, (1, sequence), end).await.unwrap(), end);
                let lost = append_at(&bench, (2, sequence), end).await.unwrap_err();
                assert_eq!(lost.to_string(), format!("the log ends at offset {}", end + 2));
                let next = append_at(&bench, (2, sequence + 2), end + 2).await;
                assert!(matches!(next, Err(AppendError::Sequence(_))), "{next:?}");
                assert_eq!(append_at(&bench, (2, sequence), end + 2).await.unwrap(), end + 2);
                assert_eq!(append_at(&bench, (1, sequence), end).await.unwrap(), end, "a retry");
            }
        });
    }

    #[test]
    fn a_topic_rejects_allows_or_requires_a_condition() {
        on_a_shard(|bench| async move {
            let is_invalid =
                |it| matches!(it, Err(AppendError::Batch(BatchRejection::BaseOffset { .. })));
            assert!(is_invalid(append_at(&bench, (1, 0), 0).await));
            bench.set_conditional_append("allowed").await;
            assert_eq!(bench.append_sequence(0).await.unwrap(), 0);
            bench.set_conditional_append("required").await;
            assert_eq!(bench.append_sequence(0).await.unwrap(), 0, "a retry");
            assert!(matches!(
                bench.append_sequence(1).await,
                Err(AppendError::InvalidRecord { .. })
            ));
            assert!(is_invalid(append_at(&bench, (1, 0), i64::MIN).await));
            let far = append_at(&bench, (1, 0), i64::MAX).await;
            assert!(matches!(far, Err(AppendError::ConditionFailed { log_end_offset: 1 })));
            assert_eq!(append_at(&bench, (1, 0), 1).await.unwrap(), 1);
        });
    }
}
