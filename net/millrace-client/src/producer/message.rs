//! Produce responses, versions 9 to 13, and InitProducerId, versions 3 to 5.

use bytes::BufMut;
use protocol::wire::Reader;
use protocol::{ErrorCode as Code, Uuid};

use super::queue::{ProducerId, Queue};
use crate::metadata::Leader;
use crate::wire::{Fault, Parsed, ReadFields, WriteFields};
use crate::{Error, ErrorCode};

const CURRENT_LEADER_TAG: u32 = 0;

/// From this version on, Produce names topics by their ids.
pub(super) const TOPIC_IDS_FROM: i16 = 13;

#[derive(Clone, Copy)]
pub(super) enum TopicKey<'a> {
    Name(&'a [u8]),
    Id(Uuid),
}

pub(super) struct PartitionResult<'a> {
    pub topic: TopicKey<'a>,
    pub partition: i32,
    pub code: ErrorCode,
    pub message: Option<&'a [u8]>,
    pub base_offset: i64,
    pub leader: Option<Leader>,
}

impl PartitionResult<'_> {
    pub fn error(&self, queue: &Queue) -> Error {
        const UNSUPPORTED: &[u8] = b"an expected offset needs Millrace 0.5 and the topic config millrace.conditional.append";
        let is_conditional = queue.next_offset.is_some();
        match (self.code.known(), self.base_offset) {
            (Code::ProducerFenced, _) if queue.is_claimed => Error::ClaimNotHeld,
            (Code::OffsetOutOfRange, end_offset @ 0..) if is_conditional => {
                Error::ConditionFailed { end_offset }
            }
            (Code::InvalidRecord, _) if is_conditional => {
                self.code.with_message(self.message.or(Some(UNSUPPORTED)))
            }
            _ => self.code.with_message(self.message),
        }
    }
}

/// Reads a Produce response up to its throttle time.
pub(super) fn read_results<'a>(
    body: &mut Reader<'a>,
    version: i16,
    mut result: impl FnMut(PartitionResult<'a>),
) -> Parsed {
    body.structs(|body| {
        let topic = match version >= TOPIC_IDS_FROM {
            true => TopicKey::Id(body.uuid()?),
            false => TopicKey::Name(body.string(true)?),
        };
        for _ in 0..body.array_len(true)? {
            let (partition, code, base_offset) = (body.i32()?, body.code()?, body.i64()?);
            let (_log_append_time, _log_start_offset) = (body.i64()?, body.i64()?);
            let mut of_first_record = None;
            body.structs(|record_error| {
                let (_index, message) = (record_error.i32()?, record_error.nullable_string(true)?);
                of_first_record = of_first_record.or(message);
                Ok(())
            })?;
            let message = of_first_record.or(body.nullable_string(true)?);
            let mut leader = None;
            body.tagged_fields(|tag, field| {
                if tag == CURRENT_LEADER_TAG {
                    leader = Some(Leader::read(field)?);
                }
                Ok(tag == CURRENT_LEADER_TAG)
            })?;
            result(PartitionResult { topic, partition, code, message, base_offset, leader });
        }
        Ok(())
    })
}

pub(super) fn write_producer_id(out: &mut Vec<u8>, producer: ProducerId) {
    out.put_i64(producer.id);
    out.put_i16(producer.epoch);
}

/// With `current`, the coordinator bumps that epoch, and rejects a producer that is fenced.
pub(super) fn write_init_producer_id(
    out: &mut Vec<u8>,
    transactional_id: Option<&str>,
    timeout_ms: i32,
    current: Option<ProducerId>,
) {
    out.nullable_text(transactional_id);
    out.put_i32(timeout_ms);
    write_producer_id(out, current.unwrap_or(ProducerId { id: -1, epoch: -1 }));
    out.end();
}

/// Reads the id in a successful response to InitProducerId or EndTxn.
pub(super) fn read_producer_id(body: &mut Reader<'_>) -> Parsed<ProducerId> {
    match (body.i64()?, body.i16()?) {
        (id @ 0.., epoch @ 0..) => Ok(ProducerId { id, epoch }),
        _ => Err(Fault::malformed("a negative producer id or epoch")),
    }
}
