//! Ends the transactions whose records were uploaded, and whose markers were not.
//!
//! Only stable offsets are uploaded, so the indexes have those outcomes. The settlement of the
//! election does not read the store, and would abort a committed transaction whose coordinator is
//! lost or has forgotten it.

use record::EndTxnMarker;
use record::mirrored::PRODUCER_ID_MIN;
use recovery::{CopyError, ElectedReplica};

use super::chain::Chain;
use super::download::failed;
use crate::bucket::Bucket;

/// The time of the decision is unknown. The settlement aligns markers with transactions by time,
/// so a guess could give this outcome to the producer's next transaction.
const NO_TIMESTAMP: i64 = -1;

pub(super) async fn end_decided_transactions(
    bucket: &Bucket,
    chain: &Chain,
    replica: &ElectedReplica,
) -> Result<(), CopyError> {
    let partition = replica.partition();
    // A marker must not take an offset that the store or the Raft log has.
    if partition.state().high_watermark() < chain.end() || replica.last_uncommitted().is_some() {
        return Ok(());
    }
    let producers = partition.state().producers().active();
    // A mirror gets its markers from its source, at the source's offsets.
    for producer in producers.into_iter().filter(|it| it.producer_id < PRODUCER_ID_MIN) {
        let Some(first) = producer.transaction_start else { continue };
        let name =
            chain.segments.iter().find(|it| it.base_offset <= first && first < it.end_offset);
        let Some(&name) = name else { continue };
        let index = bucket.read_index(&chain.dir, name).await.map_err(failed)?;
        let Some(index) = index else { continue };
        let epoch = index.epoch_of(first);
        let has_same_batch = epoch == partition.state().epochs().epoch_of(first)
            && !index.lost().any(|lost| lost.contains(&first));
        let mut aborted = index.aborted_in(first..first + 1).into_iter();
        let abort = aborted.find(|it| it.producer_id == producer.producer_id);
        if has_same_batch && !abort.is_some_and(|it| it.is_undecided()) {
            let coordinator_epoch = producer.coordinator_epoch.max(0);
            let marker = EndTxnMarker { commit: abort.is_none(), coordinator_epoch };
            let batch = marker.batch(producer.producer_id, producer.epoch, NO_TIMESTAMP);
            replica.append_marker(batch.expect("a marker is small"))?;
        }
    }
    Ok(())
}
