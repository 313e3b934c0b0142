//! Sends Fetch requests without a session, and decodes the records of their responses.

use crate::connection::Connection;
use crate::error::ClientError;
use crate::reading::{Isolation, ReadRecord};
use crate::scanner::ScannedRecord;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::messages::{BrokerId, FetchRequest, FetchResponse};
use record::{BatchError, BatchView, Decompressor, FetchedBatch, FetchedBatches, Record, Records};
use std::ops::ControlFlow;

/// The wait for new records, summed over all leaders.
pub(crate) const WAIT_MS: i32 = 500;
const RESPONSE_BYTES: i32 = 16 * 1024 * 1024;
const PARTITION_BYTES: i32 = 1024 * 1024;
/// A batch is at most this large once it is decompressed.
const BATCH_BYTES_MAX: usize = 256 * 1024 * 1024;
/// From version 13 on topics are named by id only.
const BY_NAME_MAX: i16 = 12;
/// The session epoch of a full fetch request without a session.
const NO_SESSION: i32 = -1;

pub(crate) fn partition(index: i32, offset: i64) -> FetchPartition {
    FetchPartition::default()
        .with_partition(index)
        .with_current_leader_epoch(-1)
        .with_fetch_offset(offset)
        .with_log_start_offset(-1)
        .with_partition_max_bytes(PARTITION_BYTES)
}

pub(crate) fn send(
    leader: &mut Connection,
    topics: Vec<FetchTopic>,
    isolation: Isolation,
    wait_ms: i32,
) -> Result<Vec<FetchableTopicResponse>, ClientError> {
    Ok(exchange(leader, topics, isolation, wait_ms)?.responses)
}

/// Like [`send`], but returns the whole response.
pub(crate) fn exchange(
    leader: &mut Connection,
    topics: Vec<FetchTopic>,
    isolation: Isolation,
    wait_ms: i32,
) -> Result<FetchResponse, ClientError> {
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(isolation as i8)
        .with_max_wait_ms(wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(RESPONSE_BYTES)
        .with_session_id(0)
        .with_session_epoch(NO_SESSION)
        .with_topics(topics);
    let response = leader.call_up_to(&request, BY_NAME_MAX)?;
    let names = || request.topics.iter().map(|it| it.topic.as_str()).collect::<Vec<_>>().join(", ");
    ClientError::check(|| format!("read {}", names()), response.error_code, None)?;
    Ok(response)
}

pub(crate) type Visit<'a> = &'a mut dyn FnMut(&ScannedRecord<'_>) -> ControlFlow<()>;

pub(crate) struct Decoder {
    decompressor: Decompressor,
    /// Bytes of records so far, after decompression.
    pub decoded_bytes: usize,
}

impl Decoder {
    pub fn new() -> Self {
        Self { decompressor: Decompressor::new(BATCH_BYTES_MAX), decoded_bytes: 0 }
    }

    /// Appends a partition's records from offset `next` on, and advances `next` past them.
    pub fn decode(
        &mut self,
        topic: &str,
        found: PartitionData,
        next: &mut i64,
        records: &mut Vec<ReadRecord>,
    ) -> Result<(), ClientError> {
        let partition = found.partition_index;
        self.visit(topic, found, next, &mut |record| {
            let headers = record.headers().map(|(name, value)| {
                (String::from_utf8_lossy(name).into_owned(), value.map(<[u8]>::to_vec))
            });
            records.push(ReadRecord {
                partition,
                offset: record.offset,
                timestamp_ms: record.timestamp_ms,
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                headers: headers.collect(),
            });
            ControlFlow::Continue(())
        })
    }

    /// Like [`Self::decode`], without copying. `visit` may end it after any record.
    pub fn visit(
        &mut self,
        topic: &str,
        found: PartitionData,
        next: &mut i64,
        visit: Visit<'_>,
    ) -> Result<(), ClientError> {
        let partition = found.partition_index;
        ClientError::check(|| format!("read {topic}-{partition}"), found.error_code, None)?;
        let decoded = self.visit_batches(found, next, visit);
        decoded.map_err(|cause| ClientError::Records { topic: topic.to_owned(), partition, cause })
    }

    fn visit_batches(
        &mut self,
        found: PartitionData,
        next: &mut i64,
        visit: Visit<'_>,
    ) -> Result<(), BatchError> {
        let bytes = found.records.unwrap_or_default();
        let aborted = found.aborted_transactions.into_iter().flatten();
        let aborted = aborted.map(|it| (it.producer_id.0, it.first_offset));
        for fetched in FetchedBatches::new(&bytes, *next, aborted) {
            let FetchedBatch { batch, has_records } = fetched?;
            if has_records && self.visit_batch(&batch, next, visit)?.is_break() {
                break;
            }
            *next = batch.header.next_offset();
        }
        Ok(())
    }

    /// Advances `next` with each record, so that an invalid one does not repeat those before it.
    fn visit_batch(
        &mut self,
        batch: &BatchView<'_>,
        next: &mut i64,
        visit: Visit<'_>,
    ) -> Result<ControlFlow<()>, BatchError> {
        let codec = batch.header.attributes.codec()?;
        let plain = self.decompressor.decompress(codec, batch.records_bytes())?;
        self.decoded_bytes += plain.len();
        let all = Records::new(&batch.header, plain);
        let (places, from) = (all.clone(), *next);
        for read in all {
            let read = read?;
            let (offset, timestamp_ms) = (places.offset_of(&read), places.timestamp_of(&read));
            let Record { size, key, value, headers, .. } = read;
            let record = ScannedRecord { offset, timestamp_ms, size, key, value, headers };
            if offset >= from {
                *next = offset.saturating_add(1);
                if visit(&record).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}
