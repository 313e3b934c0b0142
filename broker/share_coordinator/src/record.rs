//! The records of `__share_group_state`: Kafka's `ShareSnapshotKey` and `ShareSnapshotValue`.
//!
//! Every change is a snapshot, so the topic can be compacted. Kafka's `ShareUpdate` records would
//! save a few bytes per write, but need a separate mechanism to prune the log.

use bytes::{BufMut, Bytes, BytesMut};
use coordinator_core::RecordError;
use coordinator_core::fields::{FieldReader, put_compact_length, put_string, put_tags};

use crate::{Delivery, DeliveryState, Epochs, PartitionKey, ShareState};

const SNAPSHOT_KEY_TYPE: i16 = 0;
const VALUE_VERSION: i16 = 0;
const DELIVERY_COMPLETE_COUNT_TAG: u32 = 0;
const VALUE: &str = "share snapshot";

/// The stored state of one share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub snapshot_epoch: i32,
    pub epochs: Epochs,
    pub create_timestamp: i64,
    pub state: ShareState,
}

pub(crate) fn encode_key(group_id: &str, partition: PartitionKey) -> Bytes {
    let mut out = BytesMut::with_capacity(group_id.len() + 24);
    out.put_i16(SNAPSHOT_KEY_TYPE);
    put_string(&mut out, group_id);
    out.put_slice(&partition.topic_id);
    out.put_i32(partition.index);
    out.freeze()
}

/// `None` for another record type.
pub(crate) fn decode_key(key: &[u8]) -> Result<Option<(&str, PartitionKey)>, RecordError> {
    let mut fields = FieldReader::new("share snapshot key", key);
    if fields.i16()? != SNAPSHOT_KEY_TYPE {
        return Ok(None);
    }
    let group_id = fields.string()?;
    Ok(Some((group_id, PartitionKey { topic_id: fields.array()?, index: fields.i32()? })))
}

impl Snapshot {
    pub fn encode(&self, write_timestamp: i64) -> Bytes {
        let mut out = BytesMut::with_capacity(48 + 20 * self.state.batches.len());
        out.put_i16(VALUE_VERSION);
        out.put_i32(self.snapshot_epoch);
        out.put_i32(self.epochs.state);
        out.put_i32(self.epochs.leader);
        out.put_i64(self.state.start_offset);
        out.put_i64(self.create_timestamp);
        out.put_i64(write_timestamp);
        put_compact_length(&mut out, self.state.batches.len());
        for batch in &self.state.batches {
            out.put_i64(batch.first_offset);
            out.put_i64(batch.last_offset);
            out.put_i8(match batch.delivery.state {
                DeliveryState::Available => 0,
                DeliveryState::Acknowledged => 2,
                DeliveryState::Archiving => 3,
                DeliveryState::Archived => 4,
            });
            out.put_i16(batch.delivery.count);
            put_tags(&mut out, &[]);
        }
        let complete = i32::try_from(self.state.delivery_complete_count()).unwrap_or(i32::MAX);
        put_tags(&mut out, &[(DELIVERY_COMPLETE_COUNT_TAG, &complete.to_be_bytes())]);
        out.freeze()
    }

    pub fn decode(value: &[u8]) -> Result<Snapshot, RecordError> {
        let mut fields = FieldReader::new(VALUE, value);
        fields.version(VALUE_VERSION)?;
        let snapshot_epoch = fields.i32()?;
        let epochs = Epochs { state: fields.i32()?, leader: fields.i32()? };
        let mut state = ShareState::starting_at(fields.i64()?);
        let (create_timestamp, _write_timestamp) = (fields.i64()?, fields.i64()?);
        let mut next_offset = state.start_offset;
        fields.compact_array(|fields| {
            let (first, last) = (fields.i64()?, fields.i64()?);
            if first < next_offset || last < first || last == i64::MAX {
                return Err(RecordError::BadLength {
                    what: VALUE,
                    length: last.wrapping_sub(first),
                });
            }
            next_offset = last + 1;
            let delivery_state = match fields.i8()? {
                2 => DeliveryState::Acknowledged,
                3 => DeliveryState::Archiving,
                4 => DeliveryState::Archived,
                _ => DeliveryState::Available,
            };
            state.push(first, last, Delivery { state: delivery_state, count: fields.i16()? });
            fields.skip_tags()
        })?;
        fields.skip_tags()?;
        Ok(Snapshot { snapshot_epoch, epochs, create_timestamp, state })
    }
}
