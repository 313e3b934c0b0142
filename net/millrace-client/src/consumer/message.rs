//! Fetch requests and responses, versions 13 to 16, without fetch sessions.

use std::ops::Range;
use std::time::Duration;

use bytes::BufMut;
use protocol::Uuid;
use protocol::wire::Reader;

use super::cursor::{Ends, Position};
use crate::metadata::{Leader, Metadata};
use crate::network::Serial;
use crate::options::millis;
use crate::wire::{Parsed, ReadFields, WriteFields};
use crate::{ErrorCode, Options, TopicPartition};

const REPLICA_ID_UNTIL: i16 = 14;
const DIVERGING_EPOCH_TAG: u32 = 0;
const CURRENT_LEADER_TAG: u32 = 1;

#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
    pub leader: Leader,
    pub partition: TopicPartition,
    pub from: Position,
    /// Whether a fetch that is waiting includes it.
    pub is_pending: bool,
    pub served_by: Serial,
}

pub(super) struct Fetched<'a> {
    pub topic_id: Uuid,
    pub partition: i32,
    pub code: ErrorCode,
    pub ends: Ends,
    /// Positioned at the array of aborted transactions.
    aborted: Reader<'a>,
    /// Where its batches are in the response's frame.
    pub records: Range<usize>,
    /// Where the leader's log ends for the epoch that was last read, if that is before the offset.
    pub diverges_at: Option<i64>,
    pub leader: Option<Leader>,
}

impl Fetched<'_> {
    /// The producer id and first offset of each aborted transaction.
    pub fn aborted(&self) -> Parsed<Vec<(i64, i64)>> {
        let mut aborted = Vec::new();
        self.aborted.clone().structs(|transaction| {
            aborted.push((transaction.i64()?, transaction.i64()?));
            Ok(())
        })?;
        Ok(aborted)
    }
}

pub(super) fn write_fetch(
    out: &mut Vec<u8>,
    version: i16,
    wait: Duration,
    wanted: &[Wanted],
    options: &Options,
    metadata: &Metadata,
) {
    if version <= REPLICA_ID_UNTIL {
        out.put_i32(-1);
    }
    out.put_i32(millis(wait));
    out.put_i32(1); // min_bytes
    out.put_i32(options.fetch_bytes_max as i32);
    out.put_u8(options.reads_committed().into());
    out.put_i32(0); // session_id
    out.put_i32(-1); // session_epoch
    let id = |out: &mut Vec<u8>, topic| out.put_slice(metadata.id(topic).as_bytes());
    let partition = |out: &mut Vec<u8>, it: &Wanted| {
        out.put_i32(it.partition.partition);
        out.put_i32(it.leader.epoch);
        out.put_i64(it.from.offset);
        out.put_i32(it.from.epoch);
        out.put_i64(-1); // log_start_offset
        out.put_i32(options.fetch_bytes_max as i32);
        out.end();
    };
    out.topics(wanted, |it| it.partition.topic, id, partition);
    out.count(0); // forgotten_topics_data
    out.text(""); // rack_id
    out.end();
}

/// Reads the topics of a response.
pub(super) fn read_fetched<'a>(
    body: &mut Reader<'a>,
    mut fetched: impl FnMut(Fetched<'a>) -> Parsed,
) -> Parsed {
    body.structs(|body| {
        let topic_id = body.uuid()?;
        for _ in 0..body.array_len(true)? {
            let (partition, code) = (body.i32()?, body.code()?);
            let ends = Ends { high_watermark: body.i64()?, last_stable_offset: body.i64()? };
            let _log_start_offset = body.i64()?;
            let aborted = body.clone();
            body.structs(|transaction| Ok(transaction.take(2 * 8).map(drop)?))?;
            let _preferred_read_replica = body.i32()?;
            let bytes = body.nullable_bytes(true)?.unwrap_or_default().len();
            let records = body.position() - bytes..body.position();
            let (mut diverges_at, mut leader) = (None, None);
            body.tagged_fields(|tag, field| {
                match tag {
                    DIVERGING_EPOCH_TAG => {
                        let (_epoch, end_offset) = (field.i32()?, field.i64()?);
                        diverges_at = Some(end_offset).filter(|offset| *offset >= 0);
                        field.skip_tagged_fields()?;
                    }
                    CURRENT_LEADER_TAG => leader = Some(Leader::read(field)?),
                    _ => return Ok(false),
                }
                Ok(true)
            })?;
            fetched(Fetched {
                topic_id,
                partition,
                code,
                ends,
                aborted,
                records,
                diverges_at,
                leader,
            })?;
        }
        Ok(())
    })
}
