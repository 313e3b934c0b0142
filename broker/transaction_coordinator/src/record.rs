//! The records of `__transaction_state`, byte for byte as Apache Kafka 4.3 writes them.
//!
//! A key is the `i16` type 0 and the transactional id (`TransactionLogKey`). A value is an `i16`
//! version and the fields of `TransactionLogValue`. Version 1 (flexible) is written; version 0 can
//! be read too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use coordinator_core::fields::{
    FieldReader, put_compact_length, put_compact_string, put_string, put_tags, put_varint,
};
use coordinator_core::{Producer, Record, RecordError};

use crate::transaction::PRODUCER_EPOCH_MAX;
use crate::{Partitions, Protocol, Transaction, TransactionState};

const WHAT: &str = "a transaction log value";
const KEY_TYPE: i16 = 0;
const FLEXIBLE_VERSION: i16 = 1;
const PREVIOUS_PRODUCER_ID_TAG: u32 = 0;
const NEXT_PRODUCER_ID_TAG: u32 = 1;
const CLIENT_VERSION_TAG: u32 = 2;

/// The record that stores `transaction`, or the tombstone of the id.
pub fn write_record(id: &str, transaction: Option<&Transaction>) -> Record {
    let mut buffer = BytesMut::with_capacity(id.len() + 128);
    buffer.put_i16(KEY_TYPE);
    put_string(&mut buffer, id);
    let key = buffer.split().freeze();
    Record { key, value: transaction.map(|transaction| write_value(buffer, transaction)) }
}

/// An upper bound on the bytes that `partitions` take in a record.
pub(crate) fn partitions_bytes(partitions: &Partitions) -> usize {
    partitions.iter().map(|(topic, indexes)| topic.len() + 8 + 4 * indexes.len()).sum()
}

fn write_value(mut buffer: BytesMut, transaction: &Transaction) -> Bytes {
    buffer.put_i16(FLEXIBLE_VERSION);
    buffer.put_i64(transaction.producer.id);
    buffer.put_i16(transaction.producer.epoch);
    buffer.put_i32(transaction.timeout_ms);
    buffer.put_i8(transaction.state as i8);
    match transaction.state {
        TransactionState::Empty => put_varint(&mut buffer, 0),
        _ => put_compact_length(&mut buffer, transaction.partitions.len()),
    }
    for (topic, indexes) in transaction.partitions.iter() {
        put_compact_string(&mut buffer, topic);
        put_compact_length(&mut buffer, indexes.len());
        indexes.iter().for_each(|index| buffer.put_i32(*index));
        put_tags(&mut buffer, &[]);
    }
    buffer.put_i64(transaction.update_ms);
    buffer.put_i64(transaction.start_ms);
    let previous = transaction.previous_producer_id.map(i64::to_be_bytes);
    let next = transaction.next_producer_id.map(i64::to_be_bytes);
    let version = (transaction.protocol as i16).to_be_bytes();
    let tags = [
        previous.as_ref().map(|id| (PREVIOUS_PRODUCER_ID_TAG, &id[..])),
        next.as_ref().map(|id| (NEXT_PRODUCER_ID_TAG, &id[..])),
        (transaction.protocol != Protocol::Classic).then_some((CLIENT_VERSION_TAG, &version[..])),
    ];
    put_tags(&mut buffer, &tags.into_iter().flatten().collect::<Vec<_>>());
    buffer.freeze()
}

/// The transactional id of a key, or `None` for an unknown key type.
pub fn read_key(key: &[u8]) -> Result<Option<&str>, RecordError> {
    let mut fields = FieldReader::new("a transaction log key", key);
    match fields.i16()? {
        KEY_TYPE => fields.string().map(Some),
        _ => Ok(None),
    }
}

/// The transaction in a record's value.
pub fn read_value(value: &[u8]) -> Result<Transaction, RecordError> {
    let mut fields = FieldReader::new(WHAT, value);
    let is_flexible = fields.version(FLEXIBLE_VERSION)? == FLEXIBLE_VERSION;
    let producer = Producer { id: fields.i64()?, epoch: fields.i16()? };
    let mut transaction = Transaction::empty(producer, fields.i32()?, 0);
    let status = fields.i8()?;
    let state = TransactionState::ALL.into_iter().find(|state| *state as i8 == status);
    transaction.state =
        state.ok_or(RecordError::UnknownState { what: WHAT, state: status.into() })?;
    transaction.partitions = read_partitions(&mut fields, is_flexible)?;
    transaction.update_ms = fields.i64()?;
    transaction.start_ms = fields.i64()?;
    if is_flexible {
        fields.tags(|tag, bytes| read_tag(&mut transaction, tag, FieldReader::new(WHAT, bytes)))?;
    }
    // Deriving the last epoch keeps a retried EndTxn recognizable on the next coordinator.
    let has_ended =
        !matches!(transaction.state, TransactionState::Empty | TransactionState::Ongoing);
    if has_ended && transaction.protocol == Protocol::EpochBump {
        transaction.last_epoch = Some(match producer.epoch {
            ..=0 => PRODUCER_EPOCH_MAX,
            epoch => epoch - 1,
        });
    }
    Ok(transaction)
}

fn read_partitions(
    fields: &mut FieldReader<'_>,
    is_flexible: bool,
) -> Result<Partitions, RecordError> {
    let mut partitions: BTreeMap<Arc<str>, BTreeSet<i32>> = BTreeMap::new();
    for _ in 0..fields.nullable_length(is_flexible)?.unwrap_or(0) {
        let topic = if is_flexible { fields.compact_string()? } else { fields.string()? };
        let indexes = partitions.entry(Arc::from(topic)).or_default();
        for _ in 0..fields.nullable_length(is_flexible)?.unwrap_or(0) {
            indexes.insert(fields.i32()?);
        }
        if is_flexible {
            fields.skip_tags()?;
        }
    }
    Ok(Arc::new(partitions))
}

fn read_tag(
    transaction: &mut Transaction,
    tag: u32,
    mut field: FieldReader<'_>,
) -> Result<(), RecordError> {
    let producer_id = |id: i64| (id >= 0).then_some(id);
    match tag {
        PREVIOUS_PRODUCER_ID_TAG => transaction.previous_producer_id = producer_id(field.i64()?),
        NEXT_PRODUCER_ID_TAG => transaction.next_producer_id = producer_id(field.i64()?),
        CLIENT_VERSION_TAG if field.i16()? >= Protocol::EpochBump as i16 => {
            transaction.protocol = Protocol::EpochBump;
        }
        _ => {}
    }
    Ok(())
}
