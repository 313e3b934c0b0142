//! Ends the transactions whose markers the source's cleaner removed before they were copied.
//!
//! A cleaner removes a marker some time after all records of its transaction. A mirror that copied
//! those records and then lagged would keep the transaction open, and the producer's next marker
//! would decide it, possibly committing aborted records. So when a response has a gap, the source
//! is asked whether it still has a record of each open transaction. If it does, the marker was not
//! in the gap. If not, all of them were aborted or superseded, and an abort marker in the gap hides
//! exactly what the source has removed.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::FetchResponse;
use record::mirrored::{PRODUCER_ID_MIN, is_gap, stored_producer_id};
use record::{BatchView, EndTxnMarker};
use replica::{ActiveProducer, Partitions};

use super::position::valid_batches;
use super::session::{Member, single_request};
use crate::error::{Divergence, SourceError};
use crate::source::Connection;

/// The first gap of a response, and the transactions that may have ended in it.
pub(super) struct Gap {
    offsets: Range<i64>,
    /// The batches without records that cover a part of it.
    bytes: Range<usize>,
    /// By their id in the mirror.
    open: BTreeMap<i64, ActiveProducer>,
}

impl Gap {
    /// `None` unless a transaction is open in the mirror and the response leaves its fate unknown.
    pub(super) fn in_response(
        partitions: &Partitions,
        member: &Member,
        records: &[u8],
    ) -> Option<Gap> {
        let partition = partitions.get(member.cursor.id)?;
        let state = partition.state();
        if state.producers().is_empty() {
            return None;
        }
        let gap = Gap::first(records, member.position.end)?;
        gap.with_open(records, member.position.end, state.producers().active())
    }

    fn first(records: &[u8], mut end: i64) -> Option<Gap> {
        let (mut bytes, mut gap_end) = (0..0, end);
        for batch in valid_batches(records) {
            let header = &batch.header;
            if is_gap(header, batch.bytes()) {
                (bytes.end, gap_end) = (bytes.end + header.size, gap_end.max(header.next_offset()));
            } else if header.base_offset > end {
                gap_end = header.base_offset;
                break;
            } else {
                end = end.max(header.next_offset());
                (bytes, gap_end) = (bytes.end + header.size..bytes.end + header.size, end);
            }
        }
        (gap_end > end).then(|| Gap { offsets: end..gap_end, bytes, open: BTreeMap::new() })
    }

    fn with_open(
        mut self,
        records: &[u8],
        end: i64,
        producers: Vec<ActiveProducer>,
    ) -> Option<Gap> {
        let open = producers.into_iter().filter(|it| it.transaction_start.is_some());
        self.open = open.map(|it| (it.producer_id, it)).collect();
        // Before the gap, a marker ends the transaction, and a record shows that it is still there.
        for batch in valid_batches(&records[..self.bytes.start]) {
            if batch.header.base_offset >= end && batch.header.is_transactional() {
                self.open.remove(&stored_producer_id(batch.header.producer_id));
            }
        }
        (!self.open.is_empty()).then_some(self)
    }

    /// Drops the transactions of which the source still has a record. The inner error concerns only
    /// this partition.
    pub(super) async fn search_source(
        &mut self,
        connection: &mut Connection,
        version: i16,
        member: &Member,
        source_start: i64,
    ) -> Result<Result<(), SourceError>, SourceError> {
        let mut offset = source_start;
        while let Some(first) = self.open.values().filter_map(|it| it.transaction_start).min() {
            offset = offset.max(first);
            if offset >= member.position.end {
                break;
            }
            connection.send(&single_request(member, version, offset), version).await?;
            let response: FetchResponse = connection.receive(version).await?;
            let data = response.responses.first().and_then(|topic| topic.partitions.first());
            let before = offset;
            for batch in
                valid_batches(data.and_then(|it| it.records.as_deref()).unwrap_or_default())
            {
                offset = offset.max(batch.header.next_offset());
                self.note(&batch, member.position.end);
            }
            if offset == before {
                let code = data.map(|it| it.error_code).filter(|code| *code != 0);
                let code = code.unwrap_or(ErrorCode::OffsetNotAvailable.code());
                return Ok(Err(SourceError::Rejected { what: "Fetch".to_owned(), code }));
            }
        }
        Ok(Ok(()))
    }

    fn note(&mut self, batch: &BatchView<'_>, end: i64) {
        let header = &batch.header;
        if header.is_transactional() && !header.is_control() && header.records_count > 0 {
            let id = stored_producer_id(header.producer_id);
            let start = self.open.get(&id).and_then(|it| it.transaction_start);
            if start.is_some_and(|start| header.last_offset() >= start && header.base_offset < end)
            {
                self.open.remove(&id);
            }
        }
    }

    /// The response with an abort marker in the gap for each transaction that remains.
    pub(super) fn close(self, records: &Bytes, now_ms: i64) -> Result<Bytes, Divergence> {
        if self.open.is_empty() {
            return Ok(records.clone());
        }
        if (self.offsets.end - self.offsets.start) < self.open.len() as i64 {
            return Err(Divergence::MarkerRemoved { offset: self.offsets.start });
        }
        let mut closed = records[..self.bytes.start].to_vec();
        for (offset, producer) in self.offsets.zip(self.open.values()) {
            let marker = EndTxnMarker {
                commit: false,
                coordinator_epoch: producer.coordinator_epoch.max(0),
            };
            // The append maps the id again.
            let source_id = producer.producer_id - PRODUCER_ID_MIN;
            let mut batch =
                marker.batch(source_id, producer.epoch, now_ms).expect("a marker is small");
            record::stamp(&mut batch, offset, 0);
            closed.extend(batch);
        }
        closed.extend_from_slice(&records[self.bytes.end..]);
        Ok(closed.into())
    }
}

#[cfg(test)]
mod tests {
    use record::{BatchBuilder, ProducerFields};

    use super::*;

    fn data(offset: i64, producer_id: i64) -> Vec<u8> {
        let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 };
        let mut batch =
            BatchBuilder::new().base_offset(offset).transactional(true).producer(producer);
        batch.push(1, Some(b"k"), Some(b"v"), &[]).unwrap();
        batch.finish().unwrap().to_vec()
    }

    /// The gap of a response for a mirror that ends at 10, with open transactions from offset 5.
    fn gap(records: &[u8], producers: &[i64]) -> Option<Gap> {
        let open = producers.iter().map(|id| ActiveProducer {
            producer_id: stored_producer_id(*id),
            epoch: 0,
            last_sequence: 0,
            last_timestamp: 0,
            coordinator_epoch: -1,
            transaction_start: Some(5),
        });
        Gap::first(records, 10)?.with_open(records, 10, open.collect())
    }

    #[test]
    fn only_a_transaction_that_the_source_has_removed_is_aborted_in_the_gap() {
        let filler = replica::without_records(11, 3, 0).to_vec();
        let records = Bytes::from([data(10, 1), filler, data(20, 2)].concat());
        let mut gap = gap(&records, &[1, 2, 3]).unwrap();
        assert_eq!(gap.offsets, 11..20);
        // Producer 2 has records only before and after its open transaction.
        for batch in [data(4, 2), data(6, 3), data(20, 2)] {
            gap.note(&BatchView::parse(&batch).unwrap(), 10);
        }
        let closed = gap.close(&records, 0).unwrap();
        let describe = |it: BatchView<'_>| {
            (
                it.header.base_offset,
                it.header.producer_id,
                EndTxnMarker::of(it.bytes()).map(|it| it.commit),
            )
        };
        let batches: Vec<_> = valid_batches(&closed).map(describe).collect();
        assert_eq!(batches, [(10, 1, None), (11, 2, Some(false)), (20, 2, None)]);
    }

    #[test]
    fn a_response_without_a_gap_needs_nothing_and_a_gap_without_room_is_an_error() {
        assert!(gap(&[data(9, 1), data(10, 2)].concat(), &[1]).is_none());
        let records = Bytes::from(data(11, 9));
        let closed = gap(&records, &[1, 2]).unwrap().close(&records, 0);
        assert_eq!(closed, Err(Divergence::MarkerRemoved { offset: 10 }));
    }
}
