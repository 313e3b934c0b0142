//! What a consumer gets from a partition if it seeks past every offset at which a fetch fails.
//!
//! These reads are not part of the history, which would report the losses that a scenario causes.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use local_store::cleaner::trimmed_batch;
use protocol::ErrorCode;
use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use record::{AbortFilter, BatchView};
use runtime::time::{sleep, timeout};

use crate::cluster::client::Client;
use crate::cluster::partition_view::{EARLIEST, LATEST, PartitionView};
use crate::cluster::{Cluster, TopicPartition};
use crate::shared::{RETRY_PAUSE, topic_name};

const READ_TIMEOUT: Duration = Duration::from_secs(180);
/// From its checksum on, a batch is protected without an index.
const CHECKSUM_AT: usize = 17;

/// The isolation level of a fetch.
#[derive(Clone, Copy)]
pub enum Isolation {
    Uncommitted = 0,
    Committed = 1,
}

/// The batches that an application gets, by base offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents(BTreeMap<i64, Bytes>);

impl Contents {
    /// Reads the partition from its start to its end.
    pub async fn fetch(
        cluster: &Rc<Cluster>,
        at: &TopicPartition,
        isolation: Isolation,
    ) -> Result<Contents, String> {
        let (mut client, mut contents) = (Client::new(cluster), Contents::default());
        let mut offset = offset_of(&mut client, at, EARLIEST).await;
        let end = offset_of(&mut client, at, LATEST).await;
        let read = async {
            while offset < end {
                let response = fetch(&mut client, at, offset, isolation).await;
                match response.as_ref().and_then(|it| ErrorCode::from_code(it.error_code)) {
                    Some(ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError) => offset += 1,
                    _ => match response.and_then(|response| contents.add_response(&response)) {
                        Some(next) => offset = next,
                        None => {
                            client.forget_leaders();
                            sleep(RETRY_PAUSE).await;
                        }
                    },
                }
            }
        };
        let finished = timeout(READ_TIMEOUT, read).await;
        finished.map_err(|_| format!("a consumer of {at:?} is stuck at offset {offset}"))?;
        Ok(contents)
    }

    /// Returns the offset after the response's batches, if it has any.
    fn add_response(&mut self, response: &PartitionData) -> Option<i64> {
        let aborted = response.aborted_transactions.iter().flatten();
        let mut filter = AbortFilter::new(aborted.map(|it| (it.producer_id.0, it.first_offset)));
        let mut next = None;
        for batch in record::batches(response.records.as_deref()?).map_while(Result::ok) {
            if filter.is_visible(&batch) {
                self.add(&batch);
            }
            next = Some(batch.header.next_offset());
        }
        next
    }

    pub fn add(&mut self, batch: &BatchView<'_>) {
        let checked = Bytes::copy_from_slice(&batch.bytes()[CHECKSUM_AT..]);
        self.0.insert(batch.header.base_offset, checked);
    }

    /// Keeps the batches that `is_kept` accepts by their base offset and their checked bytes.
    pub fn retain(&mut self, is_kept: impl Fn(i64, &[u8]) -> bool) {
        self.0.retain(|offset, checked| is_kept(*offset, checked));
    }

    /// The same batches, without the deleted records in the one that has the log start offset. Replicas
    /// and uploads erase those at different times.
    pub fn trimmed_at(&self, start: i64) -> Contents {
        let mut contents = self.clone();
        if let Some((base_offset, checked)) = self.0.range(..start).next_back()
            && let Some(trimmed) =
                trimmed_batch(&whole_batch(*base_offset, checked), start).expect("a whole batch")
        {
            contents.add(&BatchView::parse(&trimmed).expect("a whole batch"));
        }
        contents
    }

    /// Whether the batch at `offset` has these records.
    pub fn has(&self, offset: i64, records: &[u8]) -> bool {
        self.0.get(&offset).is_some_and(|batch| batch.ends_with(records))
    }

    /// Whether a batch has the record at `offset`.
    pub fn covers(&self, offset: i64) -> bool {
        self.0.range(..=offset).next_back().is_some_and(|(base, checked)| {
            let last_offset_delta = i32::from_be_bytes(checked[6..10].try_into().expect("4 bytes"));
            offset <= base + i64::from(last_offset_delta)
        })
    }

    /// The base offsets of the batches that have records of a transaction.
    pub fn transactional(&self) -> impl Iterator<Item = i64> {
        let is_selected = |checked: &Bytes| {
            let attributes = record::Attributes(i16::from_be_bytes([checked[4], checked[5]]));
            attributes.is_transactional() && checked.len() + CHECKSUM_AT > record::layout::RECORDS
        };
        self.0.iter().filter(move |(_, checked)| is_selected(checked)).map(|(offset, _)| *offset)
    }

    /// The latest value of each key, without the deleted ones.
    pub fn values(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut values = BTreeMap::new();
        for (base_offset, checked) in &self.0 {
            let bytes = whole_batch(*base_offset, checked);
            let batch = BatchView::parse(&bytes).expect("a whole batch");
            for record in batch.records().expect("it is not compressed").flatten() {
                let key = record.key.unwrap_or_default().to_vec();
                match record.value {
                    Some(value) => values.insert(key, value.to_vec()),
                    None => values.remove(&key),
                };
            }
        }
        values
    }

    /// The first base offset among `offsets` whose batch `other` does not have.
    pub fn first_missing_from(
        &self,
        other: &Contents,
        offsets: impl RangeBounds<i64>,
    ) -> Option<i64> {
        let mut own = self.0.iter().filter(|(offset, _)| offsets.contains(offset));
        own.find(|(offset, batch)| other.0.get(offset) != Some(batch)).map(|(offset, _)| *offset)
    }
}

/// Puts a header with the leader epoch 0 before the checked bytes of a batch.
fn whole_batch(base_offset: i64, checked: &[u8]) -> Vec<u8> {
    let length = (checked.len() + CHECKSUM_AT - record::layout::LOG_OVERHEAD) as u32;
    [&base_offset.to_be_bytes()[..], &length.to_be_bytes(), &[0, 0, 0, 0, 2], checked].concat()
}

/// Retries ListOffsets until the leader responds.
pub async fn offset_of(client: &mut Client, at: &TopicPartition, timestamp: i64) -> i64 {
    loop {
        let view = PartitionView::from_leader(client, at).await;
        if let Some(offset) = view.offset(client, at, timestamp).await {
            return offset;
        }
        client.forget_leaders();
        sleep(RETRY_PAUSE).await;
    }
}

/// One fetch from the leader.
pub async fn fetch(
    client: &mut Client,
    at: &TopicPartition,
    offset: i64,
    isolation: Isolation,
) -> Option<PartitionData> {
    let partition = FetchPartition::default()
        .with_partition(at.1)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << client.cluster.below(18));
    let topic =
        FetchTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_isolation_level(isolation as i8)
        .with_min_bytes(1)
        .with_max_wait_ms(500)
        .with_topics(vec![topic]);
    let leader = client.leader(at).await;
    client.send_request(leader, &request).await.ok()?.responses.pop()?.partitions.pop()
}
