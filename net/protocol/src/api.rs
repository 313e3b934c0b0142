//! The APIs and versions that this node supports, and what framing needs to know about each.
//!
//! [`SUPPORTED`] is the single source of truth: ApiVersions advertises it,
//! `docs/reference/protocol.md` is generated from it, and connections reject anything not in it. A
//! test compares it with Kafka 4.4's own table in `tests/data/apis.tsv`.

pub use crate::generated::ApiKey;

/// A one-byte tagged field of a ListOffsets request, which Kafka ignores. With it, a leader first
/// confirms with a majority that it has no successor.
pub const CONFIRM_LEADER_TAG: u16 = 10_000;

/// The supported versions of one API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApiVersionRange {
    pub api: ApiKey,
    /// The lowest supported version; `max` is the highest.
    pub min: i16,
    pub max: i16,
    /// First version in the flexible encoding.
    pub flexible_from: Option<i16>,
    /// The minimum version that ApiVersions advertises. It is 0 for Produce, because librdkafka
    /// disables compression if versions 0 to 2 are missing (KAFKA-18659).
    pub advertised_min: i16,
}

impl ApiVersionRange {
    pub fn contains(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }
}

const fn api(api: ApiKey, min: i16, max: i16, flexible_from: i16) -> ApiVersionRange {
    ApiVersionRange { api, min, max, flexible_from: Some(flexible_from), advertised_min: min }
}

/// The supported APIs, sorted by key.
pub const SUPPORTED: &[ApiVersionRange] = &[
    ApiVersionRange { advertised_min: 0, ..api(ApiKey::Produce, 3, 13, 9) },
    api(ApiKey::Fetch, 4, 18, 12),
    api(ApiKey::ListOffsets, 1, 11, 6),
    api(ApiKey::Metadata, 0, 13, 9),
    api(ApiKey::OffsetCommit, 2, 10, 8),
    api(ApiKey::OffsetFetch, 1, 10, 6),
    api(ApiKey::FindCoordinator, 0, 6, 3),
    api(ApiKey::JoinGroup, 0, 9, 6),
    api(ApiKey::Heartbeat, 0, 4, 4),
    api(ApiKey::LeaveGroup, 0, 5, 4),
    api(ApiKey::SyncGroup, 0, 5, 4),
    api(ApiKey::DescribeGroups, 0, 6, 5),
    api(ApiKey::ListGroups, 0, 5, 3),
    ApiVersionRange { flexible_from: None, ..api(ApiKey::SaslHandshake, 0, 1, 0) },
    api(ApiKey::ApiVersions, 0, 5, 3),
    api(ApiKey::CreateTopics, 2, 7, 5),
    api(ApiKey::DeleteTopics, 1, 6, 4),
    api(ApiKey::DeleteRecords, 0, 2, 2),
    api(ApiKey::InitProducerId, 0, 5, 2),
    api(ApiKey::OffsetForLeaderEpoch, 2, 4, 4),
    api(ApiKey::AddPartitionsToTxn, 0, 5, 3),
    api(ApiKey::AddOffsetsToTxn, 0, 4, 3),
    api(ApiKey::EndTxn, 0, 5, 3),
    api(ApiKey::WriteTxnMarkers, 1, 2, 1),
    api(ApiKey::TxnOffsetCommit, 0, 6, 3),
    api(ApiKey::DescribeAcls, 1, 3, 2),
    api(ApiKey::CreateAcls, 1, 3, 2),
    api(ApiKey::DeleteAcls, 1, 3, 2),
    api(ApiKey::DescribeConfigs, 1, 4, 4),
    api(ApiKey::AlterConfigs, 0, 2, 2),
    api(ApiKey::AlterReplicaLogDirs, 1, 2, 2),
    api(ApiKey::DescribeLogDirs, 1, 5, 2),
    api(ApiKey::SaslAuthenticate, 0, 2, 2),
    api(ApiKey::CreatePartitions, 0, 3, 2),
    api(ApiKey::CreateDelegationToken, 1, 3, 2),
    api(ApiKey::RenewDelegationToken, 1, 2, 2),
    api(ApiKey::ExpireDelegationToken, 1, 2, 2),
    api(ApiKey::DescribeDelegationToken, 1, 3, 2),
    api(ApiKey::DeleteGroups, 0, 3, 2),
    api(ApiKey::ElectLeaders, 0, 2, 2),
    api(ApiKey::IncrementalAlterConfigs, 0, 1, 1),
    api(ApiKey::AlterPartitionReassignments, 0, 1, 0),
    api(ApiKey::ListPartitionReassignments, 0, 0, 0),
    ApiVersionRange { flexible_from: None, ..api(ApiKey::OffsetDelete, 0, 0, 0) },
    api(ApiKey::DescribeClientQuotas, 0, 1, 1),
    api(ApiKey::AlterClientQuotas, 0, 1, 1),
    api(ApiKey::DescribeUserScramCredentials, 0, 0, 0),
    api(ApiKey::AlterUserScramCredentials, 0, 0, 0),
    api(ApiKey::DescribeQuorum, 0, 2, 0),
    api(ApiKey::UpdateFeatures, 0, 2, 0),
    api(ApiKey::DescribeCluster, 0, 2, 0),
    api(ApiKey::DescribeProducers, 0, 0, 0),
    api(ApiKey::UnregisterBroker, 0, 0, 0),
    api(ApiKey::DescribeTransactions, 0, 0, 0),
    api(ApiKey::ListTransactions, 0, 2, 0),
    api(ApiKey::ConsumerGroupHeartbeat, 0, 1, 0),
    api(ApiKey::ConsumerGroupDescribe, 0, 1, 0),
    api(ApiKey::GetTelemetrySubscriptions, 0, 0, 0),
    api(ApiKey::PushTelemetry, 0, 0, 0),
    api(ApiKey::ListConfigResources, 0, 1, 0),
    api(ApiKey::DescribeTopicPartitions, 0, 0, 0),
    api(ApiKey::ShareGroupHeartbeat, 1, 1, 0),
    api(ApiKey::ShareGroupDescribe, 1, 1, 0),
    api(ApiKey::ShareFetch, 1, 2, 0),
    api(ApiKey::ShareAcknowledge, 1, 2, 0),
    api(ApiKey::AddRaftVoter, 0, 1, 0),
    api(ApiKey::RemoveRaftVoter, 0, 0, 0),
    api(ApiKey::StreamsGroupHeartbeat, 0, 1, 0),
    api(ApiKey::StreamsGroupDescribe, 0, 1, 0),
    api(ApiKey::DescribeShareGroupOffsets, 0, 1, 0),
    api(ApiKey::AlterShareGroupOffsets, 0, 0, 0),
    api(ApiKey::DeleteShareGroupOffsets, 0, 0, 0),
    api(ApiKey::StreamsGroupTopologyDescriptionUpdate, 0, 0, 0),
    api(ApiKey::UnregisterController, 0, 0, 0),
];

/// The version range of `api_key`, if this node supports the API.
pub fn served_range(api_key: i16) -> Option<&'static ApiVersionRange> {
    SUPPORTED.iter().find(|r| r.api as i16 == api_key)
}

/// Whether this API and version are supported. Any other request closes the connection, except for
/// ApiVersions.
pub fn is_served(api_key: i16, version: i16) -> bool {
    served_range(api_key).is_some_and(|r| r.contains(version))
}

/// Whether this API and version use the flexible encoding. False for unsupported APIs.
pub fn is_flexible(api_key: i16, version: i16) -> bool {
    served_range(api_key).and_then(|r| r.flexible_from).is_some_and(|from| version >= from)
}

/// The request header version: 2 for flexible API versions, otherwise 1.
pub fn request_header_version(api_key: i16, version: i16) -> i16 {
    1 + i16::from(is_flexible(api_key, version))
}

/// The response header version: 1 for flexible API versions except ApiVersions, otherwise 0.
pub fn response_header_version(api_key: i16, version: i16) -> i16 {
    i16::from(api_key != ApiKey::ApiVersions as i16 && is_flexible(api_key, version))
}
