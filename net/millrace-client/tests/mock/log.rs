//! A partition that all brokers share, with Kafka's checks of producer sequences.

use std::collections::BTreeMap;

use protocol::ErrorCode;
use record::{BatchBuilder, BatchHeader, BatchView, Codec, Decompressor, EndTxnMarker};

const REMEMBERED_BATCHES: usize = 5;

#[derive(Default)]
pub struct Log {
    pub leader: i32,
    pub epoch: i32,
    pub start_offset: i64,
    pub batches: Vec<Vec<u8>>,
    /// The topic's `max.message.bytes`.
    pub batch_bytes_max: Option<usize>,
    /// Whether a gap gets a retriable error, as from Millrace after it has rejected a batch.
    pub awaits_retry: bool,
    /// The producer id and first offset of each aborted transaction.
    pub aborted: Vec<(i64, i64)>,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, i64>,
    producers: BTreeMap<i64, Vec<BatchHeader>>,
}

/// A batch without a producer, with the numbers as values.
pub fn batch(numbers: impl IntoIterator<Item = u64>, codec: Codec) -> Vec<u8> {
    let mut builder = BatchBuilder::new().codec(codec);
    for number in numbers {
        builder.push(0, None, Some(&number.to_be_bytes()), &[]).unwrap();
    }
    builder.finish().unwrap().to_vec()
}

pub fn header(batch: &[u8]) -> BatchHeader {
    BatchHeader::parse(batch).unwrap()
}

impl Log {
    pub fn end_offset(&self) -> i64 {
        self.batches.last().map_or(self.start_offset, |batch| header(batch).next_offset())
    }

    pub fn stable_offset(&self) -> i64 {
        self.open.values().copied().min().unwrap_or(self.end_offset())
    }

    /// Where the records of `epoch` and earlier ones end.
    pub fn end_of_epoch(&self, epoch: i32) -> i64 {
        let mut headers = self.batches.iter().map(|batch| header(batch));
        let later = headers.find(|header| header.partition_leader_epoch > epoch);
        later.map_or(self.end_offset(), |header| header.base_offset)
    }

    pub fn elect(&mut self, leader: i32) {
        (self.leader, self.epoch) = (leader, self.epoch + 1);
    }

    pub fn push(&mut self, mut batch: Vec<u8>) -> BatchHeader {
        record::stamp(&mut batch, self.end_offset(), self.epoch);
        let header = header(&batch);
        if header.is_transactional() && !header.is_control() {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        }
        self.batches.push(batch);
        header
    }

    pub fn append(&mut self, batch: &[u8]) -> Result<i64, ErrorCode> {
        let new = record::BatchView::parse(batch).unwrap();
        new.verify_crc().unwrap();
        let new = new.header;
        if self.batch_bytes_max.is_some_and(|bytes_max| batch.len() > bytes_max) {
            return Err(ErrorCode::MessageTooLarge);
        }
        let known = self.producers.entry(new.producer_id).or_default();
        let name = |it: &BatchHeader| (it.producer_epoch, it.base_sequence, it.records_count);
        if let Some(earlier) = known.iter().find(|earlier| name(earlier) == name(&new)) {
            return Ok(earlier.base_offset);
        }
        // Like Kafka, it takes any sequence from a producer that it does not know.
        if let Some(last) = known.last() {
            let is_same_epoch = last.producer_epoch == new.producer_epoch;
            if new.producer_epoch < last.producer_epoch {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            if new.base_sequence != if is_same_epoch { last.last_sequence() + 1 } else { 0 } {
                return Err(match self.awaits_retry {
                    true => ErrorCode::NotLeaderOrFollower,
                    false => ErrorCode::OutOfOrderSequenceNumber,
                });
            }
        }
        if new.base_offset > 0 && new.base_offset - 1 != self.end_offset() {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let stored = self.push(batch.to_vec());
        let known = self.producers.entry(new.producer_id).or_default();
        known.retain(|earlier| earlier.producer_epoch == new.producer_epoch);
        known.push(stored);
        known.drain(..known.len().saturating_sub(REMEMBERED_BATCHES));
        Ok(stored.base_offset)
    }

    pub fn end_transaction(&mut self, producer_id: i64, commit: bool) {
        if let Some(first_offset) = self.open.remove(&producer_id) {
            self.aborted.extend((!commit).then_some((producer_id, first_offset)));
            let marker = EndTxnMarker { commit, coordinator_epoch: 0 };
            self.push(marker.batch(producer_id, 0, 0).unwrap());
        }
    }

    /// The offset and number of each record, those of aborted transactions too.
    pub fn records(&self) -> Vec<(i64, u64)> {
        let (mut all, mut decompressor) = (Vec::new(), Decompressor::default());
        for batch in self.batches.iter().map(|batch| BatchView::parse(batch).unwrap()) {
            let records = batch.plain_records(&mut decompressor).unwrap().map(Result::unwrap);
            all.extend(records.filter(|_| !batch.header.is_control()).map(|record| {
                let number = u64::from_be_bytes(record.value.unwrap()[..8].try_into().unwrap());
                (batch.header.base_offset + i64::from(record.offset_delta), number)
            }));
        }
        all
    }

    pub fn numbers(&self) -> Vec<u64> {
        self.records().into_iter().map(|(_, number)| number).collect()
    }
}
