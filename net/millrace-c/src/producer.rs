//! Sending records and taking their deliveries.

use std::ffi::c_void;
use std::mem::MaybeUninit;
use std::ptr::{null, null_mut};

use millrace_client::{Outcome, ProducerRecord, Topic};

use crate::boundary::{array, call, cleared};
use crate::error::ErrorSlot;
use crate::state::{State, act, lock, query};
use crate::{Handle, millrace_error, millrace_partition, millrace_status, millrace_topic};
use millrace_outcome::*;

/// The key chooses the partition. Records without a key go to another one with each batch.
pub const MILLRACE_ANY_PARTITION: i32 = -1;
/// The record's timestamp is the time of the call.
pub const MILLRACE_NOW: i64 = -1;

/// A header of a record. Neither part ends with a null byte.
#[derive(Debug, Clone, Copy)]
#[repr(C)]
pub struct millrace_header {
    /// The key.
    pub key: *const c_void,
    /// Its length.
    pub key_len: usize,
    /// The value, or null.
    pub value: *const c_void,
    /// Its length.
    pub value_len: usize,
}

/// Whether a record is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
pub enum millrace_outcome {
    /// It is, exactly once. In a transaction, it still depends on the commit.
    MILLRACE_WRITTEN = 1,
    /// It is not and never will be, so sending it again cannot duplicate it.
    MILLRACE_NOT_WRITTEN = 2,
    /// It may be, at most once, and not after a later record of its partition.
    MILLRACE_UNKNOWN = 3,
}

/// The end of one record. Those of a partition come in the order of their records.
#[derive(Debug)]
#[repr(C)]
pub struct millrace_delivery {
    /// The number that was passed with the record.
    pub token: u64,
    /// The record's partition.
    pub partition: millrace_partition,
    /// The record's offset, or -1 if it is not written or the broker no longer knew the offset.
    pub offset: i64,
    /// Null if the record is written.
    pub error: *const millrace_error,
    /// Whether the record is in the log.
    pub outcome: millrace_outcome,
}

pub(crate) struct DeliverySlot {
    delivery: Option<millrace_delivery>,
    error: ErrorSlot,
}

impl DeliverySlot {
    pub(crate) const EMPTY: DeliverySlot = DeliverySlot { delivery: None, error: ErrorSlot::EMPTY };
}

/// Copies a record into its partition's batch, which the next poll sends. The key and the value may
/// be null. An accepted record ends with one delivery, which returns `token`, and counts towards
/// the option send_buffer_bytes until that is taken.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn millrace_send(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    key: *const c_void,
    key_len: usize,
    value: *const c_void,
    value_len: usize,
    token: u64,
) -> millrace_status {
    // SAFETY: the caller's pointers are passed on under the same contract.
    unsafe {
        millrace_send_with(
            client,
            topic,
            partition,
            key,
            key_len,
            value,
            value_len,
            token,
            null(),
            0,
            MILLRACE_NOW,
        )
    }
}

/// Like millrace_send, with headers, and a timestamp in Unix milliseconds or MILLRACE_NOW.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn millrace_send_with(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    key: *const c_void,
    key_len: usize,
    value: *const c_void,
    value_len: usize,
    token: u64,
    headers: *const millrace_header,
    header_count: usize,
    timestamp_ms: i64,
) -> millrace_status {
    // SAFETY: the caller's bytes are valid during this call, and `state.headers` is cleared before
    // it is read again. They may be those of the client's last record, which a send leaves alone.
    let bytes = |data: *const c_void, len, name| unsafe { array(data.cast::<u8>(), len, name) };
    act(client, |state| {
        state.transact.watch(|| {
            let mut record = addressed(state.topics.get(topic)?, partition, token);
            if timestamp_ms != MILLRACE_NOW {
                record = record.timestamp_ms(timestamp_ms);
            }
            record = bytes(key, key_len, "key")?.map_or(record, |key| record.key(key));
            record = bytes(value, value_len, "value")?.map_or(record, |value| record.value(value));
            state.headers.clear();
            // SAFETY: as for the bytes.
            for it in unsafe { array(headers, header_count, "headers") }?.unwrap_or_default() {
                let key = bytes(it.key, it.key_len, "header key")?.unwrap_or_default();
                state.headers.push((key, bytes(it.value, it.value_len, "header value")?));
            }
            state.client.producer().send(record.headers(&state.headers))?;
            Ok(())
        })
    })
}

/// Like millrace_send, but returns `value_len` zeros in the outgoing batch. Write the value there
/// before your next call on the client. The space is not aligned.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn millrace_send_in_place(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    key: *const c_void,
    key_len: usize,
    value: Option<&mut MaybeUninit<*mut c_void>>,
    value_len: usize,
    token: u64,
) -> millrace_status {
    call(|| {
        let value = cleared(value, "value", null_mut());
        let State { client, topics, transact, .. } = &mut *lock(client)?;
        transact.watch(|| {
            let (value, mut record) = (value?, addressed(topics.get(topic)?, partition, token));
            // SAFETY: the caller's bytes are valid during this call.
            if let Some(key) = unsafe { array(key.cast::<u8>(), key_len, "key") }? {
                record = record.key(key);
            }
            *value = client.producer().reserve(record, value_len)?.as_mut_ptr().cast();
            Ok(())
        })?;
        Ok(millrace_status::MILLRACE_OK)
    })
}

#[inline]
fn addressed<'a>(topic: Topic, partition: i32, token: u64) -> ProducerRecord<'a> {
    let record = ProducerRecord::to(topic).token(token);
    if partition == MILLRACE_ANY_PARTITION { record } else { record.partition(partition) }
}

/// Takes the outcome of a record, or returns MILLRACE_NONE. It is valid until the next one is taken.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_next_delivery(
    client: Handle,
    delivery: Option<&mut MaybeUninit<*const millrace_delivery>>,
) -> millrace_status {
    query(client, (delivery, "delivery", null()), |state| {
        let Some(taken) = state.client.producer().next_delivery() else { return Ok(None) };
        let slot = &mut state.delivery;
        let (outcome, offset, error) = match taken.outcome {
            Outcome::Written { offset, .. } => (MILLRACE_WRITTEN, offset, None),
            Outcome::NotWritten(error) => (MILLRACE_NOT_WRITTEN, None, Some(error)),
            Outcome::Unknown(error) => (MILLRACE_UNKNOWN, None, Some(error)),
        };
        Ok(Some(slot.delivery.insert(millrace_delivery {
            token: taken.token,
            partition: state.topics.export(taken.partition),
            offset: offset.unwrap_or(-1),
            error: error.map_or(null(), |error| slot.error.store(&error.into())),
            outcome,
        })))
    })
}

/// Connects to the topic's replicas and gets a producer id, so that the first record need not.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_warm_up(client: Handle, topic: millrace_topic) -> millrace_status {
    act(client, |state| Ok(state.client.producer().warm_up(state.topics.get(topic)?)?))
}

/// Accepts records again for a partition that has stopped, by the option stop_on_failure, or whose claim
/// has ended. The records are then unconditional.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_resume_sending(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
) -> millrace_status {
    act(client, |state| {
        Ok(state.client.producer().resume(state.topics.get(topic)?.partition(partition))?)
    })
}

/// Makes all later appends to the partition conditional: the next record is written at `offset` or
/// not at all, and each further one right after the one before. After a failure, later records fail
/// too, until you call this again. The topic needs the config millrace.conditional.append.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_expect_offset(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    offset: i64,
) -> millrace_status {
    act(client, |state| {
        let partition = state.topics.get(topic)?.partition(partition);
        Ok(state.client.producer().expect_offset(partition, offset)?)
    })
}
