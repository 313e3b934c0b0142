//! The API table: one row per API that this node serves.
//!
//! The table decides what ApiVersions advertises, which handler a request goes to, where its
//! throttle time is, and which per-API metrics exist. The versions of each API are in
//! [`protocol::SUPPORTED`], because clients need them too.
//!
//! A row names the calling convention of its handler:
//!
//! | convention | handler |
//! |---|---|
//! | `decoded` | `(ctx, request) -> response` |
//! | `deferred` | `(ctx, request, permit) -> response`; drops the permit before a long wait |
//! | `listing` | like `decoded`, for a response that grows with stored state; few are built at once |
//! | `unthrottled` | like `decoded`, for a response without `throttle_time_ms` |
//! | `raw`, `raw_boxed` | `(ctx, bytes[, permit]) -> Reply`; `raw` does not allocate its future |

use bytes::Bytes;
use protocol::ApiKey;
use server::{MemoryPermit, Reply};

use crate::codec::{serve, serve_deferred, serve_listing};
use crate::handlers::*;
use crate::request_context::RequestContext;

/// One row of the table.
pub struct Api {
    /// The key in request headers.
    pub key: ApiKey,
    /// Kafka's name, for metrics and logs.
    pub name: &'static str,
}

macro_rules! call {
    (raw, $handler:path, $ctx:ident, $body:ident, $permit:ident) => {
        $handler($ctx, $body, $permit)
    };
    (raw_boxed, $handler:path, $ctx:ident, $body:ident, $permit:ident) => {
        Box::pin($handler($ctx, $body, $permit))
    };
    (decoded, $handler:path, $ctx:ident, $body:ident, $permit:ident) => {
        serve($ctx, $body, $permit, $handler, |response| Some(&mut response.throttle_time_ms))
    };
    (listing, $handler:path, $ctx:ident, $body:ident, $permit:ident) => {
        serve_listing($ctx, $body, $permit, $handler, |it| Some(&mut it.throttle_time_ms))
    };
    (deferred, $handler:path, $ctx:ident, $body:ident, $permit:ident) => {
        serve_deferred($ctx, $body, $permit, $handler, |it| Some(&mut it.throttle_time_ms))
    };
    (unthrottled, $handler:path, $ctx:ident, $body:ident, $permit:ident) => {
        serve($ctx, $body, $permit, $handler, |_| None)
    };
}

macro_rules! api_table {
    ($($key:ident => $convention:ident($handler:path),)*) => {
        /// The served APIs, by key.
        pub const APIS: &[Api] = &[$(Api { key: ApiKey::$key, name: stringify!($key) }),*];

        /// Handles a request for the API in `row`.
        pub async fn dispatch(
            row: usize,
            ctx: RequestContext,
            body: Bytes,
            permit: MemoryPermit,
        ) -> Reply {
            match APIS[row].key {
                $(ApiKey::$key => call!($convention, $handler, ctx, body, permit).await,)*
                other => unreachable!("{other:?} has a row and therefore an arm"),
            }
        }
    };
}

api_table! {
    Produce => raw(produce::handle),
    Fetch => raw_boxed(fetch::handle),
    ListOffsets => decoded(list_offsets::handle),
    Metadata => raw_boxed(metadata::handle),
    OffsetCommit => decoded(groups::offset_commit::handle),
    OffsetFetch => decoded(groups::offset_fetch::handle),
    FindCoordinator => raw_boxed(groups::find_coordinator::handle),
    JoinGroup => deferred(groups::join_group::handle),
    Heartbeat => decoded(groups::heartbeat::handle),
    LeaveGroup => decoded(groups::leave_group::handle),
    SyncGroup => deferred(groups::sync_group::handle),
    DescribeGroups => listing(groups::describe_groups::handle),
    ListGroups => listing(groups::list_groups::handle),
    ApiVersions => decoded(api_versions::handle),
    CreateTopics => decoded(topics::create_topics::handle),
    DeleteTopics => decoded(topics::delete_topics::handle),
    DeleteRecords => decoded(delete_records::handle),
    InitProducerId => decoded(init_producer_id::handle),
    OffsetForLeaderEpoch => decoded(offset_for_leader_epoch::handle),
    AddPartitionsToTxn => decoded(transactions::add_partitions_to_txn::handle),
    AddOffsetsToTxn => decoded(transactions::add_offsets_to_txn::handle),
    EndTxn => decoded(transactions::end_txn::handle),
    WriteTxnMarkers => unthrottled(transactions::write_txn_markers::handle),
    TxnOffsetCommit => decoded(groups::txn_offset_commit::handle),
    DescribeAcls => raw_boxed(access::acls::describe),
    CreateAcls => decoded(access::acls::create),
    DeleteAcls => decoded(access::acls::delete),
    DescribeConfigs => raw_boxed(configs::describe_configs::handle),
    AlterConfigs => decoded(configs::alter_configs::replace),
    AlterReplicaLogDirs => decoded(alter_replica_log_dirs::handle),
    DescribeLogDirs => listing(describe_log_dirs::handle),
    CreatePartitions => decoded(topics::create_partitions::handle),
    CreateDelegationToken => decoded(access::tokens::create),
    RenewDelegationToken => decoded(access::tokens::renew),
    ExpireDelegationToken => decoded(access::tokens::expire),
    DescribeDelegationToken => listing(access::tokens::describe),
    DeleteGroups => decoded(groups::delete_groups::handle),
    ElectLeaders => listing(elect_leaders::handle),
    IncrementalAlterConfigs => decoded(configs::alter_configs::change),
    AlterPartitionReassignments => decoded(topics::alter_reassignments::handle),
    ListPartitionReassignments => listing(topics::list_reassignments::handle),
    OffsetDelete => decoded(groups::offset_delete::handle),
    DescribeClientQuotas => raw_boxed(access::quotas::describe),
    AlterClientQuotas => decoded(access::quotas::alter),
    DescribeUserScramCredentials => raw_boxed(access::scram::describe),
    AlterUserScramCredentials => decoded(access::scram::alter),
    DescribeQuorum => unthrottled(describe_quorum::handle),
    UpdateFeatures => decoded(update_features::handle),
    DescribeCluster => decoded(describe_cluster::handle),
    DescribeProducers => listing(describe_producers::handle),
    UnregisterBroker => decoded(unregister_broker::handle),
    DescribeTransactions => listing(transactions::describe_transactions::handle),
    ListTransactions => listing(transactions::list_transactions::handle),
    ConsumerGroupHeartbeat => decoded(groups::modern::consumer::heartbeat),
    ConsumerGroupDescribe => listing(groups::modern::consumer::describe),
    GetTelemetrySubscriptions => decoded(self::telemetry::subscriptions),
    PushTelemetry => decoded(self::telemetry::push),
    ListConfigResources => listing(configs::list_config_resources::handle),
    DescribeTopicPartitions => listing(describe_topic_partitions::handle),
    ShareGroupHeartbeat => decoded(groups::modern::share::heartbeat),
    ShareGroupDescribe => listing(groups::modern::share::describe),
    ShareFetch => raw_boxed(self::share::fetch::handle),
    ShareAcknowledge => decoded(self::share::acknowledge::handle),
    AddRaftVoter => decoded(raft_voters::add),
    RemoveRaftVoter => decoded(raft_voters::remove),
    StreamsGroupHeartbeat => decoded(groups::modern::streams_heartbeat::handle),
    StreamsGroupDescribe => listing(groups::modern::streams_describe::handle),
    DescribeShareGroupOffsets => listing(self::share::describe_offsets::handle),
    AlterShareGroupOffsets => decoded(self::share::alter_offsets::handle),
    DeleteShareGroupOffsets => decoded(self::share::delete_offsets::handle),
    StreamsGroupTopologyDescriptionUpdate => decoded(groups::modern::streams_describe::update),
    UnregisterController => decoded(unregister_broker::controller),
}

/// The row of an API, if this node serves it.
pub fn row_of(api_key: i16) -> Option<usize> {
    APIS.iter().position(|api| api.key as i16 == api_key)
}

/// Whether ApiVersions lists an API. The SASL APIs have no row, because they are part of a
/// connection's login and never reach a handler.
pub fn is_advertised(api_key: i16) -> bool {
    let login = [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
    row_of(api_key).is_some() || login.iter().any(|key| *key as i16 == api_key)
}

/// Whether the peer port serves an API: those of Kafka's controller listener that tools use.
pub fn is_for_controllers(api_key: i16) -> bool {
    use ApiKey::*;
    #[rustfmt::skip]
    const KEYS: [ApiKey; 29] = [
        SaslHandshake, SaslAuthenticate, ApiVersions, DescribeCluster, DescribeQuorum, AddRaftVoter,
        RemoveRaftVoter, UnregisterBroker, UpdateFeatures, CreateTopics, DeleteTopics,
        CreatePartitions, ElectLeaders, AlterPartitionReassignments, ListPartitionReassignments,
        DescribeConfigs, AlterConfigs, IncrementalAlterConfigs, DescribeAcls, CreateAcls, DeleteAcls,
        AlterClientQuotas, DescribeUserScramCredentials, AlterUserScramCredentials,
        CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken, DescribeDelegationToken,
        UnregisterController,
    ];
    KEYS.iter().any(|key| *key as i16 == api_key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_are_sorted_and_match_the_versions_of_the_protocol_crate() {
        assert!(APIS.is_sorted_by(|a, b| (a.key as i16) < b.key as i16));
        for api in APIS {
            assert!(protocol::served_range(api.key as i16).is_some(), "{}", api.name);
        }
        for range in protocol::SUPPORTED {
            assert!(is_advertised(range.api as i16), "{:?} has no handler", range.api);
        }
    }
}
