//! Appends markers and coordinator records to replicas that an unclean election has frozen.
//!
//! Lives on: every shard. Calls arrive on the shard that holds the replica. Repeating a call, or
//! receiving it late, appends nothing that changes an outcome.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use cluster::{ClusterShard, ProducerIds};
use context::Images;
use coordinator_core::{Producer, Record};
use metadata::PartitionId;
use record::{BatchBuilder, EndTxnMarker};
use replica::{Checkpointer, Partition, Partitions, Salvager};
use runtime::task::yield_if_slice_used;
use runtime::time::wall_clock_ms;
use transaction_coordinator::{Protocol, Transaction, TransactionState, write_record};

use super::calls::{AppendMarkers, Asked, PlannedMarker, RetireIds, Undelivered};
use super::replica_reader::ReplicaReader;

/// A batch of coordinator records is closed once it has this size.
const BATCH_BYTES: usize = 64 << 10;

/// Writes to the frozen replicas of one shard.
pub(super) struct FrozenWriter {
    images: Images,
    partitions: Partitions,
    salvager: Rc<Salvager>,
    checkpointer: Rc<Checkpointer>,
    producer_ids: Rc<ProducerIds>,
    reader: Rc<ReplicaReader>,
    /// The numbers of batches that were appended, and that are durable.
    appended: Cell<u64>,
    synced: Cell<u64>,
}

impl FrozenWriter {
    pub(super) fn new(cluster: &ClusterShard, reader: &Rc<ReplicaReader>) -> Rc<FrozenWriter> {
        let replicas = &cluster.replicas;
        let part = Rc::new(FrozenWriter {
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            salvager: replicas.salvager.clone(),
            checkpointer: replicas.checkpointer.clone(),
            producer_ids: cluster.producer_ids.clone(),
            reader: reader.clone(),
            appended: Cell::new(0),
            synced: Cell::new(0),
        });
        let peers = &cluster.peers;
        peers.register(&part, async |call: AppendMarkers, part| part.append_markers(call).await);
        peers.register(&part, async |call: RetireIds, part| part.retire_all(call).await);
        part
    }

    /// Makes all that was appended durable. Returns false if that failed.
    pub(super) async fn sync(&self) -> bool {
        let appended = self.appended.get();
        if self.synced.get() < appended {
            if let Err(error) = self.checkpointer.checkpoint_now().await {
                tracing::warn!(%error, "failed to checkpoint settled transactions; will retry");
                return false;
            }
            self.synced.update(|synced| synced.max(appended));
        }
        true
    }

    async fn append_markers(&self, call: AppendMarkers) -> Vec<Option<()>> {
        let mut written = Vec::with_capacity(call.0.len());
        for (id, markers) in call.0 {
            written.push(self.end_transactions(id, &markers));
            yield_if_slice_used().await;
        }
        self.confirm(written).await
    }

    fn end_transactions(
        &self,
        id: PartitionId,
        markers: &[PlannedMarker],
    ) -> Option<Rc<Partition>> {
        let partition = self.partitions.get(id).filter(|it| self.salvager.is_frozen(it))?;
        let producers = partition.state().producers().active();
        let open: BTreeSet<_> =
            producers.iter().map(|it| (it.producer_id, it.transaction_start)).collect();
        for &PlannedMarker { ending, first_offset, coordinator_epoch } in markers {
            let producer_id = ending.session.producer_id;
            if open.contains(&(producer_id, Some(first_offset))) {
                let marker = EndTxnMarker { commit: ending.is_commit, coordinator_epoch };
                let batch = marker.batch(producer_id, ending.marker_epoch(), wall_clock_ms());
                self.append(&partition, batch.ok()?)?;
            }
        }
        Some(partition)
    }

    async fn retire_all(&self, call: RetireIds) -> Vec<Option<()>> {
        let mut written = Vec::with_capacity(call.0.len());
        for (id, undelivered) in call.0 {
            written.push(self.retire(id, &undelivered).await);
        }
        self.confirm(written).await
    }

    /// Removes every id. One with undelivered markers instead gets their outcome, and a new
    /// producer id for the time after them.
    async fn retire(&self, id: PartitionId, undelivered: &[Undelivered]) -> Option<Rc<Partition>> {
        let view = self.reader.views(&[Asked { id, must_lead: false }]).await.pop()??;
        let states = self.reader.last_states(&view).await?;
        let undelivered: BTreeMap<i64, &Undelivered> =
            undelivered.iter().map(|it| (it.ending.session.producer_id, it)).collect();
        let (mut batch, mut records) = (BatchBuilder::new(), states.iter().peekable());
        while let Some((transactional_id, state)) = records.next() {
            let next = match undelivered.get(&state.producer.id) {
                Some(undelivered) => Some(self.prepared(state, undelivered).await?),
                None => None,
            };
            let Record { key, value } = write_record(transactional_id, next.as_ref());
            batch.push(wall_clock_ms(), Some(&key), value.as_deref(), &[]).ok()?;
            if batch.size() >= BATCH_BYTES || records.peek().is_none() {
                self.append(&view.partition, std::mem::take(&mut batch).finish().ok()?.to_vec())?;
                yield_if_slice_used().await;
            }
        }
        if !states.is_empty() {
            tracing::warn!(
                partition = view.partition.name(),
                transactional_ids = states.len(),
                "retired the transactional ids of a coordinator that may have lost records; their \
                 producers must initialize again"
            );
        }
        Some(view.partition)
    }

    async fn prepared(
        &self,
        state: &Transaction,
        undelivered: &Undelivered,
    ) -> Option<Transaction> {
        let next_producer_id = Some(self.producer_ids.next_producer_id().await.ok()?);
        let (image, ending) = (self.images.current(), undelivered.ending);
        let mut partitions: BTreeMap<Arc<str>, BTreeSet<i32>> = BTreeMap::new();
        for id in &undelivered.partitions {
            if let Some(topic) = image.topic_by_id(id.topic) {
                partitions.entry(topic.name.clone()).or_default().insert(id.index);
            }
        }
        Some(Transaction {
            producer: Producer { id: state.producer.id, epoch: ending.marker_epoch() },
            next_producer_id,
            state: match ending.is_commit {
                true => TransactionState::PrepareCommit,
                false => TransactionState::PrepareAbort,
            },
            partitions: Arc::new(partitions),
            protocol: if ending.bumps_epoch { Protocol::EpochBump } else { Protocol::Classic },
            update_ms: wall_clock_ms(),
            ..state.clone()
        })
    }

    fn append(&self, partition: &Rc<Partition>, batch: Vec<u8>) -> Option<()> {
        let is_appended = self.salvager.append(partition, batch);
        is_appended.then(|| self.appended.update(|count| count + 1))
    }

    /// The response for these replicas, once their batches are durable.
    async fn confirm(&self, written: Vec<Option<Rc<Partition>>>) -> Vec<Option<()>> {
        let is_synced = self.sync().await;
        let is_durable = |it: &Rc<Partition>| is_synced && it.is_online();
        written.into_iter().map(|partition| partition.filter(is_durable).map(drop)).collect()
    }
}
