//! Serves the calls that ask partitions for their open transactions and their last markers.
//!
//! Lives on: every shard. Calls arrive on the shard that holds the replica.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use cluster::Peers;
use record::mirrored::PRODUCER_ID_MIN;
use replica::{ActiveProducer, OnlineLog};
use runtime::time::{Instant, sleep};

use super::calls::{
    ListOpenTransactions, OpenTransaction, OpenTransactions, Session, TraceMarkers,
};
use super::frozen_writer::FrozenWriter;
use super::replica_reader::{ReplicaReader, ReplicaView};
use super::trace::{Summary, Trace, Tracer};

/// How long a leader waits for its batches in flight, and how often it checks them.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(2);
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The bytes that one search may read in a partition. A shorter trace may prove less.
const SEARCH_BYTES_MAX: usize = 16 << 20;
/// A log is read backwards in windows of offsets, which double from the first size to the second.
const WINDOW_MIN: i64 = 16;
const WINDOW_MAX: i64 = 16 << 10;

/// The partitions' side of a settlement.
pub(super) struct PartitionResponder {
    reader: Rc<ReplicaReader>,
    writer: Rc<FrozenWriter>,
}

/// A trace in progress.
struct Search {
    session: Session,
    tracer: Tracer,
    /// It has seen the batches that begin at or after this offset.
    offset: i64,
    bytes: usize,
}

impl PartitionResponder {
    pub(super) fn new(
        peers: &Peers,
        reader: &Rc<ReplicaReader>,
        writer: &Rc<FrozenWriter>,
    ) -> Rc<Self> {
        let part = Rc::new(PartitionResponder { reader: reader.clone(), writer: writer.clone() });
        peers.register(&part, async |call: ListOpenTransactions, part| part.list(call).await);
        peers.register(&part, async |call: TraceMarkers, part| part.trace_all(call).await);
        part
    }

    async fn list(&self, call: ListOpenTransactions) -> Vec<Option<OpenTransactions>> {
        let views = self.reader.views(&call.0).await;
        let deadline = Instant::now() + COMMIT_WAIT_MAX;
        while !views.iter().flatten().all(ReplicaView::is_final) && Instant::now() < deadline {
            sleep(COMMIT_POLL_INTERVAL).await;
        }
        // A marker of an earlier round counts only once it is durable.
        if !self.writer.sync().await {
            return Vec::new();
        }
        let list = |view: ReplicaView| OpenTransactions {
            end: view.offsets.end,
            open: view.producers.values().filter_map(open_transaction).collect(),
        };
        views.into_iter().map(|view| view.filter(ReplicaView::is_final).map(list)).collect()
    }

    async fn trace_all(&self, call: TraceMarkers) -> Vec<Option<Vec<(Session, Trace)>>> {
        let mut traces = Vec::with_capacity(call.partitions.len());
        for view in self.reader.views(&call.partitions).await {
            traces.push(match view {
                Some(view) => Some(self.trace(&view, &call.sessions).await),
                None => None,
            });
        }
        traces
    }

    /// The traces of the sessions that the partition has seen. They share their reads.
    async fn trace(&self, view: &ReplicaView, sessions: &[Session]) -> Vec<(Session, Trace)> {
        let mut searches = Vec::new();
        for &session in sessions {
            let producer = view.producers.get(&session.producer_id);
            if let Some(producer) = producer.filter(|it| it.epoch >= session.epoch) {
                let offset = self.end_of_markers(view, producer).await;
                searches.push(Search {
                    session,
                    tracer: Tracer::new(session.epoch),
                    offset,
                    bytes: 0,
                });
            }
        }
        // Compaction removes markers, and the records that they ended.
        let compacted_end = view.partition.log_summary().effective_compacted_end();
        let floor = view.offsets.start.max(compacted_end);
        let is_active =
            |it: &Search| !it.tracer.is_done() && it.offset > floor && it.bytes < SEARCH_BYTES_MAX;
        let mut window = WINDOW_MIN;
        while let Some(end) = searches.iter().filter(|it| is_active(it)).map(|it| it.offset).max() {
            let start = floor.max(end - window);
            let (batches, bytes) = self.read_window(view, start, end).await;
            window = match bytes < SEARCH_BYTES_MAX / 16 {
                true => WINDOW_MAX.min(2 * window),
                false => WINDOW_MIN.max(window / 2),
            };
            for search in searches.iter_mut().filter(|it| is_active(it) && it.offset > start) {
                let Some(batches) = &batches else {
                    search.bytes = SEARCH_BYTES_MAX;
                    continue;
                };
                let own = batches.get(&search.session.producer_id).into_iter().flatten().rev();
                let unseen = own.filter(|it| it.base_offset < search.offset);
                unseen.for_each(|batch| search.tracer.step(batch));
                (search.offset, search.bytes) = (start, search.bytes + bytes);
            }
        }
        searches.into_iter().map(|it| (it.session, it.tracer.finish(it.offset == 0))).collect()
    }

    /// The transactional batches that begin from `start` to `end`, by producer id, and the bytes that
    /// were read. There are none if some are unreadable, or too large.
    async fn read_window(
        &self,
        view: &ReplicaView,
        start: i64,
        end: i64,
    ) -> (Option<BTreeMap<i64, Vec<Summary>>>, usize) {
        let (mut batches, mut bytes, mut offset) = (BTreeMap::<i64, Vec<_>>::new(), 0, start);
        let scanned = self.reader.scan(view, &mut offset, |batch| {
            bytes += batch.header.size;
            let summary = Summary::of(batch).filter(|it| (start..end).contains(&it.base_offset));
            summary.into_iter().for_each(|it| batches.entry(it.producer_id).or_default().push(it));
            continue_if(batch.header.next_offset() < end && bytes < SEARCH_BYTES_MAX)
        });
        let is_whole = scanned.await.is_ok() && offset >= end;
        (is_whole.then_some(batches), bytes)
    }

    /// An offset soon after a producer's last marker. The partition may have had much traffic
    /// since, which the time index skips.
    async fn end_of_markers(&self, view: &ReplicaView, producer: &ActiveProducer) -> i64 {
        if let Some(first_offset) = producer.transaction_start {
            return first_offset.min(view.offsets.end);
        }
        let timestamp = producer.last_timestamp;
        let unflushed = view.partition.state().flushed_end().max(view.offsets.start);
        let hit = async { OnlineLog::of(&view.partition)?.offset_for_timestamp(timestamp).await };
        let hit = hit.await.ok().flatten();
        let (mut found, mut bytes, mut offset) = (None, 0, hit.map_or(unflushed, |it| it.offset));
        let scanned = self.reader.scan(view, &mut offset, |batch| {
            let header = &batch.header;
            let is_own = header.is_control() && header.producer_id == producer.producer_id;
            if is_own && header.max_timestamp >= timestamp {
                found = Some(header.next_offset());
            }
            // A few more bytes cover further markers of the same millisecond.
            bytes += if found.is_some() { 64 * header.size } else { header.size };
            continue_if(bytes < SEARCH_BYTES_MAX)
        });
        scanned.await.ok().and(found).unwrap_or(view.offsets.end)
    }
}

fn continue_if(condition: bool) -> ControlFlow<()> {
    if condition { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}

/// Mirrored transactions have no coordinator in this cluster.
fn open_transaction(producer: &ActiveProducer) -> Option<OpenTransaction> {
    let ActiveProducer { producer_id, epoch, last_timestamp, coordinator_epoch, .. } = *producer;
    let first_offset = producer.transaction_start.filter(|_| producer_id < PRODUCER_ID_MIN)?;
    let session = Session { producer_id, epoch };
    Some(OpenTransaction { session, first_offset, last_timestamp, coordinator_epoch })
}
