//! Produce: one topic, acks=all. Large batches are sent without copying.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use protocol::produce::{ProducePart, encode_produce_request, read_produce_response};
use protocol::{ApiKey, Uuid};
use record::BatchBuilder;

const VERSION: i16 = 11;
/// Smaller requests are copied into one buffer, which costs less than a vectored write.
const ONE_PIECE_BYTES_MAX: usize = 4 << 10;

pub struct PartitionBatch {
    pub partition: i32,
    pub batch: Bytes,
}

/// The request as segments of one frame.
pub fn encode_produce(correlation: i32, topic: &str, batches: &[PartitionBatch]) -> Vec<Bytes> {
    let part = |b: &PartitionBatch| {
        let records = b.batch.clone();
        ProducePart { topic, topic_id: Uuid::nil(), index: b.partition, records }
    };
    let parts: Vec<ProducePart<'_>> = batches.iter().map(part).collect();
    let header = super::header::header(ApiKey::Produce, VERSION, correlation);
    let frame = encode_produce_request(&header, None, -1, 30_000, &parts);
    match frame.iter().map(Bytes::len).sum::<usize>() <= ONE_PIECE_BYTES_MAX {
        true => vec![frame.concat().into()],
        false => frame,
    }
}

impl super::Admin {
    /// Sends one request with `batch` for each of the partitions. Returns the errors.
    pub fn produce_to_all(
        &mut self,
        topic: &str,
        partitions: std::ops::Range<i32>,
        batch: &Bytes,
    ) -> Result<Vec<i16>> {
        let batches: Vec<_> = partitions
            .map(|partition| PartitionBatch { partition, batch: batch.clone() })
            .collect();
        self.send(&encode_produce(1, topic, &batches).concat())?;
        let mut errors = Vec::new();
        parse_produce(&self.receive()?, |code| errors.extend((code != 0).then_some(code)))?;
        Ok(errors)
    }

    /// Produces one small record until it is acknowledged, and returns its offset.
    pub fn produce_until_acknowledged(
        &mut self,
        topic: &str,
        partition: i32,
        limit: Duration,
    ) -> Result<i64> {
        self.retry_on_leader(topic, partition, limit, |node| {
            let mut builder = BatchBuilder::new();
            builder.push(crate::clock::wall_ms(), None, Some(&[7; 100]), &[])?;
            let batch = Bytes::from(builder.finish()?.to_vec());
            node.send(&encode_produce(5, topic, &[PartitionBatch { partition, batch }]).concat())?;
            let mut result = None;
            read_produce_response(&node.receive()?, VERSION, |it| result = Some(it))?;
            let result = result.context("the produce response has no partition")?;
            Ok(if result.error_code == 0 { Ok(result.base_offset) } else { Err(result.error_code) })
        })
        .context("a record was not acknowledged")
    }
}

/// Calls `each` with the error code of every partition.
pub fn parse_produce(frame: &[u8], mut each: impl FnMut(i16)) -> Result<()> {
    read_produce_response(frame, VERSION, |result| each(result.error_code))?;
    Ok(())
}
