//! Reads little-endian numbers from untrusted bytes. Shared by the codecs of this crate.

use encoding::varint::{self, VARLONG_BYTES_MAX, VarintFault};

use crate::StateError;

pub(crate) struct ByteReader<'a> {
    rest: &'a [u8],
}

impl<'a> ByteReader<'a> {
    pub fn new(bytes: &'a [u8]) -> ByteReader<'a> {
        ByteReader { rest: bytes }
    }

    pub fn take(&mut self, len: usize) -> Result<&'a [u8], StateError> {
        let (head, rest) = self.rest.split_at_checked(len).ok_or(StateError::Short)?;
        self.rest = rest;
        Ok(head)
    }

    pub fn u8(&mut self) -> Result<u8, StateError> {
        Ok(self.take(1)?[0])
    }

    pub fn u32(&mut self) -> Result<u32, StateError> {
        Ok(u32::from_le_bytes(self.take(4)?.try_into().expect("4 bytes")))
    }

    pub fn u64(&mut self) -> Result<u64, StateError> {
        Ok(u64::from_le_bytes(self.take(8)?.try_into().expect("8 bytes")))
    }

    /// Reads a protobuf varint of at most 10 bytes.
    pub fn varint(&mut self) -> Result<u64, StateError> {
        let mut len = 0;
        let value = varint::read_u64(self.rest, &mut len).map_err(|fault| match fault {
            VarintFault::Eof => StateError::Short,
            VarintFault::TooLong => StateError::Number,
        })?;
        let overflows = self.take(len)?.get(VARLONG_BYTES_MAX - 1).is_some_and(|last| *last > 1);
        if overflows { Err(StateError::Number) } else { Ok(value) }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn finish(self) -> Result<(), StateError> {
        if self.rest.is_empty() { Ok(()) } else { Err(StateError::Trailing(self.rest.len())) }
    }
}
