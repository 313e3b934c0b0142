//! The types of peer calls and messages, and how their bodies are encoded.

use bytes::Bytes;
use rpc::CallFailure;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::messages::{decode_call, decode_extended, encode};
use crate::methods::Method;

/// The request of a call.
pub trait PeerCall: Payload {
    /// The method, which no other type may have.
    const METHOD: Method;
    /// The response.
    type Response: Payload;
}

/// A one-way message between metadata shards. It may be lost.
pub trait PeerMessage: Serialize + DeserializeOwned + 'static {
    /// The number on the wire, from `messages.rs`.
    const KIND: u16;
}

/// The body of a request or a response. Every serde type is one, in postcard; readers ignore
/// trailing bytes, so it can gain `metadata::Extensions`.
pub trait Payload: Sized + Send + 'static {
    /// The pieces of the body.
    fn encode(self) -> Vec<Bytes>;

    /// Decodes a body from another node.
    ///
    /// # Errors
    /// If the bytes are not of this type.
    fn decode(body: Bytes) -> Result<Self, CallFailure>;
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Payload for T {
    fn encode(self) -> Vec<Bytes> {
        vec![encode(&self)]
    }

    fn decode(body: Bytes) -> Result<T, CallFailure> {
        decode_call(&body)
    }
}

/// A body followed by fields that were added later. Older nodes neither send nor read those.
#[derive(Clone, Debug)]
pub struct Extended<T, E>(pub T, pub Option<E>);

impl<T, E> Payload for Extended<T, E>
where
    T: Serialize + DeserializeOwned + Send + 'static,
    E: Serialize + DeserializeOwned + Send + 'static,
{
    fn encode(self) -> Vec<Bytes> {
        vec![match self {
            Extended(body, Some(extension)) => encode(&(body, extension)),
            Extended(body, None) => encode(&body),
        }]
    }

    fn decode(body: Bytes) -> Result<Self, CallFailure> {
        decode_extended(&body).map(|(body, extension)| Extended(body, extension))
    }
}

/// Bytes that are sent as they are, without a copy.
#[derive(Clone, Debug)]
pub struct RawBytes(pub Vec<Bytes>);

impl RawBytes {
    /// All pieces as one. A body from another node already is one, and is not copied.
    pub fn into_bytes(self) -> Bytes {
        match <[Bytes; 1]>::try_from(self.0) {
            Ok([whole]) => whole,
            Err(pieces) => pieces.concat().into(),
        }
    }
}

impl Payload for RawBytes {
    fn encode(self) -> Vec<Bytes> {
        self.0
    }

    fn decode(body: Bytes) -> Result<RawBytes, CallFailure> {
        Ok(RawBytes(vec![body]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extension_follows_its_body_and_may_be_absent() {
        for (extension, bytes) in [(Some(true), &[14, 1][..]), (None, &[14])] {
            assert_eq!(Extended(7i64, extension).encode().concat(), bytes);
            let decoded = Extended::<i64, bool>::decode(Bytes::copy_from_slice(bytes)).unwrap();
            assert_eq!((decoded.0, decoded.1), (7, extension));
        }
    }
}
