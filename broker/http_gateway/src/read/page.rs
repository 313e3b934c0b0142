//! Turns buffered batches into the text of one response or event, on a worker.
//!
//! A position passes a record only once the format has accepted it.

use std::cell::Cell;
use std::sync::Arc;

use http_server::{Bytes, Charge};
use record::codec::DECOMPRESSED_BYTES_MAX;
use record::{
    BatchError, BatchHeader, CodecError, Decompressor, FetchedBatch, FetchedBatches, Headers,
    Record, Records,
};
use registry::AvroJson;

use super::fetch::Buffer;
use super::schemas::Decoded;
use super::sending::Text;
use crate::error::{GatewayError, Result};
use crate::topic_partition::TopicPartition;
use crate::user::User;

/// A larger batch makes the work a large one for `Admission`.
const SMALL_BATCH_BYTES_MAX: usize = 2 << 20;
/// A page takes no further record once it has examined or written this much.
const PAGE_BYTES: usize = 2 << 20;
/// Roughly the text that a record and a header take besides their bytes.
const RECORD_BYTES: usize = 128;
const HEADER_BYTES: usize = 64;

/// How records are written.
pub(crate) trait Format: Send + Sync + 'static {
    /// Stands between two records.
    const SEPARATOR: &'static [u8];
    const AVRO_JSON: AvroJson;
    /// Whether `data_bytes_max` is the client's, and so holds for a large batch too.
    const HAS_CLIENT_LIMIT: bool;

    fn decodes_schemas(&self) -> bool;

    /// Appends the record, or nothing to leave it out. An error stops its partition there.
    fn write(&self, out: &mut Vec<u8>, record: &Shown<'_>) -> Result<()>;
}

/// A record as a [`Format`] gets it.
pub(crate) struct Shown<'a> {
    pub partition: &'a TopicPartition,
    pub offset: i64,
    pub timestamp_ms: i64,
    /// The record exceeds the limit of a body, so the key, the value and the headers are left out.
    pub is_oversized: bool,
    pub key: Option<Field<'a>>,
    pub value: Option<Field<'a>>,
    pub headers: Headers<'a>,
    /// Set by a format whose filter cannot parse the record.
    pub is_unparsed: Cell<bool>,
}

/// A key or a value.
pub(crate) struct Field<'a> {
    pub bytes: &'a [u8],
    /// Its JSON, or why it has none; `None` unless it names a schema and the format decodes those.
    pub decoded: Option<Result<String, String>>,
}

/// The offsets `from..to` of a partition, which a page covers.
pub(crate) struct Step {
    pub partition: TopicPartition,
    pub from: i64,
    pub to: i64,
}

#[derive(Default)]
pub(crate) struct Page {
    pub steps: Vec<Step>,
    /// The records within the steps that a filter could not parse.
    pub unparsed: u64,
    pub(super) text: Vec<u8>,
    pub(super) memory: Option<Charge>,
    /// The number of leading buffers that have been read to their end.
    pub(super) finished_buffers: usize,
    /// Why the next buffer cannot be read. Set only if the page has no steps.
    pub(super) failure: Option<GatewayError>,
    /// The page ends before a batch that needs the permit of a large request.
    needs_large: bool,
}

impl Page {
    /// Whether the steps cover only markers, aborted records and records that were left out.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// The text between a prefix and a suffix. Its memory is reserved until it has been sent.
    pub fn into_text(self, prefix: &str, suffix: &str) -> Text {
        let bytes = Bytes::from([prefix.as_bytes(), &self.text, suffix.as_bytes()].concat());
        Text { bytes, memory: self.memory }
    }
}

pub(super) async fn write<F: Format>(
    user: &User,
    format: &Arc<F>,
    buffers: &[Buffer],
    data_bytes_max: usize,
) -> Page {
    let attempt = |is_large: bool| {
        // Each page decompresses its batch again, so a large batch is read in few pages.
        let data_bytes_max =
            if is_large && !F::HAS_CLIENT_LIMIT { PAGE_BYTES } else { data_bytes_max };
        let writer = Writer {
            user: user.clone(),
            format: format.clone(),
            is_large,
            data_bytes_max,
            data_bytes: 0,
            examined_bytes: 0,
            page: Page::default(),
        };
        let buffers = buffers.to_vec();
        let admission = if is_large { &user.gateway.large_reads } else { &user.gateway.admission };
        admission.run(user.name(), is_large, move || writer.run(&buffers))
    };
    let page = attempt(false).await;
    if page.needs_large && page.steps.is_empty() { attempt(true).await } else { page }
}

struct Writer<F> {
    user: User,
    format: Arc<F>,
    is_large: bool,
    data_bytes_max: usize,
    data_bytes: usize,
    examined_bytes: usize,
    page: Page,
}

impl<F: Format> Writer<F> {
    fn run(mut self, buffers: &[Buffer]) -> Page {
        let bytes_max = if self.is_large { DECOMPRESSED_BYTES_MAX } else { SMALL_BATCH_BYTES_MAX };
        let bytes_max = self.user.gateway.broker.node().memory.decompressed_bytes_max(bytes_max);
        let mut decompressor = Decompressor::new(bytes_max);
        for buffer in buffers {
            let (from, mut to) = (buffer.next, buffer.next);
            let is_finished = self.write_buffer(buffer, &mut to, &mut decompressor);
            if to > from {
                self.page.steps.push(Step { partition: buffer.partition.clone(), from, to });
            }
            if !matches!(is_finished, Ok(true)) {
                // After any progress, the next page meets the same error and reports it.
                self.page.failure = is_finished.err().filter(|_| self.page.steps.is_empty());
                break;
            }
            self.page.finished_buffers += 1;
        }
        self.page
    }

    /// Returns false if the page ends before the buffer does.
    fn write_buffer(
        &mut self,
        buffer: &Buffer,
        next: &mut i64,
        decompressor: &mut Decompressor,
    ) -> Result<bool> {
        let partition = &buffer.partition;
        for fetched in FetchedBatches::new(&buffer.batches, *next, buffer.aborted.iter().copied()) {
            let invalid = |cause| invalid(partition, *next, cause);
            let FetchedBatch { batch, has_records } = fetched.map_err(invalid)?;
            if has_records {
                let codec = batch.header.attributes.codec().map_err(invalid)?;
                let plain = match decompressor.decompress(codec, batch.records_bytes()) {
                    Err(CodecError::TooLarge { .. }) if !self.is_large => {
                        self.page.needs_large = true;
                        return Ok(false);
                    }
                    plain => plain.map_err(|cause| invalid(cause.into()))?,
                };
                if !self.write_batch(partition, &batch.header, plain, next)? {
                    return Ok(false);
                }
            }
            *next = batch.header.next_offset();
        }
        Ok(true)
    }

    /// Returns false if the page ends before the batch does.
    fn write_batch(
        &mut self,
        partition: &TopicPartition,
        header: &BatchHeader,
        plain: &[u8],
        next: &mut i64,
    ) -> Result<bool> {
        let all = Records::new(header, plain);
        let (mut chosen, mut is_finished) = (Vec::new(), Ok(true));
        for read in all.clone() {
            match read {
                Ok(record) if all.offset_of(&record) < *next => continue,
                Ok(record) if self.admit(&record) => chosen.push(record),
                other => {
                    is_finished = other.map(|_| false);
                    break;
                }
            }
        }
        let bytes_max = self.user.gateway.memory.body_bytes_max;
        let is_oversized = |record: &Record<'_>| weight(record) > bytes_max;
        let decodes = |record: &Record<'_>| self.format.decodes_schemas() && !is_oversized(record);
        let decode = |is_key| {
            Decoded::new(&self.user, &partition.topic, is_key, F::AVRO_JSON, &chosen, decodes)
        };
        let (mut keys, mut values) = (decode(true)?, decode(false)?);
        for (at, record) in chosen.iter().enumerate() {
            if self.page.text.len() >= PAGE_BYTES {
                return Ok(false);
            }
            let is_oversized = is_oversized(record);
            let (key, value) = (keys.take(at)?, values.take(at)?);
            let shown = Shown {
                partition,
                offset: all.offset_of(record),
                timestamp_ms: all.timestamp_of(record),
                is_oversized,
                key: record
                    .key
                    .filter(|_| !is_oversized)
                    .map(|bytes| Field { bytes, decoded: key }),
                value: (record.value.filter(|_| !is_oversized))
                    .map(|bytes| Field { bytes, decoded: value }),
                headers: if is_oversized { Headers::default() } else { record.headers },
                is_unparsed: Cell::new(false),
            };
            append(&*self.format, &mut self.page.text, &shown)?;
            self.page.unparsed += u64::from(shown.is_unparsed.get());
            *next = shown.offset.saturating_add(1);
        }
        is_finished.map_err(|cause| invalid(partition, *next, cause))
    }

    /// Whether the page has room for the record. It has for its first.
    fn admit(&mut self, record: &Record<'_>) -> bool {
        let is_first = self.examined_bytes == 0;
        self.data_bytes += record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        self.examined_bytes += weight(record);
        is_first || (self.data_bytes <= self.data_bytes_max && self.examined_bytes <= PAGE_BYTES)
    }
}

/// Leaves `text` unchanged if the format fails or leaves the record out.
fn append<F: Format>(format: &F, text: &mut Vec<u8>, record: &Shown<'_>) -> Result<()> {
    let before = text.len();
    if before > 0 {
        text.extend_from_slice(F::SEPARATOR);
    }
    let start = text.len();
    let written = format.write(text, record);
    if written.is_err() || text.len() == start {
        text.truncate(before);
    }
    written
}

fn weight(record: &Record<'_>) -> usize {
    RECORD_BYTES + record.size + HEADER_BYTES * record.headers.len()
}

fn invalid(partition: &TopicPartition, offset: i64, cause: BatchError) -> GatewayError {
    let message = format!("{partition} has an invalid batch at offset {offset}: {cause}");
    GatewayError::coded(50002, message)
}
