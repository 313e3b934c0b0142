//! Building batches: for coordinators, tools, tests, load generators and recompression.
//!
//! A [`BatchBuilder`] can be reused after [`BatchBuilder::clear`] and then allocates nothing for
//! uncompressed batches. Records are written directly to their final position after the header;
//! [`BatchBuilder::finish`] fills in the header and the checksum. Compression replaces the record
//! bytes at the end.

use encoding::varint::{VARLONG_BYTES_MAX, len_i32, len_i64, put_i64, write_i32};

use crate::codec::{Codec, CodecError, Compressor};
use crate::header::{Attributes, TimestampType};
use crate::layout;

/// Room for a record's attributes and the five integers before its value.
const PREFIX_BYTES_MAX: usize = 1 + 5 * VARLONG_BYTES_MAX;

/// Producer identity of a batch; the default is "none".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerFields {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
}

impl Default for ProducerFields {
    fn default() -> Self {
        Self {
            producer_id: layout::NO_PRODUCER_ID,
            producer_epoch: layout::NO_PRODUCER_EPOCH,
            base_sequence: layout::NO_SEQUENCE,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    /// A batch of more than 2 GiB or of more than 2^31 records.
    #[error("batch is too large: {bytes} bytes, {records} records")]
    TooLarge { bytes: usize, records: usize },
    #[error(transparent)]
    Codec(#[from] CodecError),
}

/// A header given to [`BatchBuilder::push`]: key and value, `None` being null.
pub type HeaderPair<'a> = (&'a [u8], Option<&'a [u8]>);

/// Builds one batch at a time.
pub struct BatchBuilder {
    /// Header space, then records.
    out: Vec<u8>,
    compressed: Vec<u8>,
    codec: Codec,
    attributes: Attributes,
    producer: ProducerFields,
    base_offset: i64,
    leader_epoch: i32,
    log_append_time: Option<i64>,
    base_timestamp: Option<i64>,
    max_timestamp: i64,
    count: i32,
    last_offset_delta: i32,
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl BatchBuilder {
    pub fn new() -> Self {
        Self::with_capacity(0)
    }

    /// Reserves room for `records_bytes` of records.
    pub fn with_capacity(records_bytes: usize) -> Self {
        let mut out = Vec::with_capacity(layout::RECORDS + records_bytes);
        out.resize(layout::RECORDS, 0);
        Self {
            out,
            compressed: Vec::new(),
            codec: Codec::None,
            attributes: Attributes(0),
            producer: ProducerFields::default(),
            base_offset: 0,
            leader_epoch: -1,
            log_append_time: None,
            base_timestamp: None,
            max_timestamp: layout::NO_TIMESTAMP,
            count: 0,
            last_offset_delta: -1,
        }
    }

    pub fn codec(mut self, codec: Codec) -> Self {
        self.codec = codec;
        self
    }

    pub fn producer(mut self, producer: ProducerFields) -> Self {
        self.producer = producer;
        self
    }

    pub fn transactional(mut self, on: bool) -> Self {
        self.attributes = self.attributes.with_transactional(on);
        self
    }

    pub fn control(mut self, on: bool) -> Self {
        self.attributes = self.attributes.with_control(on);
        self
    }

    pub fn base_offset(mut self, offset: i64) -> Self {
        self.base_offset = offset;
        self
    }

    pub fn leader_epoch(mut self, epoch: i32) -> Self {
        self.leader_epoch = epoch;
        self
    }

    /// Type `LogAppendTime` with this time; record timestamps keep their deltas.
    pub fn log_append_time(mut self, now: Option<i64>) -> Self {
        self.log_append_time = now;
        self
    }

    /// Sets the producer fields of the next batch of a builder in use.
    pub fn set_producer(&mut self, producer: ProducerFields) {
        self.producer = producer;
    }

    /// The value of the last record, which has this length and no headers.
    pub fn last_value_mut(&mut self, len: usize) -> &mut [u8] {
        let end = self.out.len() - 1;
        &mut self.out[end - len..end]
    }

    pub fn len(&self) -> usize {
        self.count as usize
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Size of the batch if it were finished uncompressed now.
    pub fn size(&self) -> usize {
        self.out.len()
    }

    /// Bytes that [`Self::push`] would add for this record at the end of the batch.
    pub fn record_size(
        &self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[HeaderPair<'_>],
    ) -> usize {
        let (offset_delta, value_len) = (self.last_offset_delta + 1, value.map(<[u8]>::len));
        self.measure(offset_delta, timestamp, key, value_len, headers_len(headers)).size()
    }

    /// Appends a record at the next offset; the first record's timestamp becomes the base.
    ///
    /// Errors: `TooLarge`, and the record is not added.
    pub fn push(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[HeaderPair<'_>],
    ) -> Result<(), BuildError> {
        self.push_at(self.last_offset_delta + 1, timestamp, key, value, headers)
    }

    /// Appends a record at an offset delta of its own (compaction leaves gaps).
    pub fn push_at(
        &mut self,
        offset_delta: i32,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[HeaderPair<'_>],
    ) -> Result<(), BuildError> {
        let value_len = value.map(<[u8]>::len);
        let record = self.measure(offset_delta, timestamp, key, value_len, headers_len(headers));
        NextRecord { builder: self, record, headers }.push(value.unwrap_or_default())
    }

    /// Measures the record at the next offset, so that the caller can check its size and then
    /// append it. A `value_len` of `None` is a null value.
    #[inline(always)]
    pub fn next_record<'a>(
        &'a mut self,
        timestamp: i64,
        key: Option<&'a [u8]>,
        value_len: Option<usize>,
        headers: &'a [HeaderPair<'a>],
    ) -> NextRecord<'a> {
        let offset_delta = self.last_offset_delta + 1;
        let record = self.measure(offset_delta, timestamp, key, value_len, headers_len(headers));
        NextRecord { builder: self, record, headers }
    }

    /// Appends a record whose headers are already in wire form.
    pub(crate) fn push_raw_headers(
        &mut self,
        offset_delta: i32,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: crate::records::Headers<'_>,
    ) -> Result<(), BuildError> {
        let count = headers.len() as i32;
        let headers_len = len_i32(count) + headers.bytes().len();
        let value_len = value.map(<[u8]>::len);
        let record = self.measure(offset_delta, timestamp, key, value_len, headers_len);
        self.start_record(record, |out| out.extend_from_slice(value.unwrap_or_default()))?;
        write_i32(&mut self.out, count);
        self.out.extend_from_slice(headers.bytes());
        Ok(())
    }

    #[inline(always)]
    fn measure<'a>(
        &self,
        offset_delta: i32,
        timestamp: i64,
        key: Option<&'a [u8]>,
        value_len: Option<usize>,
        headers_len: usize,
    ) -> Measured<'a> {
        let time_delta = timestamp.wrapping_sub(self.base_timestamp.unwrap_or(timestamp));
        let payload = field_len(key.map(<[u8]>::len)) + field_len(value_len) + headers_len;
        let body = 1 + len_i64(time_delta) + len_i32(offset_delta) + payload;
        Measured { body, timestamp, time_delta, offset_delta, key, value_len }
    }

    /// Writes a record up to its headers.
    #[inline(always)]
    fn start_record(
        &mut self,
        record: Measured<'_>,
        append_value: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), BuildError> {
        let Measured { body, timestamp, time_delta, offset_delta, key, value_len } = record;
        let (start, bytes) = (self.out.len(), self.out.len() + body);
        if bytes > i32::MAX as usize - layout::LOG_OVERHEAD || self.count == i32::MAX {
            std::hint::cold_path();
            return Err(BuildError::TooLarge { bytes, records: self.count as usize + 1 });
        }
        let out = &mut self.out;
        out.reserve(body + PREFIX_BYTES_MAX);
        // Space of a fixed size takes one capacity check, instead of one for each byte.
        out.extend_from_slice(&[0; PREFIX_BYTES_MAX]);
        let prefix = &mut out[start..][..PREFIX_BYTES_MAX];
        let attributes_at = put_i64(prefix, 0, body as i64);
        let at = put_i64(prefix, attributes_at + 1, time_delta);
        let at = put_i64(prefix, at, offset_delta.into());
        let value_len = value_len.map_or(-1, |len| len as i64);
        if let Some(key) = key {
            let at = put_i64(prefix, at, key.len() as i64);
            out.truncate(start + at);
            out.extend_from_slice(key);
            write_i32(out, value_len as i32);
        } else {
            let at = put_i64(prefix, at, -1);
            let at = put_i64(prefix, at, value_len);
            out.truncate(start + at);
        }
        let rollback = Rollback { out, start };
        append_value(rollback.out);
        std::mem::forget(rollback);
        self.base_timestamp.get_or_insert(timestamp);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.count += 1;
        self.last_offset_delta = offset_delta;
        Ok(())
    }

    /// Sets the batch's last offset delta, even if no record has that delta.
    pub fn set_last_offset_delta(&mut self, delta: i32) {
        self.last_offset_delta = delta;
    }

    /// Finishes an uncompressed batch, or compresses with default levels. The bytes are valid
    /// until [`Self::clear`].
    ///
    /// Errors: `Codec`.
    pub fn finish(&mut self) -> Result<&[u8], BuildError> {
        self.finish_with(&mut Compressor::default())
    }

    /// Finishes the batch, compressing with `compressor`.
    pub fn finish_with(&mut self, compressor: &mut Compressor) -> Result<&[u8], BuildError> {
        let fields = self.fields();
        if self.codec == Codec::None {
            fill_header(&mut self.out, fields);
            return Ok(&self.out);
        }
        self.compressed.clear();
        self.compressed.resize(layout::RECORDS, 0);
        compressor.compress(self.codec, &self.out[layout::RECORDS..], &mut self.compressed)?;
        fill_header(&mut self.compressed, fields);
        Ok(&self.compressed)
    }

    /// Removes the records and keeps the settings.
    pub fn clear(&mut self) {
        self.out.truncate(layout::RECORDS);
        self.base_timestamp = None;
        self.max_timestamp = layout::NO_TIMESTAMP;
        self.count = 0;
        self.last_offset_delta = -1;
    }

    fn fields(&self) -> Fields {
        let (t, max_timestamp) = match self.log_append_time {
            Some(now) => (TimestampType::LogAppendTime, now),
            None => (TimestampType::CreateTime, self.max_timestamp),
        };
        Fields {
            base_offset: self.base_offset,
            leader_epoch: self.leader_epoch,
            attributes: self.attributes.with_codec(self.codec).with_timestamp_type(t),
            last_offset_delta: self.last_offset_delta,
            base_timestamp: self.base_timestamp.unwrap_or(layout::NO_TIMESTAMP),
            max_timestamp,
            producer: self.producer,
            count: self.count,
        }
    }
}

/// A measured record that is not yet in its batch.
pub struct NextRecord<'a> {
    builder: &'a mut BatchBuilder,
    record: Measured<'a>,
    headers: &'a [HeaderPair<'a>],
}

impl NextRecord<'_> {
    /// Bytes that the record adds to the batch.
    #[inline(always)]
    pub fn size(&self) -> usize {
        self.record.size()
    }

    /// Appends the record. `value` must have the measured length, or be empty for a null value.
    ///
    /// Errors: `TooLarge`, and the record is not added.
    #[inline(always)]
    pub fn push(self, value: &[u8]) -> Result<(), BuildError> {
        assert!(value.len() == self.record.value_len.unwrap_or(0), "another value was measured");
        self.append(|out| out.extend_from_slice(value))
    }

    /// Appends the record with a value of zeros, which `write` overwrites. If `write` panics, the
    /// batch stays as it was.
    ///
    /// Errors: `TooLarge`, and the record is not added.
    #[inline(always)]
    pub fn push_in_place(self, write: impl FnOnce(&mut [u8])) -> Result<(), BuildError> {
        let len = self.record.value_len.unwrap_or(0);
        self.append(|out| {
            let start = out.len();
            out.extend(std::iter::repeat_n(0, len));
            write(&mut out[start..]);
        })
    }

    #[inline(always)]
    fn append(self, append_value: impl FnOnce(&mut Vec<u8>)) -> Result<(), BuildError> {
        self.builder.start_record(self.record, append_value)?;
        match self.headers {
            [] => self.builder.out.push(0),
            headers => write_headers(&mut self.builder.out, headers),
        }
        Ok(())
    }
}

/// The fields of a record before its value.
struct Measured<'a> {
    /// The size after the length field.
    body: usize,
    timestamp: i64,
    time_delta: i64,
    offset_delta: i32,
    key: Option<&'a [u8]>,
    value_len: Option<usize>,
}

impl Measured<'_> {
    #[inline(always)]
    fn size(&self) -> usize {
        field_len(Some(self.body))
    }
}

/// Removes an incomplete record during a panic.
struct Rollback<'a> {
    out: &'a mut Vec<u8>,
    start: usize,
}

impl Drop for Rollback<'_> {
    #[inline]
    fn drop(&mut self) {
        self.out.truncate(self.start);
    }
}

struct Fields {
    base_offset: i64,
    leader_epoch: i32,
    attributes: Attributes,
    last_offset_delta: i32,
    base_timestamp: i64,
    max_timestamp: i64,
    producer: ProducerFields,
    count: i32,
}

fn fill_header(out: &mut [u8], f: Fields) {
    let length = (out.len() - layout::LOG_OVERHEAD) as i32;
    let mut put = |at: usize, bytes: &[u8]| out[at..at + bytes.len()].copy_from_slice(bytes);
    put(layout::BASE_OFFSET, &f.base_offset.to_be_bytes());
    put(layout::BATCH_LENGTH, &length.to_be_bytes());
    put(layout::PARTITION_LEADER_EPOCH, &f.leader_epoch.to_be_bytes());
    put(layout::MAGIC, &layout::MAGIC_V2.to_be_bytes());
    put(layout::ATTRIBUTES, &f.attributes.0.to_be_bytes());
    put(layout::LAST_OFFSET_DELTA, &f.last_offset_delta.to_be_bytes());
    put(layout::BASE_TIMESTAMP, &f.base_timestamp.to_be_bytes());
    put(layout::MAX_TIMESTAMP, &f.max_timestamp.to_be_bytes());
    put(layout::PRODUCER_ID, &f.producer.producer_id.to_be_bytes());
    put(layout::PRODUCER_EPOCH, &f.producer.producer_epoch.to_be_bytes());
    put(layout::BASE_SEQUENCE, &f.producer.base_sequence.to_be_bytes());
    put(layout::RECORDS_COUNT, &f.count.to_be_bytes());
    let crc = crate::crc32c(&out[layout::ATTRIBUTES..]);
    out[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
}

fn write_headers(out: &mut Vec<u8>, headers: &[HeaderPair<'_>]) {
    write_i32(out, headers.len() as i32);
    for field in headers.iter().flat_map(|(key, value)| [Some(*key), *value]) {
        write_i32(out, field.map_or(-1, |bytes| bytes.len() as i32));
        out.extend_from_slice(field.unwrap_or_default());
    }
}

/// The size of `len` bytes, or of null, with the length field.
#[inline(always)]
fn field_len(len: Option<usize>) -> usize {
    len.map_or(1, |len| len_i64(i64::from(len as u32)) + len)
}

/// The size of the headers with their count.
#[inline(always)]
fn headers_len(headers: &[HeaderPair<'_>]) -> usize {
    if headers.is_empty() {
        return 1;
    }
    let len = |(k, v): &HeaderPair<'_>| field_len(Some(k.len())) + field_len(v.map(<[u8]>::len));
    len_i32(headers.len() as i32) + headers.iter().map(len).sum::<usize>()
}
