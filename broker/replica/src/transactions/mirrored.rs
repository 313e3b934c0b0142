//! Aborts the mirrored transactions that were open when their topic was promoted, and all
//! transactions that hold back the last uploads of a topic that is being deleted.
//!
//! Lives on: every shard. No coordinator of this cluster knows the mirrored ones, so they would hold
//! back the last stable offset forever. Each leader checks its own partitions, so promotion is a
//! single metadata record, and neither a crash nor a batch that was in flight can leave one open.

use std::time::Duration;

use config::DeletionStage;
use record::mirrored::PRODUCER_ID_MIN;

use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::transactions::writer::{TransactionWriter, TxnMarker};

/// How long a pass waits for its markers; the next pass repeats those that were lost.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Aborts such transactions in the partitions that this shard leads.
pub(crate) async fn abort_mirrored_transactions(
    partitions: &Partitions,
    writer: &TransactionWriter,
) {
    let mut found = Vec::new();
    for partition in partitions.owned() {
        runtime::task::yield_if_slice_used().await;
        found.extend(Some(partition).filter(|it| !abort_markers(it).is_empty()));
    }
    // Built again without a yield, so that they describe the state that they are appended to.
    let mut markers = Vec::new();
    for partition in found.iter().filter(|it| it.is_owned.get()) {
        markers.extend(abort_markers(partition).into_iter().map(|marker| (partition.id, marker)));
    }
    if markers.is_empty() || runtime::Mutant::CopiedTransactionsStayOpen.is_on() {
        return;
    }
    let results = writer.write_markers(markers, COMMIT_TIMEOUT).await;
    let aborted = results.iter().filter(|result| result.is_ok()).count();
    if aborted > 0 {
        tracing::info!(aborted, "aborted transactions that were open at a promotion or deletion");
    }
}

fn abort_markers(partition: &Partition) -> Vec<TxnMarker> {
    let state = partition.state.borrow();
    let highest = state.transactions().open().highest_producer();
    let id_min = match state.config().deletion {
        Some(DeletionStage::Aborting) => i64::MIN,
        _ if state.config().read_only => return Vec::new(),
        Some(DeletionStage::Uploading) | None => PRODUCER_ID_MIN,
    };
    if !state.leads() || highest < Some(id_min) {
        return Vec::new();
    }
    // Unlike the committed state, the producers include markers that are still in flight.
    let producers = state.producers().active().into_iter();
    let open = producers.filter(|it| it.producer_id >= id_min && it.transaction_start.is_some());
    let markers = open.map(|producer| TxnMarker {
        producer_id: producer.producer_id,
        producer_epoch: producer.epoch,
        commit: false,
        coordinator_epoch: producer.coordinator_epoch.max(0),
        transaction_version: 0,
    });
    markers.collect()
}
