//! What a node and its worker exchange: frames of a 32-bit length and a postcard value.
//!
//! Both ends are the same executable, so the format needs no version. The response to a [`Request`]
//! is a `Result` of its job's output and a [`Rejection`](crate::Rejection).

use std::io::{self, Read};

use schemas::{AvroJson, Budget, SchemaType};
use serde::{Deserialize, Serialize};

const LENGTH_BYTES: usize = size_of::<u32>();

/// Names a [`Source`] in a worker's cache.
pub(crate) type Key = u64;

/// A key or value without its schema id, after the rest of the header that had the id, if any.
pub type Payload<'a> = (Option<&'a [u8]>, &'a [u8]);

/// Everything that is needed to parse a schema.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub struct Source<'a> {
    pub schema_type: SchemaType,
    pub text: &'a str,
    /// The name and the text of each direct and indirect reference, after those that it needs.
    #[serde(borrow)]
    pub dependencies: Vec<(&'a str, &'a str)>,
    /// Whether to apply [`schemas::Schema::renumbered`].
    pub is_renumbered: bool,
    /// The id of a stored schema, for error messages.
    pub id: Option<i32>,
}

impl Source<'_> {
    pub(crate) fn text_bytes(&self) -> usize {
        self.text.len() + self.dependencies.iter().map(|(_, text)| text.len()).sum::<usize>()
    }
}

/// What the registry needs to know about a submitted schema.
#[derive(Debug, Serialize, Deserialize)]
pub struct Compiled {
    /// The text to store.
    pub text: String,
    /// A hash of [`schemas::Schema::identity`].
    pub fingerprint: u64,
    pub has_ambiguous_indexes: bool,
}

/// An operation on the schemas of a request; [`Session`](crate::Session) describes each.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Job<'a> {
    Compile { normalize: bool },
    Validate,
    Fingerprints,
    Rounded { schema_type: SchemaType, text: &'a str, normalize: bool },
    Match { normalize: bool, keeps_order: bool },
    Check { names: (&'a str, &'a str), budget: Budget },
    Serialized,
    Resolved,
    Decode { dialect: AvroJson, header_rest: Option<&'a [u8]>, payload: &'a [u8] },
    DecodeAll { dialect: AvroJson, records: Vec<Payload<'a>> },
    Encode { id: i32, json: &'a str },
    EncodeAll { id: i32, texts: Vec<&'a str> },
    RecordName,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Request<'a> {
    /// Whether to drop the cached schemas that this request does not name.
    pub evicts: bool,
    /// A schema has a source unless the worker has it already.
    #[serde(borrow)]
    pub schemas: Vec<(Key, Option<Source<'a>>)>,
    #[serde(borrow)]
    pub job: Job<'a>,
    pub cpu_seconds: u64,
}

pub(crate) fn to_frame(message: &impl Serialize) -> Vec<u8> {
    let mut frame = vec![0; LENGTH_BYTES];
    postcard::to_extend(message, &mut frame).expect("a vector has room");
    let length = u32::try_from(frame.len() - LENGTH_BYTES).unwrap_or(u32::MAX);
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
    frame
}

/// The value of the next frame. A longer one than `bytes_max` is [`io::ErrorKind::OutOfMemory`].
pub(crate) fn read_frame(from: &mut impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut length = [0; LENGTH_BYTES];
    from.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length) as usize;
    if length > bytes_max {
        return Err(io::ErrorKind::OutOfMemory.into());
    }
    let mut value = vec![0; length];
    from.read_exact(&mut value).map(|()| value)
}
