//! Builds batches, and sends those that are not in the history.

use crate::shared::payload;
use crate::wire::{Connection, Lost};
use bytes::Bytes;
use protocol::messages::ProduceResponse;
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, RequestHeader, Uuid};
use record::{BatchBuilder, ProducerFields};
use runtime::time::wall_clock_ms;

/// A batch with one record for each of `values`.
pub fn build(values: &[u64], producer: ProducerFields, bytes_max: u64) -> Bytes {
    build_keyed(BatchBuilder::new().producer(producer), values, |_| None, bytes_max)
}

/// A batch of one record whose value has exactly `bytes`.
#[cfg(test)]
pub fn of_size(bytes: usize) -> Bytes {
    let mut batch = BatchBuilder::new();
    batch.push(wall_clock_ms(), None, Some(&vec![b'v'; bytes]), &[]).unwrap();
    Bytes::copy_from_slice(batch.finish().unwrap())
}

/// Like [`build`], with a key for each value for which `key` returns one.
pub fn build_keyed(
    mut batch: BatchBuilder,
    values: &[u64],
    key: impl Fn(u64) -> Option<u64>,
    bytes_max: u64,
) -> Bytes {
    for value in values {
        let (key, value) = (key(*value).map(u64::to_be_bytes), payload(*value, bytes_max));
        let pushed =
            batch.push(wall_clock_ms(), key.as_ref().map(|key| &key[..]), Some(&value), &[]);
        pushed.expect("a small record");
    }
    Bytes::copy_from_slice(batch.finish().expect("a small batch"))
}

/// Sends a batch once; returns the error code and base offset.
pub async fn send_once(
    connection: &mut Connection,
    (topic, index): &(String, i32),
    records: Bytes,
) -> Result<(i16, i64), Lost> {
    let header = connection.header(ApiKey::Produce);
    let part = ProducePart { topic, topic_id: Uuid::nil(), index: *index, records };
    connection.send(encode_produce_request(&header, None, -1, 10_000, &[part])).await?;
    let response = connection.receive(&header).await?;
    Ok(read_one(response, &header))
}

/// The error code and base offset in the response for a single batch.
pub fn read_one(response: Bytes, header: &RequestHeader) -> (i16, i64) {
    let response = protocol::decode_response::<ProduceResponse>(response, header.api_version);
    let (_, response) =
        response.unwrap_or_else(|cause| panic!("invalid Produce response: {cause}"));
    let part = &response.responses[0].partition_responses[0];
    (part.error_code, part.base_offset)
}
