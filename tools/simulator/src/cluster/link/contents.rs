//! Reads a source partition and its mirror in full, and compares them.

use crate::cluster::TopicPartition;
use crate::cluster::client::Client;
use crate::cluster::partition_view::{EARLIEST, PartitionView};
use crate::cluster::single_records::fetch;
use crate::cluster::topic_kind::TopicKind;
use crate::shared::RETRY_PAUSE;
use protocol::messages::fetch_response::PartitionData;
use record::{AbortFilter, Decompressor};
use runtime::time::sleep;
use std::collections::BTreeMap;

/// The key, value and timestamp.
type Record = (Option<Vec<u8>>, Option<Vec<u8>>, i64);

/// What a `read_committed` consumer gets from a partition.
#[derive(Default)]
pub struct Contents {
    pub start: i64,
    pub end: i64,
    records: BTreeMap<i64, Record>,
}

impl Contents {
    /// Reads up to the high watermark, which waits for open transactions to end.
    pub async fn read(client: &mut Client, at: &TopicPartition) -> Contents {
        let (mut contents, mut decompressor) = (Contents::default(), Decompressor::new(1 << 24));
        loop {
            let view = PartitionView::from_leader(client, at).await;
            if let Some((leader, start)) = view.leader.zip(view.offset(client, at, EARLIEST).await)
            {
                (contents.start, contents.end) = (start, contents.end.max(start));
                while let Some(data) =
                    fetch(client, leader, view.leader_epoch, at, contents.end).await
                {
                    let before = contents.end;
                    contents.add(&data, &mut decompressor);
                    if contents.end >= data.high_watermark {
                        return contents;
                    }
                    if contents.end == before {
                        break;
                    }
                }
            }
            client.forget_leaders();
            sleep(RETRY_PAUSE).await;
        }
    }

    fn add(&mut self, data: &PartitionData, decompressor: &mut Decompressor) {
        let aborted = data.aborted_transactions.iter().flatten();
        let mut filter = AbortFilter::new(aborted.map(|it| (it.producer_id.0, it.first_offset)));
        for batch in record::batches(data.records.as_deref().unwrap_or_default()).flatten() {
            if filter.is_visible(&batch) {
                let all = batch.plain_records(decompressor).expect("a stored batch");
                for record in all.clone().map(|record| record.expect("a stored record")) {
                    let (key, value) =
                        (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec));
                    self.records
                        .insert(all.offset_of(&record), (key, value, all.timestamp_of(&record)));
                }
            }
            self.end = self.end.max(batch.header.next_offset());
        }
    }

    /// The value of the record at an offset.
    pub fn value_at(&self, offset: i64) -> Option<&[u8]> {
        self.records.get(&offset)?.1.as_deref()
    }

    /// Describes how this mirror differs from its source. An incomplete one may lack the end, and
    /// the transactions that its promotion aborted.
    pub fn difference(
        &self,
        source: &Contents,
        kind: TopicKind,
        completeness: Completeness,
    ) -> Option<String> {
        let start = self.start.max(source.start);
        if completeness == Completeness::Drained && self.end != source.end {
            return Some(format!("ends at {}, and its source at {}", self.end, source.end));
        }
        if self.start > source.start && kind != TopicKind::Retained {
            return Some(format!("starts at {}, and its source at {}", self.start, source.start));
        }
        let (ours, theirs) = (self.newest_of_keys(kind), source.newest_of_keys(kind));
        let is_superseded = |newest: &BTreeMap<&[u8], i64>, offset: i64, record: &Record| {
            record.0.as_deref().and_then(|key| newest.get(key)).is_some_and(|at| *at > offset)
        };
        for (offset, record) in self.records.range(start..) {
            match source.records.get(offset) {
                Some(original) if original == record => {}
                None if is_superseded(&theirs, *offset, record) => {}
                _ => {
                    return Some(format!("has a record at {offset} that its source does not have"));
                }
            }
        }
        let end = match completeness {
            Completeness::Drained => source.end,
            Completeness::Prefix => self.end,
            Completeness::Subset => start,
        };
        let mut wanted = source.records.range(start..end.max(start));
        let missing = wanted.find(|(offset, record)| {
            !self.records.contains_key(offset) && !is_superseded(&ours, **offset, record)
        });
        missing.map(|(offset, _)| format!("lacks offset {offset}"))
    }

    fn newest_of_keys(&self, kind: TopicKind) -> BTreeMap<&[u8], i64> {
        let records = self.records.iter().filter(|_| kind == TopicKind::Compacted);
        records.filter_map(|(offset, record)| Some((record.0.as_deref()?, *offset))).collect()
    }
}

/// How much of its source a promoted mirror must have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Completeness {
    Drained,
    /// Everything up to its own end.
    Prefix,
    Subset,
}
