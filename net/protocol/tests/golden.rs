//! Round-trips bodies written by Apache Kafka's own serializers, for every supported API,
//! version and direction (`data/golden.tsv`: API key, version, direction, bytes; two samples each).

use bytes::{Bytes, BytesMut};
use protocol::messages::*;
use protocol::{ApiRequest, ApiResponse, SUPPORTED, guard};

fn golden() -> Vec<(i16, i16, bool, Bytes)> {
    include_str!("data/golden.tsv")
        .lines()
        .map(|line| {
            let f: Vec<&str> = line.split('\t').collect();
            let hex = if f[3] == "-" { "" } else { f[3] };
            let bytes = (0..hex.len())
                .step_by(2)
                .map(|i| u8::from_str_radix(&hex[i..i + 2], 16).unwrap())
                .collect::<Vec<u8>>();
            (f[0].parse().unwrap(), f[1].parse().unwrap(), f[2] == "request", bytes.into())
        })
        .collect()
}

fn request<T: ApiRequest>(body: &Bytes, version: i16) -> Result<BytesMut, String> {
    let decoded: T = protocol::decode_request(body.clone(), version).map_err(|e| e.to_string())?;
    let mut out = BytesMut::new();
    decoded.encode_body(&mut out, version).map_err(|e| e.to_string())?;
    Ok(out)
}

fn response<T: ApiResponse>(body: &Bytes, version: i16) -> Result<BytesMut, String> {
    let decoded = T::decode_body(body.clone(), version).map_err(|e| e.to_string())?;
    let mut out = BytesMut::new();
    decoded.encode_body(&mut out, version).map_err(|e| e.to_string())?;
    assert_eq!(decoded.encoded_len(version).unwrap(), out.len());
    Ok(out)
}

macro_rules! round_trip {
    ($key:expr, $is_request:expr, $body:expr, $version:expr, $($api:ident: $req:ident, $resp:ident;)*) => {
        match ApiKey::try_from($key).unwrap() {
            $(ApiKey::$api if $is_request => request::<$req>($body, $version),
            ApiKey::$api => response::<$resp>($body, $version),)*
            other => panic!("{other:?}"),
        }
    };
}

#[test]
fn what_kafka_wrote_is_read_and_written_again_byte_for_byte() {
    let mut wrong = Vec::new();
    for (key, version, is_request, body) in golden() {
        let got = round_trip!(key, is_request, &body, version,
            Produce: ProduceRequest, ProduceResponse;
            Fetch: FetchRequest, FetchResponse;
            ListOffsets: ListOffsetsRequest, ListOffsetsResponse;
            Metadata: MetadataRequest, MetadataResponse;
            OffsetCommit: OffsetCommitRequest, OffsetCommitResponse;
            OffsetFetch: OffsetFetchRequest, OffsetFetchResponse;
            FindCoordinator: FindCoordinatorRequest, FindCoordinatorResponse;
            JoinGroup: JoinGroupRequest, JoinGroupResponse;
            Heartbeat: HeartbeatRequest, HeartbeatResponse;
            LeaveGroup: LeaveGroupRequest, LeaveGroupResponse;
            SyncGroup: SyncGroupRequest, SyncGroupResponse;
            DescribeGroups: DescribeGroupsRequest, DescribeGroupsResponse;
            ListGroups: ListGroupsRequest, ListGroupsResponse;
            SaslHandshake: SaslHandshakeRequest, SaslHandshakeResponse;
            SaslAuthenticate: SaslAuthenticateRequest, SaslAuthenticateResponse;
            ApiVersions: ApiVersionsRequest, ApiVersionsResponse;
            CreateTopics: CreateTopicsRequest, CreateTopicsResponse;
            DeleteTopics: DeleteTopicsRequest, DeleteTopicsResponse;
            DeleteRecords: DeleteRecordsRequest, DeleteRecordsResponse;
            InitProducerId: InitProducerIdRequest, InitProducerIdResponse;
            AddPartitionsToTxn: AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
            AddOffsetsToTxn: AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
            EndTxn: EndTxnRequest, EndTxnResponse;
            WriteTxnMarkers: WriteTxnMarkersRequest, WriteTxnMarkersResponse;
            TxnOffsetCommit: TxnOffsetCommitRequest, TxnOffsetCommitResponse;
            DescribeTransactions: DescribeTransactionsRequest, DescribeTransactionsResponse;
            ListTransactions: ListTransactionsRequest, ListTransactionsResponse;
            OffsetForLeaderEpoch: OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
            DescribeConfigs: DescribeConfigsRequest, DescribeConfigsResponse;
            AlterConfigs: AlterConfigsRequest, AlterConfigsResponse;
            DescribeAcls: DescribeAclsRequest, DescribeAclsResponse;
            CreateAcls: CreateAclsRequest, CreateAclsResponse;
            DeleteAcls: DeleteAclsRequest, DeleteAclsResponse;
            CreateDelegationToken: CreateDelegationTokenRequest, CreateDelegationTokenResponse;
            RenewDelegationToken: RenewDelegationTokenRequest, RenewDelegationTokenResponse;
            ExpireDelegationToken: ExpireDelegationTokenRequest, ExpireDelegationTokenResponse;
            DescribeDelegationToken: DescribeDelegationTokenRequest, DescribeDelegationTokenResponse;
            DescribeClientQuotas: DescribeClientQuotasRequest, DescribeClientQuotasResponse;
            AlterClientQuotas: AlterClientQuotasRequest, AlterClientQuotasResponse;
            DescribeUserScramCredentials: DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse;
            AlterUserScramCredentials: AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse;
            CreatePartitions: CreatePartitionsRequest, CreatePartitionsResponse;
            DeleteGroups: DeleteGroupsRequest, DeleteGroupsResponse;
            IncrementalAlterConfigs: IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
            AlterReplicaLogDirs: AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse;
            DescribeLogDirs: DescribeLogDirsRequest, DescribeLogDirsResponse;
            AlterPartitionReassignments: AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse;
            ListPartitionReassignments: ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse;
            OffsetDelete: OffsetDeleteRequest, OffsetDeleteResponse;
            ElectLeaders: ElectLeadersRequest, ElectLeadersResponse;
            DescribeQuorum: DescribeQuorumRequest, DescribeQuorumResponse;
            UpdateFeatures: UpdateFeaturesRequest, UpdateFeaturesResponse;
            UnregisterBroker: UnregisterBrokerRequest, UnregisterBrokerResponse;
            AddRaftVoter: AddRaftVoterRequest, AddRaftVoterResponse;
            RemoveRaftVoter: RemoveRaftVoterRequest, RemoveRaftVoterResponse;
            ConsumerGroupHeartbeat: ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
            ConsumerGroupDescribe: ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse;
            GetTelemetrySubscriptions: GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse;
            PushTelemetry: PushTelemetryRequest, PushTelemetryResponse;
            ListConfigResources: ListConfigResourcesRequest, ListConfigResourcesResponse;
            ShareGroupHeartbeat: ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse;
            ShareGroupDescribe: ShareGroupDescribeRequest, ShareGroupDescribeResponse;
            AlterShareGroupOffsets: AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse;
            DeleteShareGroupOffsets: DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse;
            ShareFetch: ShareFetchRequest, ShareFetchResponse;
            ShareAcknowledge: ShareAcknowledgeRequest, ShareAcknowledgeResponse;
            StreamsGroupHeartbeat: StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse;
            StreamsGroupDescribe: StreamsGroupDescribeRequest, StreamsGroupDescribeResponse;
            DescribeShareGroupOffsets: DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse;
            StreamsGroupTopologyDescriptionUpdate: StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse;
            UnregisterController: UnregisterControllerRequest, UnregisterControllerResponse;
            DescribeCluster: DescribeClusterRequest, DescribeClusterResponse;
            DescribeProducers: DescribeProducersRequest, DescribeProducersResponse;
            DescribeTopicPartitions: DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
        );
        let direction = if is_request { "request" } else { "response" };
        match got {
            Ok(out) if out == body => {}
            Ok(out) => wrong.push(format!(
                "{:?} {version} {direction}:\n  kafka {body:02x?}\n  ours  {out:02x?}",
                ApiKey::try_from(key).unwrap()
            )),
            Err(e) => wrong.push(format!("{key} {version} {direction}: {e}")),
        }
    }
    assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn the_samples_cover_every_served_version_in_both_directions() {
    let golden = golden();
    for range in SUPPORTED {
        for version in range.min..=range.max {
            for is_request in [true, false] {
                let found = golden
                    .iter()
                    .any(|g| (g.0, g.1, g.2) == (range.api as i16, version, is_request));
                assert!(found, "{:?} {version} {is_request}", range.api);
            }
        }
    }
}

#[test]
fn the_guard_passes_kafka_bodies_unchanged_and_rejects_every_truncation() {
    for (key, version, is_request, body) in golden() {
        if !is_request {
            continue;
        }
        let passed = guard::check(key, version, body.clone()).unwrap();
        assert_eq!(passed.as_ptr(), body.as_ptr(), "{key} {version} was copied");
        for len in 0..body.len() {
            assert!(
                guard::check(key, version, body.slice(..len)).is_err(),
                "{key} {version} {len}"
            );
        }
    }
}

#[test]
fn unknown_tagged_fields_are_removed_and_the_rest_is_unchanged() {
    for (key, version, is_request, body) in golden() {
        let flexible = protocol::api::is_flexible(key, version);
        // If a flexible body has no top-level tagged fields, its last byte is their count, 0.
        if !is_request || !flexible || body.last() != Some(&0) {
            continue;
        }
        let mut tagged = body[..body.len() - 1].to_vec();
        tagged.extend([2, 0x7e, 3, b'x', b'y', b'z', 0x7f, 0]);
        let canonical = guard::check(key, version, tagged.into()).unwrap();
        assert_eq!(canonical, body, "{key} {version}");
    }
}

#[test]
fn a_share_fetch_response_with_attached_records_has_kafkas_bytes() {
    for (api_key, api_version, _, body) in golden().into_iter().filter(|g| g.0 == 78 && !g.2) {
        let response = ShareFetchResponse::decode_body(body.clone(), api_version).unwrap();
        let header =
            protocol::RequestHeader { api_key, api_version, correlation_id: 7, client_id: None };
        let chunks = protocol::encode_share_fetch_response(&header, &response);
        let records = &response.responses[0].partitions[0].records.0[0];
        assert_eq!(chunks[1].as_ptr(), records.as_ptr(), "the records were copied");
        assert_eq!(chunks.concat()[4..], [&[0, 0, 0, 7, 0], &body[..]].concat());
    }
}
