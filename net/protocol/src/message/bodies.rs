//! Connects the generated requests and responses to [`crate::codec`].

use bytes::{BufMut, Bytes, BytesMut};

use super::{ByteCount, Field};
use crate::messages::*;
use crate::wire::Reader;
use crate::wire::frame::FrameBuilder;
use crate::{ApiRequest, ApiResponse, DecodeError, EncodeError, RequestHeader};

macro_rules! body {
    ($api:ident) => {
        const API: ApiKey = ApiKey::$api;

        fn decode_body(body: Bytes, version: i16) -> Result<Self, DecodeError> {
            Ok(Self::read(&mut Reader::new(&body), &body, version)?)
        }

        fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
            self.write(out, version);
            Ok(())
        }
    };
}

macro_rules! bodies {
    ($($api:ident, $request:ident, $response:ident;)*) => {$(
        impl ApiRequest for $request {
            type Response = $response;
            body!($api);
        }

        impl ApiResponse for $response {
            body!($api);

            fn encoded_len(&self, version: i16) -> Result<usize, EncodeError> {
                let mut count = ByteCount(0);
                self.write(&mut count, version);
                Ok(count.0)
            }
        }
    )*};
}

bodies! {
    ShareFetch, ShareFetchRequest, ShareFetchResponse;
    ShareAcknowledge, ShareAcknowledgeRequest, ShareAcknowledgeResponse;
    StreamsGroupHeartbeat, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse;
    StreamsGroupDescribe, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse;
    DescribeShareGroupOffsets, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse;
    StreamsGroupTopologyDescriptionUpdate, StreamsGroupTopologyDescriptionUpdateRequest,
        StreamsGroupTopologyDescriptionUpdateResponse;
    UnregisterController, UnregisterControllerRequest, UnregisterControllerResponse;
}

/// Encodes the response to `header` as the chunks of one frame, without copying the records.
pub fn encode_share_fetch_response(
    header: &RequestHeader,
    response: &ShareFetchResponse,
) -> Vec<Bytes> {
    let mut frame = FrameBuilder::new(BytesMut::with_capacity(256));
    frame.out().put_i32(header.correlation_id);
    frame.out().put_u8(0); // no tagged fields in the header
    response.write(&mut frame, header.api_version);
    frame.finish()
}
