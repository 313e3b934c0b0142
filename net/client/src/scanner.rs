//! Reads chosen ranges of a topic in small fetches, without copying the records and without waiting
//! for new ones.

use crate::client::{Client, name, narrowed, retry};
use crate::error::ClientError;
use crate::fetch::{self, Decoder};
use crate::reading::{Isolation, Start};
use protocol::messages::fetch_request::FetchTopic;
use protocol::messages::metadata_response::MetadataResponseTopic;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

/// One scan ends after this many bytes of records, however well they were compressed.
const VISITED_BYTES_MAX: usize = 16 << 20;

/// A record that borrows from its batch.
#[derive(Clone, Copy, Debug)]
pub struct ScannedRecord<'a> {
    pub offset: i64,
    pub timestamp_ms: i64,
    /// Its bytes in the uncompressed batch.
    pub size: usize,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub(crate) headers: record::Headers<'a>,
}

impl<'a> ScannedRecord<'a> {
    /// The names and values of the headers.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        self.headers.map(|header| (header.key, header.value))
    }
}

/// The result of one scan.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Scanned {
    /// Where to continue. It is the start of the range if a quota has throttled the fetch.
    pub next_offset: i64,
    /// The bytes of the batches that were read, after decompression.
    pub bytes: usize,
}

/// Reads those partitions of a topic that have a reachable leader.
pub struct Scanner<'a> {
    client: &'a mut Client,
    topic: MetadataResponseTopic,
    unavailable: Vec<i32>,
    isolation: Isolation,
    decoder: Decoder,
}

impl<'a> Scanner<'a> {
    /// A scanner of all partitions of a topic, or of one.
    pub fn open(
        client: &'a mut Client,
        topic: &str,
        partition: Option<i32>,
        isolation: Isolation,
    ) -> Result<Scanner<'a>, ClientError> {
        let mut topic = narrowed(client.topic(topic, false)?, partition)?;
        let (mut reachable, mut unavailable) = (BTreeMap::new(), Vec::new());
        topic.partitions.retain(|it| {
            let leader = it.leader_id.0;
            let reach = || leader >= 0 && client.node(leader).is_ok();
            let is_reachable = *reachable.entry(leader).or_insert_with(reach);
            unavailable.extend((!is_reachable).then_some(it.partition_index));
            is_reachable
        });
        Ok(Scanner { client, topic, unavailable, isolation, decoder: Decoder::new() })
    }

    /// The partitions that are left out.
    pub fn unavailable(&self) -> &[i32] {
        &self.unavailable
    }

    /// The offset of a position in each partition.
    pub fn offsets(&mut self, position: Start) -> Result<BTreeMap<i32, i64>, ClientError> {
        retry(|| {
            let offsets = self.client.offsets_from(&self.topic, position, self.isolation);
            self.client.refresh_leaders(&mut self.topic, &offsets);
            offsets
        })
    }

    /// Fetches about `bytes_max` at the start of `range`, and passes the records within the range to
    /// `visit` until that breaks.
    pub fn scan(
        &mut self,
        partition: i32,
        range: Range<i64>,
        bytes_max: i32,
        visit: &mut dyn FnMut(&ScannedRecord<'_>) -> ControlFlow<()>,
    ) -> Result<Scanned, ClientError> {
        let topic = self.topic.name.clone().unwrap_or_default().to_string();
        let wanted = fetch::partition(partition, range.start).with_partition_max_bytes(bytes_max);
        let wanted = FetchTopic::default().with_topic(name(&topic)).with_partitions(vec![wanted]);
        let known = self.topic.partitions.iter().find(|it| it.partition_index == partition);
        let no_leader = || ClientError::NoLeader { topic: topic.clone(), partition };
        let leader = self.client.node(known.ok_or_else(no_leader)?.leader_id.0)?;
        let response = fetch::exchange(leader, vec![wanted], self.isolation, 0)?;
        let (mut next, mut visited, before) = (range.start, 0, self.decoder.decoded_bytes);
        for found in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            self.decoder.visit(&topic, found, &mut next, &mut |record| {
                visited += record.size;
                let continues = record.offset < range.end && visit(record).is_continue();
                match continues && visited < VISITED_BYTES_MAX {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            })?;
        }
        // Compaction can leave no batch between an offset and the end of the log.
        let is_exhausted = next == range.start && response.throttle_time_ms == 0;
        let next_offset = if is_exhausted { range.end } else { next.min(range.end) };
        Ok(Scanned { next_offset, bytes: self.decoder.decoded_bytes - before })
    }
}
