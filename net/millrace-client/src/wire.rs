//! The API versions that this client speaks, and the fields that their messages share.
//!
//! Every message is written into the connection's buffer and read in place. `kafka-protocol`'s
//! structs would allocate for each request, and by counts that a broker declares. All versions are
//! flexible ones.

use std::sync::Arc;

use bytes::BufMut;
use protocol::ApiKey;
use protocol::wire::{Reader, WireError, WriteWire};

use crate::metadata::Metadata;
use crate::{Error, ErrorCode, TopicPartition};

/// Of a broker's text, this much is kept.
const EXCERPT_BYTES_MAX: usize = 512;

/// An API with the versions that the client can use.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Api {
    pub key: ApiKey,
    pub min: i16,
    pub max: i16,
}

impl Api {
    pub const PRODUCE: Api = Api::new(ApiKey::Produce, 9, 12);
    /// Version 13 names topics by their ids.
    pub const CONDITIONAL_PRODUCE: Api = Api::new(ApiKey::Produce, 9, 13);
    pub const FETCH: Api = Api::new(ApiKey::Fetch, 13, 16);
    pub const LIST_OFFSETS: Api = Api::new(ApiKey::ListOffsets, 6, 9);
    pub const METADATA: Api = Api::new(ApiKey::Metadata, 12, 12);
    pub const OFFSET_COMMIT: Api = Api::new(ApiKey::OffsetCommit, 8, 10);
    pub const OFFSET_FETCH: Api = Api::new(ApiKey::OffsetFetch, 8, 8);
    pub const FIND_COORDINATOR: Api = Api::new(ApiKey::FindCoordinator, 3, 3);
    pub const INIT_PRODUCER_ID: Api = Api::new(ApiKey::InitProducerId, 3, 5);
    pub const ADD_PARTITIONS: Api = Api::new(ApiKey::AddPartitionsToTxn, 3, 3);
    pub const ADD_OFFSETS: Api = Api::new(ApiKey::AddOffsetsToTxn, 3, 4);
    pub const END_TXN: Api = Api::new(ApiKey::EndTxn, 3, 5);
    pub const TXN_OFFSET_COMMIT: Api = Api::new(ApiKey::TxnOffsetCommit, 3, 5);
    pub const DESCRIBE_GROUP: Api = Api::new(ApiKey::ConsumerGroupDescribe, 0, 0);
    pub const HEARTBEAT: Api = Api::new(ApiKey::ConsumerGroupHeartbeat, 1, 1);

    pub const fn new(key: ApiKey, min: i16, max: i16) -> Api {
        Api { key, min, max }
    }

    /// The highest version of Produce, EndTxn and TxnOffsetCommit selects transaction version 2.
    pub fn in_transaction_version(self, is_v2: bool) -> Api {
        Api { max: self.max - i16::from(!is_v2), ..self }
    }
}

/// A response that closes its connection. It keeps `WireError` out of [`Error`]'s public traits.
#[derive(Debug)]
pub(crate) struct Fault(pub Error);

pub(crate) type Parsed<T = ()> = Result<T, Fault>;

impl Fault {
    pub fn malformed(problem: impl std::fmt::Display) -> Fault {
        Fault(Error::protocol(format_args!("malformed response: {problem}")))
    }
}

impl From<WireError> for Fault {
    fn from(error: WireError) -> Fault {
        Fault::malformed(error)
    }
}

/// A broker's text, shortened.
pub(crate) fn excerpt(text: &[u8]) -> Arc<str> {
    String::from_utf8_lossy(&text[..text.len().min(EXCERPT_BYTES_MAX)]).into()
}

/// Writes fields in the flexible encoding.
pub(crate) trait WriteFields: BufMut + Sized {
    fn text(&mut self, text: &str) {
        self.put_string(true, text);
    }

    fn nullable_text(&mut self, text: Option<&str>) {
        self.put_nullable_string(true, text.map(str::as_bytes));
    }

    fn count(&mut self, count: usize) {
        self.put_array_len(true, Some(count));
    }

    /// Ends a struct: no tagged fields.
    fn end(&mut self) {
        self.put_u8(0);
    }

    /// Writes an array of topics, each with an array of partitions. Adjacent items with the same
    /// `key` share a topic. `partition` ends its own struct, since some elements are plain numbers.
    fn topics<T, K: PartialEq>(
        &mut self,
        items: &[T],
        key: impl Fn(&T) -> K,
        mut topic: impl FnMut(&mut Self, K),
        mut partition: impl FnMut(&mut Self, &T),
    ) {
        let runs = || items.chunk_by(|a, b| key(a) == key(b));
        self.count(runs().count());
        for run in runs() {
            topic(self, key(&run[0]));
            self.count(run.len());
            run.iter().for_each(|item| partition(self, item));
            self.end();
        }
    }

    /// Writes topic names, each with partition numbers.
    fn partitions(&mut self, partitions: &[TopicPartition], metadata: &Metadata) {
        let name = |out: &mut Self, topic| out.text(metadata.name(topic));
        self.topics(partitions, |it| it.topic, name, |out, it| out.put_i32(it.partition));
    }
}

impl WriteFields for Vec<u8> {}

/// Reads fields in the flexible encoding.
pub(crate) trait ReadFields: Sized {
    fn code(&mut self) -> Parsed<ErrorCode>;

    /// Calls `element` for each struct of an array, and skips its tagged fields.
    fn structs(&mut self, element: impl FnMut(&mut Self) -> Parsed) -> Parsed;

    /// An array of 32-bit numbers.
    fn numbers(&mut self) -> Parsed<Vec<i32>>;
}

impl ReadFields for Reader<'_> {
    fn code(&mut self) -> Parsed<ErrorCode> {
        Ok(ErrorCode(self.i16()?))
    }

    fn structs(&mut self, mut element: impl FnMut(&mut Self) -> Parsed) -> Parsed {
        for _ in 0..self.nullable_array(true)?.unwrap_or(0) {
            element(self)?;
            self.skip_tagged_fields()?;
        }
        Ok(())
    }

    fn numbers(&mut self) -> Parsed<Vec<i32>> {
        (0..self.array_len(true)?).map(|_| Ok(self.i32()?)).collect()
    }
}

/// Reads a struct's tagged fields, and returns the bytes of the one with the tag `wanted`.
pub(crate) fn tagged_field<'a>(
    body: &mut Reader<'a>,
    wanted: u32,
) -> Result<Option<&'a [u8]>, WireError> {
    let mut found = None;
    for _ in 0..body.uvarint()? {
        let (tag, size) = (body.uvarint()?, body.uvarint()?);
        let field = body.take(size as usize)?;
        if tag == wanted {
            found = Some(field);
        }
    }
    Ok(found)
}

pub(crate) fn is_unknown_topic(code: protocol::ErrorCode) -> bool {
    use protocol::ErrorCode::{UnknownTopicId, UnknownTopicOrPartition};
    matches!(code, UnknownTopicOrPartition | UnknownTopicId)
}

/// Reads the body that OffsetCommit, TxnOffsetCommit and AddPartitionsToTxn respond with. Returns
/// the code that decides the outcome: an error that is not retriable, else any error, else NONE.
pub(crate) fn decisive_code(
    body: &mut Reader<'_>,
    partitions: usize,
    has_topic_ids: bool,
) -> Parsed<ErrorCode> {
    let weight = |code: ErrorCode| match code.known() {
        protocol::ErrorCode::None => 0,
        protocol::ErrorCode::OperationNotAttempted => 1,
        code if is_unknown_topic(code) => 2,
        code if code.is_retriable() => 3,
        _ => 4,
    };
    let (mut decisive, mut count) = (ErrorCode(0), 0);
    body.structs(|topic| {
        if has_topic_ids { topic.uuid().map(drop) } else { topic.string(true).map(drop) }?;
        topic.structs(|partition| {
            partition.i32()?;
            decisive = std::cmp::max_by_key(partition.code()?, decisive, |code| weight(*code));
            count += 1;
            Ok(())
        })
    })?;
    if count != partitions {
        return Err(Fault::malformed(format_args!("{count} results for {partitions} partitions")));
    }
    Ok(decisive)
}
