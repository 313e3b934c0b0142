//! Reads a replica as it would continue after an unclean election: with the batches that its Raft
//! log holds beyond the high watermark, unless it leads.
//!
//! Lives on: every shard. It changes nothing, so it also serves plans and partitions without an
//! election.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::rc::Rc;

use bytes::Bytes;
use metadata::{Image, PartitionId, RaftGroupId};
use record::{BatchHeader, BatchView, Scratch};
use replica::{
    ActiveProducer, Checkpointer, HandoverStages, Partition, PartitionReader, Partitions, Raft,
    ReadError, ReplicaShard, Salvager,
};
use runtime::task::yield_if_slice_used;
use transaction_coordinator::{Transaction, read_key, read_value};

use super::calls::Asked;
use super::trace::Summary;

/// Bytes per read.
const READ_BYTES: usize = 256 << 10;

/// One replica at one moment.
pub(super) struct ReplicaView {
    pub(super) partition: Rc<Partition>,
    /// The local log, with the tail.
    pub(super) offsets: Range<i64>,
    /// On a leader, these include its batches in flight.
    pub(super) producers: BTreeMap<i64, ActiveProducer>,
    /// The leadership generation and the last offset of those batches.
    in_flight: Option<(u64, i64)>,
    high_watermark: i64,
    tail: Vec<Bytes>,
}

impl ReplicaView {
    /// Whether nothing in [`ReplicaView::producers`] can be undone any longer.
    pub(super) fn is_final(&self) -> bool {
        let state = self.partition.state();
        self.in_flight.is_none_or(|(generation, last)| state.has_committed(generation, last))
    }

    fn apply(&mut self, batch: &Summary) {
        let producer = self.producers.entry(batch.producer_id).or_insert(ActiveProducer {
            producer_id: batch.producer_id,
            epoch: batch.epoch,
            last_sequence: -1,
            last_timestamp: -1,
            coordinator_epoch: -1,
            transaction_start: None,
        });
        (producer.epoch, producer.last_timestamp) = (batch.epoch, batch.timestamp);
        match batch.marker {
            Some(marker) => {
                producer.coordinator_epoch = marker.coordinator_epoch;
                producer.transaction_start = None;
            }
            None => _ = producer.transaction_start.get_or_insert(batch.base_offset),
        }
    }
}

/// What a scan of a coordinator's log finds.
pub(super) enum Stored<'a> {
    /// The state of a transactional id, or its tombstone.
    Record(&'a str, Option<Transaction>),
    /// Corrupt batches.
    Gap,
}

/// Reads the replicas of one shard.
pub(super) struct ReplicaReader {
    partitions: Partitions,
    raft: Rc<Raft>,
    reader: Rc<PartitionReader>,
    checkpointer: Rc<Checkpointer>,
    handovers: Rc<HandoverStages>,
    salvager: Rc<Salvager>,
    scratch: Rc<RefCell<Scratch>>,
}

impl ReplicaReader {
    pub(super) fn new(replicas: &ReplicaShard) -> Rc<ReplicaReader> {
        Rc::new(ReplicaReader {
            partitions: replicas.partitions.clone(),
            raft: replicas.raft.clone(),
            reader: replicas.reader.clone(),
            checkpointer: replicas.checkpointer.clone(),
            handovers: replicas.handovers.clone(),
            salvager: replicas.salvager.clone(),
            scratch: replicas.scratch.clone(),
        })
    }

    /// The replicas that can be read now. Each Raft group is consulted once.
    pub(super) async fn views(&self, asked: &[Asked]) -> Vec<Option<ReplicaView>> {
        let mut confirmed: BTreeMap<RaftGroupId, bool> = BTreeMap::new();
        let mut tails = BTreeMap::new();
        let mut views = Vec::with_capacity(asked.len());
        for &Asked { id, must_lead } in asked {
            let group = self.partitions.get(id).map(|it| it.state().group());
            if let Some(group) = group.filter(|it| must_lead && !confirmed.contains_key(it)) {
                confirmed.insert(group, self.raft.confirm_leadership(group).await);
            }
            let is_current = !must_lead || group.is_some_and(|group| confirmed[&group]);
            views.push(is_current.then(|| self.view(id, must_lead, &mut tails)).flatten());
            yield_if_slice_used().await;
        }
        views
    }

    fn view(
        &self,
        id: PartitionId,
        must_lead: bool,
        tails: &mut BTreeMap<RaftGroupId, BTreeMap<PartitionId, Vec<Bytes>>>,
    ) -> Option<ReplicaView> {
        let is_stable = self.checkpointer.is_settled() && !self.handovers.is_in_progress(id);
        let partition = self.partitions.get(id).filter(|it| is_stable && !it.is_offline())?;
        let state = partition.state();
        let (group, high_watermark) = (state.group(), state.high_watermark());
        let is_ready = match must_lead {
            true => state.leads(),
            false => state.is_adding() || self.salvager.knows_tail(group),
        };
        let mut view = is_ready.then(|| ReplicaView {
            partition: partition.clone(),
            offsets: state.log_start_offset()..high_watermark,
            producers: state
                .producers()
                .active()
                .into_iter()
                .map(|it| (it.producer_id, it))
                .collect(),
            in_flight: (state.log_end_offset() > high_watermark)
                .then(|| (state.leadership_generation(), state.log_end_offset() - 1)),
            high_watermark,
            tail: Vec::new(),
        })?;
        if !state.leads() {
            let tails = tails.entry(group).or_insert_with(|| self.salvager.uncommitted(group));
            for bytes in tails.remove(&id).unwrap_or_default() {
                let batch = BatchView::parse(&bytes).ok()?;
                // The replica may have applied a part of the tail since that was read.
                if batch.header.base_offset == view.offsets.end {
                    view.offsets.end = batch.header.next_offset();
                    Summary::of(&batch).iter().for_each(|summary| view.apply(summary));
                    view.tail.push(bytes);
                }
            }
        }
        Some(view)
    }

    /// Visits the batches from the one that contains `*offset`, which it advances, until `visit`
    /// breaks or the replica ends.
    ///
    /// # Errors
    /// The batch at `*offset` cannot be read.
    pub(super) async fn scan(
        &self,
        view: &ReplicaView,
        offset: &mut i64,
        mut visit: impl FnMut(&BatchView<'_>) -> ControlFlow<()>,
    ) -> Result<(), ReadError> {
        while *offset < view.offsets.end {
            let from = *offset;
            let chunks = match from < view.high_watermark {
                true => {
                    self.reader.read_committed_batches(view.partition.id, from, READ_BYTES).await?
                }
                false => view.tail.clone(),
            };
            for batch in chunks.iter().flat_map(|chunk| record::batches(chunk)) {
                let batch = batch.map_err(|_| ReadError::Corrupt)?;
                let header: &BatchHeader = &batch.header;
                if header.next_offset() <= *offset || header.base_offset >= view.offsets.end {
                    continue;
                }
                batch.verify_crc().map_err(|_| ReadError::Corrupt)?;
                *offset = header.next_offset();
                if visit(&batch).is_break() {
                    return Ok(());
                }
            }
            if *offset == from {
                // Compaction has removed the rest of the committed batches.
                *offset = if from < view.high_watermark { view.high_watermark } else { i64::MAX };
            }
            yield_if_slice_used().await;
        }
        Ok(())
    }

    /// Visits all records of a partition of `__transaction_state`. Like the coordinator, it skips
    /// what is corrupt.
    pub(super) async fn scan_coordinator(
        &self,
        view: &ReplicaView,
        mut visit: impl FnMut(Stored<'_>),
    ) -> Option<()> {
        let (mut offset, mut skipped) = (view.offsets.start, 1);
        loop {
            let from = offset;
            let scanned = self.scan(view, &mut offset, |batch| {
                if self.visit_records(batch, &mut visit).is_none() {
                    visit(Stored::Gap);
                }
                ControlFlow::Continue(())
            });
            match scanned.await {
                Ok(()) => return Some(()),
                Err(ReadError::Corrupt) => visit(Stored::Gap),
                Err(_) => return None,
            }
            skipped = if offset > from { 1 } else { 2 * skipped };
            offset += skipped;
        }
    }

    fn visit_records(
        &self,
        batch: &BatchView<'_>,
        visit: &mut impl FnMut(Stored<'_>),
    ) -> Option<()> {
        let mut scratch = self.scratch.borrow_mut();
        for record in batch.plain_records(scratch.decompressor()).ok()? {
            let record = record.ok()?;
            let id = record.key.and_then(|key| read_key(key).ok().flatten());
            if let (Some(id), Ok(state)) = (id, record.value.map(read_value).transpose()) {
                visit(Stored::Record(id, state));
            }
        }
        Some(())
    }

    /// The last state of each id in a partition of `__transaction_state`.
    pub(super) async fn last_states(
        &self,
        view: &ReplicaView,
    ) -> Option<BTreeMap<String, Transaction>> {
        let mut states = BTreeMap::new();
        let visit = |stored: Stored<'_>| match stored {
            Stored::Record(id, Some(state)) => _ = states.insert(id.to_owned(), state),
            Stored::Record(id, None) => _ = states.remove(id),
            Stored::Gap => {}
        };
        self.scan_coordinator(view, visit).await?;
        Some(states)
    }
}

/// The ids of those partitions of a transaction that exist.
pub(super) fn ids_of(
    image: &Image,
    partitions: &transaction_coordinator::Partitions,
) -> Vec<PartitionId> {
    let topics = partitions.iter().filter_map(|(name, all)| Some((image.topic(name)?.id, all)));
    topics
        .flat_map(|(topic, all)| all.iter().map(move |&index| PartitionId { topic, index }))
        .collect()
}
