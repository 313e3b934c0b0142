//! Encodes and decodes request and response bodies with `kafka-protocol`.
//!
//! [`decode_request`] is the only path from client bytes to a `kafka-protocol` struct, and it runs
//! the guard first. Encoding produces complete frames. A version that `kafka-protocol` 0.18 lacks
//! either has the layout of an earlier version, or a module of this crate with its codec.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::api;
use crate::guard::{self, GuardError};
use crate::header::RequestHeader;
use crate::log_dirs;
use crate::messages::*;
use crate::wire::WireError;

/// A rejected request body. The connection is closed.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error(transparent)]
    Guard(#[from] GuardError),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("{api:?} version {version} does not parse: {reason}")]
    Malformed { api: ApiKey, version: i16, reason: String },
}

/// A body that cannot be encoded in this version, which is a bug in the caller.
#[derive(Debug, thiserror::Error)]
#[error("{api:?} version {version} cannot be encoded: {reason}")]
pub struct EncodeError {
    pub api: ApiKey,
    pub version: i16,
    pub reason: String,
}

/// A request body of `kafka-protocol`.
pub trait ApiRequest: Sized {
    const API: ApiKey;
    type Response: ApiResponse;

    /// The highest version that can express this request.
    fn version_max(&self) -> i16 {
        i16::MAX
    }

    /// Decodes a body that passed the guard.
    fn decode_body(body: Bytes, version: i16) -> Result<Self, DecodeError>;
    fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError>;
}

/// A response body of `kafka-protocol`.
pub trait ApiResponse: Sized {
    const API: ApiKey;

    fn decode_body(body: Bytes, version: i16) -> Result<Self, DecodeError>;
    fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError>;
    /// Bytes that `encode_body` will append.
    fn encoded_len(&self, version: i16) -> Result<usize, EncodeError>;
}

/// Maps a version to one with the same layout that `kafka-protocol` supports.
fn library_version(api: ApiKey, version: i16) -> i16 {
    match (api, version) {
        (ApiKey::ListOffsets, 11) => 10,
        (ApiKey::WriteTxnMarkers, 2) => 1,
        (ApiKey::DescribeLogDirs, 5) => 4,
        (ApiKey::AddRaftVoter, 1) => 0,
        (ApiKey::ApiVersions, 5) => 4,
        (ApiKey::DeleteGroups, 3) => 2,
        _ => version,
    }
}

fn malformed(api: ApiKey, version: i16, reason: impl ToString) -> DecodeError {
    DecodeError::Malformed { api, version, reason: reason.to_string() }
}

fn decode_with_library<T: Decodable>(
    api: ApiKey,
    mut body: Bytes,
    version: i16,
) -> Result<T, DecodeError> {
    T::decode(&mut body, library_version(api, version)).map_err(|e| malformed(api, version, e))
}

fn encode_with_library<T: Encodable>(
    api: ApiKey,
    value: &T,
    out: &mut BytesMut,
    version: i16,
) -> Result<(), EncodeError> {
    value.encode(out, library_version(api, version)).map_err(|e| EncodeError {
        api,
        version,
        reason: e.to_string(),
    })
}

fn len_with_library<T: Encodable>(
    api: ApiKey,
    value: &T,
    version: i16,
) -> Result<usize, EncodeError> {
    let len = value.compute_size(library_version(api, version));
    len.map_err(|e| EncodeError { api, version, reason: e.to_string() })
}

/// The items that both traits share. The brackets name a module of this crate, its constant for
/// the first version that it handles, its two functions, and any `version_max` of a request.
macro_rules! body {
    ($api:ident $([$module:ident: $from:ident, $decode:ident, $encode:ident $(, $max:ident)?])?) => {
        const API: ApiKey = ApiKey::$api;

        $($(fn version_max(&self) -> i16 {
            crate::$module::$max(self)
        })?)?

        fn decode_body(body: Bytes, version: i16) -> Result<Self, DecodeError> {
            $(if version >= crate::$module::$from {
                return Ok(crate::$module::$decode(&body)?);
            })?
            decode_with_library(Self::API, body, version)
        }

        fn encode_body(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError> {
            $(if version >= crate::$module::$from {
                $(if version > crate::$module::$max(self) {
                    let reason = "the request lacks a field that this version requires".to_owned();
                    return Err(EncodeError { api: Self::API, version, reason });
                })?
                crate::$module::$encode(self, out);
                return Ok(());
            })?
            encode_with_library(Self::API, self, out, version)
        }
    };
}

macro_rules! messages {
    ($(
        $api:ident, $request:ident $([$($own_request:tt)*])?,
        $response:ident $([$module:ident: $from:ident, $decode:ident, $encode:ident])?;
    )*) => {$(
        impl ApiRequest for $request {
            type Response = $response;
            body!($api $([$($own_request)*])?);
        }

        impl ApiResponse for $response {
            body!($api $([$module: $from, $decode, $encode])?);

            fn encoded_len(&self, version: i16) -> Result<usize, EncodeError> {
                $(if version >= crate::$module::$from {
                    let mut encoded = BytesMut::new();
                    crate::$module::$encode(self, &mut encoded);
                    return Ok(encoded.len());
                })?
                len_with_library(Self::API, self, version)
            }
        }
    )*};
}

messages! {
    Produce, ProduceRequest, ProduceResponse;
    Fetch, FetchRequest, FetchResponse;
    ListOffsets, ListOffsetsRequest, ListOffsetsResponse;
    Metadata, MetadataRequest, MetadataResponse;
    FindCoordinator, FindCoordinatorRequest, FindCoordinatorResponse;
    JoinGroup, JoinGroupRequest, JoinGroupResponse;
    Heartbeat, HeartbeatRequest, HeartbeatResponse;
    LeaveGroup, LeaveGroupRequest, LeaveGroupResponse;
    SyncGroup, SyncGroupRequest, SyncGroupResponse;
    DescribeGroups, DescribeGroupsRequest, DescribeGroupsResponse;
    ListGroups, ListGroupsRequest, ListGroupsResponse;
    SaslHandshake, SaslHandshakeRequest, SaslHandshakeResponse;
    SaslAuthenticate, SaslAuthenticateRequest, SaslAuthenticateResponse;
    ApiVersions, ApiVersionsRequest[api_versions: DESTINATION_FROM, decode_request, encode_request],
        ApiVersionsResponse;
    CreateTopics, CreateTopicsRequest, CreateTopicsResponse;
    DeleteTopics, DeleteTopicsRequest, DeleteTopicsResponse;
    DeleteRecords, DeleteRecordsRequest, DeleteRecordsResponse;
    InitProducerId, InitProducerIdRequest, InitProducerIdResponse;
    AddPartitionsToTxn, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    AddOffsetsToTxn, AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
    EndTxn, EndTxnRequest, EndTxnResponse;
    TxnOffsetCommit,
        TxnOffsetCommitRequest[
            txn_offset_commit: TOPIC_IDS_FROM, decode_request, encode_request, version_max
        ],
        TxnOffsetCommitResponse[txn_offset_commit: TOPIC_IDS_FROM, decode_response, encode_response];
    DescribeTransactions, DescribeTransactionsRequest, DescribeTransactionsResponse;
    ListTransactions, ListTransactionsRequest, ListTransactionsResponse;
    OffsetForLeaderEpoch, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    DescribeConfigs, DescribeConfigsRequest, DescribeConfigsResponse;
    DescribeAcls, DescribeAclsRequest, DescribeAclsResponse;
    CreateAcls, CreateAclsRequest, CreateAclsResponse;
    DeleteAcls, DeleteAclsRequest, DeleteAclsResponse;
    CreateDelegationToken, CreateDelegationTokenRequest, CreateDelegationTokenResponse;
    RenewDelegationToken, RenewDelegationTokenRequest, RenewDelegationTokenResponse;
    ExpireDelegationToken, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse;
    DescribeDelegationToken, DescribeDelegationTokenRequest,
        DescribeDelegationTokenResponse;
    DescribeClientQuotas, DescribeClientQuotasRequest, DescribeClientQuotasResponse;
    AlterClientQuotas, AlterClientQuotasRequest, AlterClientQuotasResponse;
    DescribeUserScramCredentials, DescribeUserScramCredentialsRequest,
        DescribeUserScramCredentialsResponse;
    AlterUserScramCredentials, AlterUserScramCredentialsRequest,
        AlterUserScramCredentialsResponse;
    CreatePartitions, CreatePartitionsRequest, CreatePartitionsResponse;
    AlterReplicaLogDirs, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse;
    DeleteGroups, DeleteGroupsRequest,
        DeleteGroupsResponse[delete_groups_response: MESSAGE_FROM, decode, encode];
    AlterConfigs, AlterConfigsRequest, AlterConfigsResponse;
    IncrementalAlterConfigs, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    AlterPartitionReassignments, AlterPartitionReassignmentsRequest,
        AlterPartitionReassignmentsResponse;
    ListPartitionReassignments, ListPartitionReassignmentsRequest,
        ListPartitionReassignmentsResponse;
    OffsetDelete, OffsetDeleteRequest, OffsetDeleteResponse;
    ElectLeaders, ElectLeadersRequest, ElectLeadersResponse;
    DescribeQuorum, DescribeQuorumRequest, DescribeQuorumResponse;
    UpdateFeatures, UpdateFeaturesRequest, UpdateFeaturesResponse;
    UnregisterBroker, UnregisterBrokerRequest, UnregisterBrokerResponse;
    RemoveRaftVoter, RemoveRaftVoterRequest, RemoveRaftVoterResponse;
    ConsumerGroupHeartbeat, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
    ConsumerGroupDescribe, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse;
    GetTelemetrySubscriptions, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse;
    PushTelemetry, PushTelemetryRequest, PushTelemetryResponse;
    ListConfigResources, ListConfigResourcesRequest, ListConfigResourcesResponse;
    ShareGroupHeartbeat, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse;
    ShareGroupDescribe, ShareGroupDescribeRequest, ShareGroupDescribeResponse;
    AlterShareGroupOffsets, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse;
    DeleteShareGroupOffsets, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse;
    DescribeCluster, DescribeClusterRequest, DescribeClusterResponse;
    DescribeProducers, DescribeProducersRequest, DescribeProducersResponse;
    DescribeTopicPartitions, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
    OffsetCommit,
        OffsetCommitRequest[offset_requests: TOPIC_IDS_FROM, decode_commit, encode_commit],
        OffsetCommitResponse;
    OffsetFetch, OffsetFetchRequest[offset_requests: TOPIC_IDS_FROM, decode_fetch, encode_fetch],
        OffsetFetchResponse;
    WriteTxnMarkers,
        WriteTxnMarkersRequest[txn_markers_request: TRANSACTION_VERSION_FROM, decode, encode],
        WriteTxnMarkersResponse;
    AddRaftVoter, AddRaftVoterRequest[raft_voter_request: ACK_FROM, decode, encode],
        AddRaftVoterResponse;
}

impl ApiRequest for DescribeLogDirsRequest {
    type Response = DescribeLogDirsResponse;
    body!(DescribeLogDirs);
}

impl ApiResponse for DescribeLogDirsResponse {
    body!(DescribeLogDirs[log_dirs: CORDONED_FROM, decode, encode]);

    /// The response lists every replica, so it is not encoded just to be measured.
    fn encoded_len(&self, version: i16) -> Result<usize, EncodeError> {
        let flags = if version < log_dirs::CORDONED_FROM { 0 } else { self.results.len() };
        Ok(len_with_library(Self::API, self, version)? + flags)
    }
}

/// Checks a request body with the guard, then decodes it. Strings and bytes share `body`'s memory.
/// Trailing bytes are ignored, as in Kafka.
///
/// Errors: `Guard` if the body is malformed or decoding it would take too much memory.
pub fn decode_request<T: ApiRequest>(body: Bytes, version: i16) -> Result<T, DecodeError> {
    let body = guard::check(T::API as i16, version, body)?;
    T::decode_body(body, version)
}

/// Encodes the response to `header` as a complete frame, in the request's version.
pub fn encode_response<T: ApiResponse>(
    header: &RequestHeader,
    body: &T,
) -> Result<Bytes, EncodeError> {
    encode_response_as(header, header.api_version, body)
}

/// Like [`encode_response`], with an explicit body version (ApiVersions falls back to 0).
pub(crate) fn encode_response_as<T: ApiResponse>(
    header: &RequestHeader,
    version: i16,
    body: &T,
) -> Result<Bytes, EncodeError> {
    debug_assert_eq!(header.api_key, T::API as i16);
    let mut out = BytesMut::with_capacity(4 + 4 + 1 + body.encoded_len(version)?);
    put_response_header(&mut out, header.api_key, version, header.correlation_id);
    body.encode_body(&mut out, version)?;
    Ok(close_frame(out))
}

/// Writes a placeholder for the frame length, then the response header.
pub(crate) fn put_response_header(
    out: &mut impl BufMut,
    api_key: i16,
    version: i16,
    correlation_id: i32,
) {
    out.put_i32(0);
    out.put_i32(correlation_id);
    if api::response_header_version(api_key, version) >= 1 {
        out.put_u8(0);
    }
}

fn close_frame(mut out: BytesMut) -> Bytes {
    let len = (out.len() - 4) as i32;
    out[..4].copy_from_slice(&len.to_be_bytes());
    out.freeze()
}

/// Encodes a request as a complete frame, for clients. `header.api_key` must be that of `T`.
pub fn encode_request<T: ApiRequest>(
    header: &RequestHeader,
    body: &T,
) -> Result<Bytes, EncodeError> {
    debug_assert_eq!(header.api_key, T::API as i16);
    let mut out = BytesMut::with_capacity(256);
    out.put_i32(0);
    header.encode(&mut out);
    body.encode_body(&mut out, header.api_version)?;
    Ok(close_frame(out))
}

/// Decodes a response frame without its length prefix, and returns the correlation id and the body.
/// No guard runs, so the broker is trusted not to declare huge sizes.
pub fn decode_response<T: ApiResponse>(
    mut frame: Bytes,
    version: i16,
) -> Result<(i32, T), DecodeError> {
    let mut r = crate::wire::Reader::new(&frame);
    let correlation_id = r.i32()?;
    if api::response_header_version(T::API as i16, version) >= 1 {
        r.skip_tagged_fields()?;
    }
    let at = r.position();
    let _ = frame.split_to(at);
    Ok((correlation_id, T::decode_body(frame, version)?))
}
