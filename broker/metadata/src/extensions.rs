//! Lets a stored or peer format gain fields.
//!
//! A value is its postcard body, as format version 1 wrote it, followed by any number of tagged
//! fields: the tag, a length, and the field in postcard, with ascending tags. Version 1 ignores them,
//! so a field whose loss would matter is written only once its [`FormatVersion`] is finalized.
//! Readers of stored state call [`Extensions::finish`], so that they never drop a field silently;
//! readers of peer messages ignore the tags that they do not know.
//!
//! [`FormatVersion`]: crate::FormatVersion

use std::collections::BTreeMap;
use std::convert::Infallible;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Why stored or received bytes cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The bytes are not of the expected type.
    #[error("malformed data ({0})")]
    Malformed(String),
    /// A later release wrote this tag.
    #[error("unknown field {0}")]
    UnknownField(u16),
}

/// The error of postcard's decoding from a slice.
pub(crate) type PostcardError = postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>;

impl From<PostcardError> for FormatError {
    fn from(error: PostcardError) -> FormatError {
        FormatError::Malformed(error.to_string())
    }
}

/// The tagged fields after a body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extensions(BTreeMap<u16, Vec<u8>>);

impl Extensions {
    /// Adds a field.
    #[must_use]
    pub fn with(mut self, tag: u16, field: &impl Serialize) -> Extensions {
        let earlier = self.0.insert(tag, append(field, Vec::new()));
        assert!(earlier.is_none(), "field {tag} is set twice");
        self
    }

    /// Encodes `body` followed by these fields.
    pub fn encode_after(&self, body: &impl Serialize) -> Vec<u8> {
        self.0.iter().fold(append(body, Vec::new()), |bytes, field| append(&field, bytes))
    }

    /// Decodes a body and the fields after it.
    ///
    /// # Errors
    /// [`FormatError::Malformed`].
    pub fn decode_after<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, Extensions), FormatError> {
        let (body, mut rest) = postcard::take_from_bytes(bytes)?;
        let mut fields = BTreeMap::new();
        while !rest.is_empty() {
            let ((tag, field), after) = postcard::take_from_bytes::<(u16, &[u8])>(rest)?;
            if fields.last_key_value().is_some_and(|(last, _)| *last >= tag) {
                return Err(FormatError::Malformed(format!("field {tag} is out of order")));
            }
            fields.insert(tag, field.to_vec());
            rest = after;
        }
        Ok((body, Extensions(fields)))
    }

    /// Removes and decodes a field; `None` if the writer did not set it.
    ///
    /// # Errors
    /// [`FormatError::Malformed`].
    pub fn take<T: DeserializeOwned>(&mut self, tag: u16) -> Result<Option<T>, FormatError> {
        Ok(self.0.remove(&tag).map(|field| postcard::from_bytes(&field)).transpose()?)
    }

    /// Checks that every field was taken.
    ///
    /// # Errors
    /// [`FormatError::UnknownField`].
    pub fn finish(self) -> Result<(), FormatError> {
        self.0.into_keys().next().map_or(Ok(()), |tag| Err(FormatError::UnknownField(tag)))
    }
}

fn append(value: &impl Serialize, mut bytes: Vec<u8>) -> Vec<u8> {
    postcard::to_extend(value, &mut bytes).expect("formats have no unserializable types");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_follow_an_unchanged_body_and_round_trip() {
        let bytes = Extensions::default().with(2, &"ab").with(1, &300u16).encode_after(&7u8);
        assert_eq!(bytes, [7, 1, 2, 0xac, 2, 2, 3, 2, b'a', b'b']);
        assert_eq!(postcard::from_bytes::<u8>(&bytes), Ok(7), "as version 1 reads it");
        let (body, mut fields) = Extensions::decode_after::<u8>(&bytes).unwrap();
        assert_eq!((body, fields.take(1), fields.take::<u8>(3)), (7, Ok(Some(300u16)), Ok(None)));
        assert_eq!(fields.finish(), Err(FormatError::UnknownField(2)));
    }

    #[test]
    fn truncated_and_repeated_fields_are_rejected() {
        for bytes in [&[7, 1, 5, 0][..], &[7, 1, 0, 1, 0], &[7, 1]] {
            assert!(Extensions::decode_after::<u8>(bytes).is_err(), "{bytes:?}");
        }
    }
}
