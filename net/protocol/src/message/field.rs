//! The flexible encoding of each field type. Decoded strings and records share the body's memory.

use bytes::Bytes;

use super::Sink;
use crate::header::str_bytes;
use crate::wire::{Reader, WireError};
use crate::{StrBytes, Uuid};

pub(crate) trait Field: Sized {
    /// `reader` is a cursor over `body`.
    fn read(reader: &mut Reader<'_>, body: &Bytes, version: i16) -> Result<Self, WireError>;
    fn write(&self, out: &mut impl Sink, version: i16);
}

/// A type that can be null. The defaults suit types with a length prefix, where null is length 0.
pub(crate) trait Nullable: Field {
    const NULL: u8 = 0;
    /// The bytes that precede a value that is not null.
    const PRESENT: &[u8] = &[];
}

impl<T: Nullable> Field for Option<T> {
    fn read(reader: &mut Reader<'_>, body: &Bytes, version: i16) -> Result<Self, WireError> {
        // The guard has rewritten every other spelling of null.
        if reader.clone().take(1)? == [T::NULL] {
            reader.take(1)?;
            return Ok(None);
        }
        reader.take(T::PRESENT.len())?;
        T::read(reader, body, version).map(Some)
    }

    fn write(&self, out: &mut impl Sink, version: i16) {
        let Some(value) = self else { return out.write(&[T::NULL]) };
        out.write(T::PRESENT);
        value.write(out, version);
    }
}

macro_rules! integers {
    ($($integer:ty: $read:ident),*) => {$(
        impl Field for $integer {
            fn read(reader: &mut Reader<'_>, _: &Bytes, _: i16) -> Result<Self, WireError> {
                Ok(Self::from_be_bytes(reader.$read()?.to_be_bytes()))
            }

            fn write(&self, out: &mut impl Sink, _: i16) {
                out.write(&self.to_be_bytes());
            }
        }
    )*};
}

integers!(i8: i8, i16: i16, u16: i16, i32: i32, i64: i64);

impl Field for bool {
    fn read(reader: &mut Reader<'_>, _: &Bytes, _: i16) -> Result<Self, WireError> {
        reader.bool()
    }

    fn write(&self, out: &mut impl Sink, _: i16) {
        out.write(&[u8::from(*self)]);
    }
}

impl Field for Uuid {
    fn read(reader: &mut Reader<'_>, _: &Bytes, _: i16) -> Result<Self, WireError> {
        reader.uuid()
    }

    fn write(&self, out: &mut impl Sink, _: i16) {
        out.write(self.as_bytes());
    }
}

impl Nullable for StrBytes {}

impl Field for StrBytes {
    fn read(reader: &mut Reader<'_>, body: &Bytes, _: i16) -> Result<Self, WireError> {
        Ok(str_bytes(body.slice_ref(reader.string(true)?)))
    }

    fn write(&self, out: &mut impl Sink, _: i16) {
        out.write_len(self.len());
        out.write(self.as_bytes());
    }
}

impl<T: Field> Nullable for Vec<T> {}

impl<T: Field> Field for Vec<T> {
    fn read(reader: &mut Reader<'_>, body: &Bytes, version: i16) -> Result<Self, WireError> {
        let len = reader.array_len(true)?;
        // The guard has budgeted for exactly this capacity.
        let mut elements = Vec::with_capacity(len);
        for _ in 0..len {
            elements.push(T::read(reader, body, version)?);
        }
        Ok(elements)
    }

    fn write(&self, out: &mut impl Sink, version: i16) {
        out.write_len(self.len());
        self.iter().for_each(|element| element.write(out, version));
    }
}

/// Record batches in chunks that are sent one after the other. Decoding yields at most one chunk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Records(pub Vec<Bytes>);

impl Field for Records {
    fn read(reader: &mut Reader<'_>, body: &Bytes, _: i16) -> Result<Self, WireError> {
        let bytes = reader.nullable_bytes(true)?.filter(|bytes| !bytes.is_empty());
        Ok(Self(bytes.map(|bytes| body.slice_ref(bytes)).into_iter().collect()))
    }

    fn write(&self, out: &mut impl Sink, _: i16) {
        out.write_len(self.0.iter().map(Bytes::len).sum());
        self.0.iter().for_each(|chunk| out.write_shared(chunk));
    }
}
