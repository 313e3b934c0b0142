//! How a record names the schema of its key or value.
//!
//! A zero byte and an id, or a one and a GUID, precede the data or are the value of a header. In
//! both places, Protobuf's message indexes follow them.

use std::fmt;

use crate::guid::Guid;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    /// Unique in one context.
    Number(i32),
    Guid(Guid),
}

impl SchemaId {
    /// The name of the header for a key, or for a value.
    pub fn header_name(is_key: bool) -> &'static str {
        if is_key { "__key_schema_id" } else { "__value_schema_id" }
    }

    /// The id at the start of `bytes`, and the rest.
    fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
        match bytes.split_first()? {
            (0, rest) => {
                let (number, rest) = rest.split_first_chunk()?;
                Some((SchemaId::Number(i32::from_be_bytes(*number)), rest))
            }
            (1, rest) => {
                let (guid, rest) = rest.split_first_chunk()?;
                Some((SchemaId::Guid(Guid(*guid)), rest))
            }
            _ => None,
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(number) => number.fmt(f),
            SchemaId::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or value that names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Framed<'a> {
    pub id: SchemaId,
    /// If the id is in a header, the rest of that header.
    pub header_rest: Option<&'a [u8]>,
    /// The key or value without the id.
    pub payload: &'a [u8],
}

impl<'a> Framed<'a> {
    /// `header` is the result of [`Framed::header`]. If there is one, it decides even if it is
    /// malformed, as in Confluent's deserializers.
    pub fn parse(header: Option<&'a [u8]>, bytes: &'a [u8]) -> Option<Framed<'a>> {
        let (id, rest) = SchemaId::split(header.unwrap_or(bytes))?;
        let (header_rest, payload) = header.map_or((None, rest), |_| (Some(rest), bytes));
        Some(Framed { id, header_rest, payload })
    }

    /// The value of the last header that names the schema of the key, or of the value.
    pub fn header(
        is_key: bool,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<&'a [u8]> {
        let wanted = SchemaId::header_name(is_key).as_bytes();
        headers.filter(|(name, _)| *name == wanted).last()?.1
    }
}
