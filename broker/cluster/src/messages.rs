//! The kinds of messages, the failure codes and the encoding of the peer protocol.
//!
//! One-way messages have kinds and calls have methods (`methods.rs`). Bodies are postcard, except
//! Raft's. A message that cannot be decoded comes from another version or from something that is
//! not a peer, and closes the connection. Numbers are never reused. Readers ignore bytes after a
//! body, so a body gains fields by appending them (`metadata::Extensions`); a new kind of call is
//! safe, because older nodes respond that they do not know it.

use rpc::{BadMessage, CallFailure};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Raft messages of any groups, as `raft_group` encodes them.
pub const RAFT: u16 = 1;
/// A heartbeat, to the leader of the metadata group.
pub const HEARTBEAT: u16 = 2;
/// A list of [`metadata::LeaderAnnouncement`], to all nodes or to the one that relays them.
pub const LEADERS: u16 = 3;

/// This node does not lead the metadata group, or cannot handle the call now.
pub const NOT_CONTROLLER: u16 = 1;
/// The node cannot be part of this cluster; the reason is a message for the operator.
pub const JOIN_REJECTED: u16 = 20;
/// The node id belongs to another data directory, until that is given up.
pub const ID_IN_USE: u16 = 22;
/// The lease has expired.
pub const LEASE_EXPIRED: u16 = 2;
/// The shard does not have the requested group, partition or data, or not yet.
pub const UNAVAILABLE: u16 = 3;
/// A replication throttle delays the copy.
pub const THROTTLED: u16 = 7;
/// The requested batches are corrupt on that replica.
pub const CORRUPT: u16 = 8;
/// A response could not be decoded. Only the caller produces this code; it is never sent.
pub const INVALID_RESPONSE: u16 = 21;

/// Encodes a message.
pub fn encode<T: Serialize>(message: &T) -> bytes::Bytes {
    let bytes = postcard::to_vec(message);
    bytes.expect("messages have no unserialisable types").into()
}

/// Decodes a one-way message.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, BadMessage> {
    postcard::from_bytes(body).map_err(|e| BadMessage(format!("failed to decode message: {e}")))
}

/// Decodes a call or response followed by fields that were added later. Older nodes neither send
/// nor read those.
pub fn decode_extended<T: DeserializeOwned, E: DeserializeOwned>(
    body: &[u8],
) -> Result<(T, Option<E>), CallFailure> {
    match decode_call(body) {
        Ok((message, extension)) => Ok((message, Some(extension))),
        Err(_) => Ok((decode_call(body)?, None)),
    }
}

/// Decodes a call or response; a failure is reported to the caller.
pub fn decode_call<T: DeserializeOwned>(body: &[u8]) -> Result<T, CallFailure> {
    decode(body).map_err(|e| CallFailure::new(CallFailure::UNKNOWN_METHOD, e.to_string()))
}
