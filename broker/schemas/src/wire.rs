//! Confluent's wire format: a zero byte, the schema id (big-endian), then the payload. Also the
//! zigzag varints that Avro and the Protobuf message indexes use.

pub(crate) use encoding::varint::write_i64 as write_varint;
use encoding::varint::{self, VarintFault};

use crate::error::RecordError;

const MAGIC: u8 = 0;

pub(crate) fn payload(record: &[u8]) -> Option<&[u8]> {
    record.strip_prefix(&[MAGIC])?.get(size_of::<i32>()..)
}

pub(crate) fn header(id: i32) -> Vec<u8> {
    [&[MAGIC][..], &id.to_be_bytes()].concat()
}

pub(crate) fn read_varint(input: &mut &[u8]) -> Result<i64, RecordError> {
    varint::take(input, varint::read_i64).map_err(|fault| match fault {
        VarintFault::Eof => RecordError::Truncated,
        VarintFault::TooLong => RecordError::mismatch("a varint is longer than 10 bytes"),
    })
}
