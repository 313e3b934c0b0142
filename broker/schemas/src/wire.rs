//! Confluent's wire format: a zero byte, the schema id (big-endian), then the payload. Also the
//! zigzag varints that Avro and the Protobuf message indexes use.

use crate::error::RecordError;

const MAGIC: u8 = 0;

pub(crate) fn payload(record: &[u8]) -> Option<&[u8]> {
    record.strip_prefix(&[MAGIC])?.get(size_of::<i32>()..)
}

pub(crate) fn header(id: i32) -> Vec<u8> {
    [&[MAGIC][..], &id.to_be_bytes()].concat()
}

pub(crate) fn read_varint(input: &mut &[u8]) -> Result<i64, RecordError> {
    let mut zigzag = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first().ok_or(RecordError::Truncated)?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
        }
    }
    Err(RecordError::mismatch("a varint is longer than 10 bytes"))
}

pub(crate) fn write_varint(out: &mut Vec<u8>, value: i64) {
    let mut zigzag = ((value << 1) ^ (value >> 63)) as u64;
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}
