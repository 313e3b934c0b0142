//! All request and response bodies: those of `kafka-protocol`, and the generated ones, which take
//! precedence. Generated structs use plain `StrBytes` and `i32` where `kafka-protocol` has newtypes.

pub use kafka_protocol::messages::*;

pub use crate::generated::{
    ApiKey, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse, UnregisterControllerRequest,
    UnregisterControllerResponse, describe_share_group_offsets_request,
    describe_share_group_offsets_response, share_acknowledge_request, share_acknowledge_response,
    share_fetch_request, share_fetch_response, streams_group_describe_request,
    streams_group_describe_response, streams_group_heartbeat_request,
    streams_group_heartbeat_response,
};
