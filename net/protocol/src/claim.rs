//! Millrace's tagged field in ListOffsets with which a writer takes, keeps and releases the claim of
//! a partition. The request lists no topics.
//!
//! | message | content of the field |
//! |---|---|
//! | request | how long the leader may wait, in ms (int32), and a compact array of [`ClaimRequest`] |
//! | response | one [`ClaimResponse`] for each request, in order |
//!
//! Both have their fields in the order of their declarations. Kafka and earlier releases ignore the
//! field, so their response has none.

use std::time::Duration;

use bytes::BufMut;
use uuid::Uuid;

use crate::wire::{Reader, WriteWire, uvarint_len};

/// The tag in both messages.
pub const TAG: u16 = 10_001;
/// The longest that a leader waits before it responds.
pub const WAIT_MAX: Duration = Duration::from_secs(1);
/// The timeouts that a holder may choose, in ms.
pub const TIMEOUTS_MS: std::ops::RangeInclusive<i32> = 10..=3_600_000;

/// What a writer asks of a partition's leader. Every action may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimAction {
    /// Respond when the claim is free. It changes nothing, so a frozen standby gets no claim.
    Wait = 0,
    /// Take the claim if it is free and has the request's version.
    Take = 1,
    /// Take the claim if it has the request's version, even from a holder that is alive.
    Seize = 2,
    /// The holder is alive.
    Keep = 3,
    /// The holder gives the claim up.
    Release = 4,
}

/// The request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimRequest {
    pub topic_id: Uuid,
    pub partition: i32,
    /// An int8.
    pub action: ClaimAction,
    pub producer_id: i64,
    /// The first epoch of the producer's batches under this claim.
    pub producer_epoch: i16,
    /// The version in the latest response, or 0. A delayed request thus cannot undo a later claim.
    pub version: u64,
    /// The silence after which another writer may take the claim.
    pub timeout_ms: i32,
}

/// The claim, as one writer sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClaimStatus {
    /// A change is not committed yet, or a transaction is open; repeat the request.
    Pending = 0,
    /// This writer holds the claim.
    Held = 1,
    /// Another writer holds it, and is alive.
    Busy = 2,
    /// This writer does not hold it, and may take it.
    Free = 3,
}

/// The response for one partition. After an error, the other fields mean nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimResponse {
    pub error_code: i16,
    /// An int8.
    pub status: ClaimStatus,
    /// Grows with each change of the holder.
    pub version: u64,
    /// The log end offset, at which a new holder writes.
    pub end_offset: i64,
}

impl ClaimRequest {
    const BYTES: usize = 43;

    /// Writes the request's field: its tag, its size and its content.
    pub fn write_field(out: &mut impl BufMut, wait_ms: i32, requests: &[ClaimRequest]) {
        let count_bytes = uvarint_len(requests.len() as u32 + 1);
        let field_bytes = size_of::<i32>() + count_bytes + Self::BYTES * requests.len();
        out.put_uvarint(TAG.into());
        out.put_uvarint(field_bytes as u32);

        out.put_i32(wait_ms);
        out.put_array_len(true, Some(requests.len()));
        for request in requests {
            out.put_slice(request.topic_id.as_bytes());
            out.put_i32(request.partition);
            out.put_i8(request.action as i8);
            out.put_i64(request.producer_id);
            out.put_i16(request.producer_epoch);
            out.put_u64(request.version);
            out.put_i32(request.timeout_ms);
        }
    }

    /// Reads the content of the request's field: the wait and the requests. `None` if it is invalid.
    pub fn read_all(content: &[u8]) -> Option<(Duration, Vec<ClaimRequest>)> {
        let mut content = Reader::new(content);
        let wait_ms = u64::try_from(content.i32().ok()?).ok()?;
        let count = content.array_len(true).ok()?;
        let requests = (0..count).map(|_| Self::read(&mut content)).collect::<Option<_>>()?;
        Some((Duration::from_millis(wait_ms).min(WAIT_MAX), requests))
    }

    fn read(content: &mut Reader<'_>) -> Option<ClaimRequest> {
        use ClaimAction::{Keep, Release, Seize, Take, Wait};
        Some(ClaimRequest {
            topic_id: content.uuid().ok()?,
            partition: content.i32().ok()?,
            action: *[Wait, Take, Seize, Keep, Release].get(content.i8().ok()? as usize)?,
            producer_id: content.i64().ok().filter(|id| *id >= 0)?,
            producer_epoch: content.i16().ok().filter(|epoch| *epoch >= 0)?,
            version: content.i64().ok()? as u64,
            timeout_ms: content.i32().ok().filter(|ms| TIMEOUTS_MS.contains(ms))?,
        })
    }
}

impl ClaimResponse {
    const BYTES: usize = 19;

    /// The response for a request that failed.
    pub fn failure(error: crate::ErrorCode) -> ClaimResponse {
        let status = ClaimStatus::Pending;
        ClaimResponse { error_code: error.code(), status, version: 0, end_offset: -1 }
    }

    /// Appends this response to the content of the field.
    pub fn write(&self, content: &mut impl BufMut) {
        content.put_i16(self.error_code);
        content.put_i8(self.status as i8);
        content.put_u64(self.version);
        content.put_i64(self.end_offset);
    }

    /// The response at `position` in the content of the field. `None` if it is missing or invalid.
    pub fn read(content: &[u8], position: usize) -> Option<ClaimResponse> {
        use ClaimStatus::{Busy, Free, Held, Pending};
        let mut content = Reader::new(content.get(position * Self::BYTES..)?);
        Some(ClaimResponse {
            error_code: content.i16().ok()?,
            status: *[Pending, Held, Busy, Free].get(content.i8().ok()? as usize)?,
            version: content.i64().ok()? as u64,
            end_offset: content.i64().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: ClaimRequest = ClaimRequest {
        topic_id: Uuid::from_bytes([7; 16]),
        partition: 1,
        action: ClaimAction::Seize,
        producer_id: 3,
        producer_epoch: 4,
        version: 5,
        timeout_ms: 200,
    };

    fn field(request: ClaimRequest) -> Vec<u8> {
        let mut field = Vec::new();
        ClaimRequest::write_field(&mut field, 5_000, &[request]);
        field
    }

    #[test]
    fn the_request_keeps_its_bytes_and_its_wait_is_bounded() {
        let head = b"\x91\x4e\x30\0\0\x13\x88\x02";
        let tail = b"\0\0\0\x01\x02\0\0\0\0\0\0\0\x03\0\x04\0\0\0\0\0\0\0\x05\0\0\0\xc8";
        assert_eq!(field(REQUEST), [&head[..], &[7; 16], tail].concat());
        assert_eq!(ClaimRequest::read_all(&field(REQUEST)[3..]), Some((WAIT_MAX, vec![REQUEST])));
    }

    #[test]
    fn a_truncated_request_or_a_value_out_of_range_is_invalid() {
        let whole = field(REQUEST);
        assert!((3..whole.len()).all(|end| ClaimRequest::read_all(&whole[3..end]).is_none()));

        for invalid in [
            ClaimRequest { producer_id: -1, ..REQUEST },
            ClaimRequest { producer_epoch: -1, ..REQUEST },
            ClaimRequest { timeout_ms: 9, ..REQUEST },
        ] {
            assert_eq!(ClaimRequest::read_all(&field(invalid)[3..]), None);
        }
    }

    #[test]
    fn responses_keep_their_bytes_and_are_found_by_position() {
        let held =
            ClaimResponse { error_code: 0, status: ClaimStatus::Held, version: 2, end_offset: 3 };
        let mut content = Vec::new();
        ClaimResponse::failure(crate::ErrorCode::NotLeaderOrFollower).write(&mut content);
        held.write(&mut content);

        assert_eq!(content[19..], *b"\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03");
        assert_eq!(ClaimResponse::read(&content, 0).unwrap().error_code, 6);
        assert_eq!(ClaimResponse::read(&content, 1), Some(held));
        assert_eq!(ClaimResponse::read(&content, 2), None);
    }
}
