//! DeleteGroups response version 3, which `kafka-protocol` 0.18 lacks. Each result has an error
//! message. The struct keeps it in a tagged field that is never encoded as one.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::DeleteGroupsResponse;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;

use crate::header::str_bytes;
use crate::wire::{Reader, WireError, WriteWire};

/// First version with `ErrorMessage`.
pub(crate) const MESSAGE_FROM: i16 = 3;
/// No tag on the wire is negative.
const MESSAGE_TAG: i32 = -1;

pub(crate) fn decode(body: &Bytes) -> Result<DeleteGroupsResponse, WireError> {
    let mut r = Reader::new(body);
    let mut out = DeleteGroupsResponse::default().with_throttle_time_ms(r.i32()?);
    for _ in 0..r.array_len(true)? {
        let mut result = DeletableGroupResult::default()
            .with_group_id(str_bytes(body.slice_ref(r.string(true)?)).into())
            .with_error_code(r.i16()?);
        let message = r.nullable_string(true)?.map(|text| (MESSAGE_TAG, body.slice_ref(text)));
        result.unknown_tagged_fields.extend(message);
        r.skip_tagged_fields()?;
        out.results.push(result);
    }
    r.skip_tagged_fields()?;
    Ok(out)
}

pub(crate) fn encode(response: &DeleteGroupsResponse, out: &mut BytesMut) {
    out.put_i32(response.throttle_time_ms);
    out.put_array_len(true, Some(response.results.len()));
    for result in &response.results {
        out.put_string(true, &result.group_id);
        out.put_i16(result.error_code);
        let message = result.unknown_tagged_fields.get(&MESSAGE_TAG);
        out.put_nullable_string(true, message.map(|text| &text[..]));
        out.put_no_tags(true);
    }
    out.put_no_tags(true);
}
