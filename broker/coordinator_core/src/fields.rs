//! Kafka's primitive field types over a byte slice, plain and compact.

use bytes::{BufMut, BytesMut};
use encoding::varint::{self, VarintFault};

use crate::RecordError;

/// Reads fields in order, checking every read against the remaining bytes.
pub struct FieldReader<'a> {
    what: &'static str,
    rest: &'a [u8],
}

impl<'a> FieldReader<'a> {
    pub fn new(what: &'static str, bytes: &'a [u8]) -> Self {
        FieldReader { what, rest: bytes }
    }

    /// The unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    pub fn take(&mut self, length: usize) -> Result<&'a [u8], RecordError> {
        match self.rest.split_at_checked(length) {
            Some((head, tail)) => {
                self.rest = tail;
                Ok(head)
            }
            None => Err(RecordError::Truncated {
                what: self.what,
                needed: length,
                present: self.rest.len(),
            }),
        }
    }

    /// Reads a value's version and checks that it is at most `highest`.
    pub fn version(&mut self, highest: i16) -> Result<i16, RecordError> {
        match self.i16()? {
            version if (0..=highest).contains(&version) => Ok(version),
            version => Err(RecordError::UnknownVersion { what: self.what, version, highest }),
        }
    }

    pub fn i8(&mut self) -> Result<i8, RecordError> {
        self.array().map(i8::from_be_bytes)
    }

    pub fn i16(&mut self) -> Result<i16, RecordError> {
        self.array().map(i16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Result<i32, RecordError> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64, RecordError> {
        self.array().map(i64::from_be_bytes)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], RecordError> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    pub fn string(&mut self) -> Result<&'a str, RecordError> {
        let length = self.i16()?;
        self.nullable(i64::from(length))?.ok_or(self.bad_length(-1)).and_then(|b| self.utf8(b))
    }

    pub fn nullable_string(&mut self) -> Result<Option<&'a str>, RecordError> {
        let length = self.i16()?;
        self.nullable(i64::from(length))?.map(|bytes| self.utf8(bytes)).transpose()
    }

    pub fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, RecordError> {
        let length = self.i32()?;
        self.nullable(i64::from(length))
    }

    pub fn bytes(&mut self) -> Result<&'a [u8], RecordError> {
        self.nullable_bytes()?.ok_or(self.bad_length(-1))
    }

    pub fn varint(&mut self) -> Result<u32, RecordError> {
        varint::take(&mut self.rest, varint::read_u32).map_err(|fault| match fault {
            VarintFault::Eof => RecordError::Truncated { what: self.what, needed: 1, present: 0 },
            VarintFault::TooLong => self.bad_length(u32::MAX.into()),
        })
    }

    pub fn compact_string(&mut self) -> Result<&'a str, RecordError> {
        self.compact_nullable_string()?.ok_or(self.bad_length(-1))
    }

    /// Rejects strings over `STRING_BYTES_MAX`: the compact encoding can express such a length, but
    /// the string could not be written back in the plain encoding.
    pub fn compact_nullable_string(&mut self) -> Result<Option<&'a str>, RecordError> {
        let bytes = self.compact()?;
        match bytes.map(<[u8]>::len) {
            Some(length) if length > STRING_BYTES_MAX => Err(self.bad_length(length as i64)),
            _ => bytes.map(|bytes| self.utf8(bytes)).transpose(),
        }
    }

    pub fn compact_bytes(&mut self) -> Result<&'a [u8], RecordError> {
        self.compact()?.ok_or(self.bad_length(-1))
    }

    /// Reads the length of a nullable array. Every element takes a byte, which bounds the length.
    pub fn nullable_length(&mut self, is_compact: bool) -> Result<Option<usize>, RecordError> {
        let length = match is_compact {
            true => i64::from(self.varint()?) - 1,
            false => i64::from(self.i32()?),
        };
        match usize::try_from(length) {
            Ok(length) if length <= self.rest.len() => Ok(Some(length)),
            Err(_) if length == -1 => Ok(None),
            _ => Err(self.bad_length(length)),
        }
    }

    /// Reads a compact array, calling `element` for each element.
    pub fn compact_array<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, RecordError>,
    ) -> Result<Vec<T>, RecordError> {
        let length = self.nullable_length(true)?.ok_or(self.bad_length(-1))?;
        (0..length).map(|_| element(self)).collect()
    }

    /// Skips the tagged fields that end a flexible structure.
    pub fn skip_tags(&mut self) -> Result<(), RecordError> {
        self.tags(|_, _| Ok(()))
    }

    /// Calls `visit(tag, bytes)` for each tagged field.
    pub fn tags(
        &mut self,
        mut visit: impl FnMut(u32, &'a [u8]) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let length = self.varint()?;
            visit(tag, self.take(length as usize)?)?;
        }
        Ok(())
    }

    fn compact(&mut self) -> Result<Option<&'a [u8]>, RecordError> {
        let length = i64::from(self.varint()?) - 1;
        self.nullable(length)
    }

    fn nullable(&mut self, length: i64) -> Result<Option<&'a [u8]>, RecordError> {
        match usize::try_from(length) {
            Ok(length) => self.take(length).map(Some),
            Err(_) if length == -1 => Ok(None),
            Err(_) => Err(self.bad_length(length)),
        }
    }

    fn utf8(&self, bytes: &'a [u8]) -> Result<&'a str, RecordError> {
        std::str::from_utf8(bytes).map_err(|_| RecordError::NotUtf8 { what: self.what })
    }

    fn bad_length(&self, length: i64) -> RecordError {
        RecordError::BadLength { what: self.what, length }
    }
}

/// The maximum length of a string in the Kafka protocol, where all ids and names come from.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

pub fn put_string(buffer: &mut BytesMut, string: &str) {
    assert!(string.len() <= STRING_BYTES_MAX, "string of {} bytes is too long", string.len());
    buffer.put_i16(string.len() as i16);
    buffer.put_slice(string.as_bytes());
}

pub fn put_nullable_string(buffer: &mut BytesMut, string: Option<&str>) {
    match string {
        Some(string) => put_string(buffer, string),
        None => buffer.put_i16(-1),
    }
}

pub fn put_bytes(buffer: &mut BytesMut, bytes: &[u8]) {
    buffer.put_i32(i32::try_from(bytes.len()).expect("metadata fits a request, so an i32"));
    buffer.put_slice(bytes);
}

pub fn put_varint(buffer: &mut BytesMut, value: u32) {
    varint::write_u64(value.into(), |byte| buffer.put_u8(byte));
}

/// Writes the length of a compact array, string or byte field.
pub fn put_compact_length(buffer: &mut BytesMut, length: usize) {
    put_varint(buffer, u32::try_from(length + 1).expect("a field fits a request"));
}

pub fn put_compact_string(buffer: &mut BytesMut, string: &str) {
    put_compact_length(buffer, string.len());
    buffer.put_slice(string.as_bytes());
}

/// Writes the tagged fields that end a flexible structure. Tags must ascend.
pub fn put_tags(buffer: &mut BytesMut, tags: &[(u32, &[u8])]) {
    put_varint(buffer, tags.len() as u32);
    for (tag, bytes) in tags {
        put_varint(buffer, *tag);
        put_varint(buffer, u32::try_from(bytes.len()).expect("a field fits a request"));
        buffer.put_slice(bytes);
    }
}
