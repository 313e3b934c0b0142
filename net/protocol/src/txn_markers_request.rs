//! WriteTxnMarkers request version 2, which `kafka-protocol` 0.18 lacks. Each marker has a new
//! field, the transaction version. The decoded request keeps one byte per marker in a single unknown
//! tagged field, because a map per marker would exceed the guard's estimate of memory.
//!
//! The guard has already validated the body; see [`crate::offset_requests`].

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};

use crate::header::str_bytes;
use crate::wire::{Reader, WireError, WriteWire};

/// First version with `TransactionVersion`.
pub(crate) const TRANSACTION_VERSION_FROM: i16 = 2;

/// Where a request keeps its transaction versions. No tag on the wire is negative.
const TRANSACTION_VERSION_TAG: i32 = -1;

/// The level of `transaction.version` under which the transaction of marker `index` ended.
pub fn transaction_version(request: &WriteTxnMarkersRequest, index: usize) -> i8 {
    let field = request.unknown_tagged_fields.get(&TRANSACTION_VERSION_TAG);
    field.and_then(|bytes| bytes.get(index)).map_or(0, |byte| byte.cast_signed())
}

pub(crate) fn decode(body: &Bytes) -> Result<WriteTxnMarkersRequest, WireError> {
    let mut r = Reader::new(body);
    let mut out = WriteTxnMarkersRequest::default();
    let markers = r.array_len(true)?;
    out.markers.reserve_exact(markers);
    let mut versions = Vec::with_capacity(markers);
    for _ in 0..markers {
        let mut marker = WritableTxnMarker::default()
            .with_producer_id(r.i64()?.into())
            .with_producer_epoch(r.i16()?)
            .with_transaction_result(r.bool()?);
        let topics = r.array_len(true)?;
        marker.topics.reserve_exact(topics);
        for _ in 0..topics {
            let name = str_bytes(body.slice_ref(r.string(true)?));
            let indexes = (0..r.array_len(true)?).map(|_| r.i32()).collect::<Result<_, _>>()?;
            let topic = WritableTxnMarkerTopic::default().with_name(name.into());
            marker.topics.push(topic.with_partition_indexes(indexes));
            r.skip_tagged_fields()?;
        }
        marker.coordinator_epoch = r.i32()?;
        versions.push(r.i8()?.cast_unsigned());
        r.skip_tagged_fields()?;
        out.markers.push(marker);
    }
    r.skip_tagged_fields()?;
    out.unknown_tagged_fields.insert(TRANSACTION_VERSION_TAG, versions.into());
    Ok(out)
}

pub(crate) fn encode(request: &WriteTxnMarkersRequest, out: &mut BytesMut) {
    out.put_array_len(true, Some(request.markers.len()));
    for (index, marker) in request.markers.iter().enumerate() {
        out.put_i64(marker.producer_id.0);
        out.put_i16(marker.producer_epoch);
        out.put_u8(marker.transaction_result.into());
        out.put_array_len(true, Some(marker.topics.len()));
        for topic in &marker.topics {
            out.put_string(true, &topic.name);
            out.put_array_len(true, Some(topic.partition_indexes.len()));
            topic.partition_indexes.iter().for_each(|index| out.put_i32(*index));
            out.put_no_tags(true);
        }
        out.put_i32(marker.coordinator_epoch);
        out.put_i8(transaction_version(request, index));
        out.put_no_tags(true);
    }
    out.put_no_tags(true);
}
