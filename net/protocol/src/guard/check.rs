//! The guard's limits and its entry point.

use bytes::Bytes;

use super::schema::Schema;
use super::walker::{Limits, Walker};
use crate::ApiKey;
use crate::wire::WireError;

/// Bytes that decoding may allocate per byte of the body, for most APIs.
pub const RESERVED_PER_BYTE_MAX: usize = 8;
/// A resource of DescribeConfigs takes 88 bytes in memory, and five on the wire if its name is short.
const RESERVED_PER_BYTE_OF_CONFIGS_MAX: usize = 18;
/// Bytes that decoding may allocate in addition, regardless of the body's size.
pub const RESERVED_BASE_MAX: usize = 64 * 1024;
/// Maximum total number of array elements in a body. A response has more bytes per element than its
/// request, so it could otherwise be many times larger. Tools that list every partition of a large
/// cluster with its replicas stay below this limit.
pub const ELEMENTS_MAX: usize = 1_000_000;
/// Maximum groups in a DescribeGroups or DeleteGroups request. The response takes hundreds of bytes
/// per group, whether or not it exists.
pub const GROUPS_MAX: usize = 100_000;

/// Maximum trailing bytes that a decoded body may keep in memory.
const IGNORED_BYTES_KEPT: usize = 4 * 1024;

/// A body that the guard rejects. The connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GuardError {
    #[error("API {api_key} version {version} has no schema")]
    UnknownSchema { api_key: i16, version: i16 },
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("decoding a body of {body} bytes would allocate {reserved} bytes")]
    TooMuchMemory { body: usize, reserved: usize },
    #[error("more than {max} array elements in one request")]
    TooManyElements { max: usize },
}

/// Bytes that decoding may allocate per byte of a body of this API.
pub fn reserved_per_byte_max(api_key: i16) -> usize {
    match ApiKey::try_from(api_key) {
        Ok(ApiKey::DescribeConfigs) => RESERVED_PER_BYTE_OF_CONFIGS_MAX,
        _ => RESERVED_PER_BYTE_MAX,
    }
}

/// Returns the body if it is safe to decode, unchanged or in canonical form, without trailing
/// bytes.
///
/// Cost: one pass. The body is copied only if it is not canonical or has many trailing bytes:
/// decoded values share the body's memory and would keep all of it alive.
pub fn check(api_key: i16, version: i16, body: Bytes) -> Result<Bytes, GuardError> {
    check_within(api_key, version, body, ELEMENTS_MAX).map(|checked| checked.body)
}

/// A body that is safe to decode.
#[derive(Debug)]
pub struct Checked {
    pub body: Bytes,
    /// The total number of its array elements.
    pub elements: usize,
    /// The most memory that decoding it allocates.
    pub reserved_bytes: usize,
}

/// Like [`check`], with a limit on array elements that may be lower than the guard's own.
pub fn check_within(
    api_key: i16,
    version: i16,
    body: Bytes,
    elements_max: usize,
) -> Result<Checked, GuardError> {
    let unknown = GuardError::UnknownSchema { api_key, version };
    let schema = Schema::of_request(api_key, version).ok_or(unknown)?;
    let elements_max = elements_max.min(match ApiKey::try_from(api_key) {
        Ok(ApiKey::DescribeGroups | ApiKey::DeleteGroups) => GROUPS_MAX,
        _ => ELEMENTS_MAX,
    });
    let limits = Limits { elements_max, reserved_per_byte_max: reserved_per_byte_max(api_key) };
    let outcome = Walker::new(&body, limits).walk(schema)?;
    let body = if !outcome.canonical {
        Walker::rewriting(&body, limits).walk(schema)?.rewritten.into()
    } else if body.len() - outcome.bytes > IGNORED_BYTES_KEPT {
        Bytes::copy_from_slice(&body[..outcome.bytes])
    } else {
        body.slice(..outcome.bytes)
    };
    Ok(Checked { body, elements: outcome.elements, reserved_bytes: outcome.reserved })
}
