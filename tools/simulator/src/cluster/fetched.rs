//! Adds what consumers see to the history: records and log start offsets.

use super::Cluster;
use super::client::Client;
use crate::shared::{TopicPartition, payload, topic_name};
use crate::wire::Lost;
use checker::{Observation, OpId, OpKind, Outcome};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{BrokerId, ListOffsetsRequest};
use record::{AbortFilter, BatchView, Codec, Decompressor, Records};

/// The ListOffsets timestamp of the log start offset.
const EARLIEST: i64 = -2;

/// Reads the partitions of fetch responses.
#[derive(Default)]
pub struct RecordReader {
    decompressor: Decompressor,
    /// The offsets and values of the last partition read.
    pub records: Vec<(i64, u64)>,
}

impl RecordReader {
    /// Adds the records from `next` on to the history, and advances `next`.
    pub fn take(
        &mut self,
        cluster: &Cluster,
        op: OpId,
        at: &TopicPartition,
        response: &PartitionData,
        next: &mut i64,
    ) {
        let partition = cluster.partition_id(at);
        let aborted = response.aborted_transactions.iter().flatten();
        let mut filter = AbortFilter::new(aborted.map(|it| (it.producer_id.0, it.first_offset)));
        self.records.clear();
        for batch in record::batches(response.records.as_deref().unwrap_or_default()) {
            let Ok(batch) = batch else { break };
            if let Err(offset) = self.take_batch(cluster, &batch, &mut filter, *next) {
                cluster
                    .history
                    .borrow_mut()
                    .observe(op, Observation::Corrupt { partition, offset });
            }
            *next = batch.header.next_offset().max(*next);
        }
        let mut history = cluster.history.borrow_mut();
        for (offset, value) in &self.records {
            history.read(op, partition, *offset, *value);
        }
    }

    /// Fails with the offset of an invalid batch or record.
    fn take_batch(
        &mut self,
        cluster: &Cluster,
        batch: &BatchView<'_>,
        filter: &mut AbortFilter,
        from: i64,
    ) -> Result<(), i64> {
        let base = batch.header.base_offset;
        batch.verify_crc().map_err(|_| base)?;
        let plain = match batch.header.attributes.codec().map_err(|_| base)? {
            Codec::None => batch.records_bytes(),
            codec => {
                self.decompressor.decompress(codec, batch.records_bytes()).map_err(|_| base)?
            }
        };
        let records = Records::new(&batch.header, plain);
        if records.clone().count() as i64 != from.max(batch.header.next_offset()) - from.min(base) {
            cluster.mark("a consumer skipped compacted records");
        }
        if !filter.is_visible(batch) {
            return Ok(());
        }
        for read in records.clone() {
            let read = read.map_err(|_| base)?;
            let offset = records.offset_of(&read);
            if offset >= from {
                let value = read.value.unwrap_or_default();
                let number = value.first_chunk().map(|n| u64::from_be_bytes(*n));
                let number = number.filter(|n| payload(*n, cluster.plan.value_bytes) == value);
                self.records.push((offset, number.ok_or(offset)?));
            }
        }
        Ok(())
    }
}

/// Asks the leader for the log start offset; `None` if it responds with an error. A `leader_epoch`
/// of -1 is not checked.
pub async fn list_log_start(
    client: &mut Client,
    process: u32,
    at: &TopicPartition,
    leader_epoch: i32,
) -> Result<Option<i64>, Lost> {
    let cluster = client.cluster.clone();
    let part = ListOffsetsPartition::default()
        .with_partition_index(at.1)
        .with_current_leader_epoch(leader_epoch)
        .with_timestamp(EARLIEST);
    let topic =
        ListOffsetsTopic::default().with_name(topic_name(&at.0)).with_partitions(vec![part]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let (deleted, op) = (cluster.deletion(at).done, cluster.begin(process, OpKind::Observe));
    let response = client.send_to_leader(at, &request).await;
    let response = response.inspect_err(|_| cluster.end(op, Outcome::Info))?;
    let reported = &response.topics[0].partitions[0];
    if reported.error_code != 0 {
        cluster.end(op, Outcome::Fail);
        return Ok(None);
    }
    observe_log_start(&cluster, op, at, reported.offset, deleted);
    cluster.end(op, Outcome::Ok);
    Ok(Some(reported.offset))
}

/// Records a leader's log start offset. The deletion up to `deleted`, which was acknowledged before
/// the request was sent, must hold for all later leaders.
pub fn observe_log_start(
    cluster: &Cluster,
    op: OpId,
    at: &TopicPartition,
    start: i64,
    deleted: i64,
) {
    let partition = cluster.partition_id(at);
    cluster.history.borrow_mut().observe(op, Observation::LogStart { partition, offset: start });
    if start < deleted {
        cluster.violation(format!("{at:?} begins at {start}, but was deleted up to {deleted}"));
    }
}

/// The position after `next` was out of range: the log start offset, which must be greater.
pub fn resume_at(cluster: &Cluster, at: &TopicPartition, start: i64, next: i64) -> i64 {
    if start <= next {
        cluster.violation(format!("{at:?} begins at {start}, but {next} was out of range"));
    }
    cluster.mark("a consumer resumed at the log start offset");
    start.max(next)
}
