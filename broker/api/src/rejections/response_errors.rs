//! Where each API has its error codes, and which fields name what they are about.
//!
//! A row is a request, in brackets its field that names a group or transaction, and the layout of
//! its response: `list[name] { ... }` for a list whose entries may have a name, `code;` for an error
//! code, and `code, message;` for one with a message. The messages about altered broker configs
//! are left out, because they may quote a secret.

use protocol::messages::*;
use protocol::{ApiRequest, ErrorCode, StrBytes};

use super::Rejections;

/// A request whose response may have errors.
pub(crate) trait Rejectable: ApiRequest {
    /// The group or transactional id of the whole request, or nothing.
    fn subject(&self) -> &str;

    /// Reports the errors in `response`.
    fn report(response: &Self::Response, subject: &str, rejections: &mut Rejections<'_>);
}

/// A string field of a message.
trait Text {
    fn text(&self) -> &str;
}

impl<T: Text> Text for Option<T> {
    fn text(&self) -> &str {
        self.as_ref().map_or("", T::text)
    }
}

macro_rules! texts {
    ($($text:ty),*) => {$(
        impl Text for $text {
            fn text(&self) -> &str {
                self
            }
        }
    )*};
}

texts!(StrBytes, TopicName, GroupId, TransactionalId);

fn note(rejections: &mut Rejections<'_>, code: i16, names: &[&str], message: &[&str]) {
    let error = match code {
        // This code has no variant, and a node has one registration for both of its roles.
        ErrorCode::CONTROLLER_ID_NOT_REGISTERED => Some(ErrorCode::BrokerIdNotRegistered),
        _ => ErrorCode::from_code(code),
    };
    if let Some(error) = error {
        rejections.note(error, || {
            let names: Vec<&str> = names.iter().copied().filter(|name| !name.is_empty()).collect();
            (names.join("/"), message.concat())
        });
    }
}

macro_rules! visit {
    ($out:ident, $it:ident, [$($names:expr),*],) => {};
    ($out:ident, $it:ident, [$($names:expr),*], $code:ident $(, $message:ident)?; $($rest:tt)*) => {
        if $it.$code != 0 {
            note($out, $it.$code, &[$($names),*], &[$($it.$message.text())?]);
        }
        visit!($out, $it, [$($names),*], $($rest)*);
    };
    (
        $out:ident, $it:ident, [$($names:expr),*],
        $list:ident $([$name:ident])? { $($inner:tt)* } $($rest:tt)*
    ) => {
        for entry in &$it.$list {
            visit!($out, entry, [$($names),* $(, entry.$name.text())?], $($inner)*);
        }
        visit!($out, $it, [$($names),*], $($rest)*);
    };
}

macro_rules! layouts {
    ($($request:ident $([$subject:ident])? { $($layout:tt)* })*) => {$(
        impl Rejectable for $request {
            fn subject(&self) -> &str {
                ["" $(, self.$subject.text())?].last().copied().unwrap_or_default()
            }

            fn report(response: &Self::Response, subject: &str, out: &mut Rejections<'_>) {
                visit!(out, response, [subject], $($layout)*);
            }
        }
    )*};
}

/// The resource types whose configs hold no secrets: topics, broker loggers and groups.
const WITHOUT_SECRETS: [i8; 3] = [2, 8, 32];

macro_rules! config_layouts {
    ($($request:ident),*) => {$(
        impl Rejectable for $request {
            fn subject(&self) -> &str {
                ""
            }

            fn report(response: &Self::Response, _: &str, out: &mut Rejections<'_>) {
                for it in &response.responses {
                    let is_public = WITHOUT_SECRETS.contains(&it.resource_type);
                    let cause = if is_public { it.error_message.text() } else { "" };
                    note(out, it.error_code, &[it.resource_name.text()], &[cause]);
                }
            }
        }
    )*};
}

config_layouts!(AlterConfigsRequest, IncrementalAlterConfigsRequest);

layouts! {
    ListOffsetsRequest { topics[name] { partitions { error_code; } } }
    MetadataRequest { error_code; topics[name] { error_code; partitions { error_code; } } }
    OffsetCommitRequest[group_id] { topics[name] { partitions { error_code; } } }
    OffsetFetchRequest[group_id] {
        error_code;
        topics[name] { partitions { error_code; } }
        groups[group_id] { error_code; topics[name] { partitions { error_code; } } }
    }
    FindCoordinatorRequest[key] {
        error_code, error_message;
        coordinators[key] { error_code, error_message; }
    }
    JoinGroupRequest[group_id] { error_code; }
    HeartbeatRequest[group_id] { error_code; }
    LeaveGroupRequest[group_id] { error_code; members[member_id] { error_code; } }
    SyncGroupRequest[group_id] { error_code; }
    DescribeGroupsRequest { groups[group_id] { error_code, error_message; } }
    ListGroupsRequest { error_code; }
    ApiVersionsRequest { error_code; }
    CreateTopicsRequest { topics[name] { error_code, error_message; } }
    DeleteTopicsRequest { responses[name] { error_code, error_message; } }
    DeleteRecordsRequest { topics[name] { partitions { error_code; } } }
    InitProducerIdRequest[transactional_id] { error_code; }
    OffsetForLeaderEpochRequest { topics[topic] { partitions { error_code; } } }
    AddPartitionsToTxnRequest[v3_and_below_transactional_id] {
        error_code;
        results_by_transaction[transactional_id] {
            topic_results[name] { results_by_partition { partition_error_code; } }
        }
        results_by_topic_v3_and_below[name] { results_by_partition { partition_error_code; } }
    }
    AddOffsetsToTxnRequest[transactional_id] { error_code; }
    EndTxnRequest[transactional_id] { error_code; }
    WriteTxnMarkersRequest { markers { topics[name] { partitions { error_code; } } } }
    TxnOffsetCommitRequest[group_id] { topics[name] { partitions { error_code; } } }
    DescribeAclsRequest { error_code, error_message; }
    CreateAclsRequest { results { error_code, error_message; } }
    DeleteAclsRequest {
        filter_results { error_code, error_message; matching_acls { error_code, error_message; } }
    }
    DescribeConfigsRequest { results[resource_name] { error_code, error_message; } }
    AlterReplicaLogDirsRequest { results[topic_name] { partitions { error_code; } } }
    DescribeLogDirsRequest { error_code; results { error_code; } }
    CreatePartitionsRequest { results[name] { error_code, error_message; } }
    CreateDelegationTokenRequest { error_code; }
    RenewDelegationTokenRequest { error_code; }
    ExpireDelegationTokenRequest { error_code; }
    DescribeDelegationTokenRequest { error_code; }
    DeleteGroupsRequest { results[group_id] { error_code; } }
    ElectLeadersRequest {
        error_code;
        replica_election_results[topic] { partition_result { error_code, error_message; } }
    }
    AlterPartitionReassignmentsRequest {
        error_code, error_message;
        responses[name] { partitions { error_code, error_message; } }
    }
    ListPartitionReassignmentsRequest { error_code, error_message; }
    OffsetDeleteRequest[group_id] { error_code; topics[name] { partitions { error_code; } } }
    DescribeClientQuotasRequest { error_code, error_message; }
    AlterClientQuotasRequest { entries { error_code, error_message; } }
    DescribeUserScramCredentialsRequest {
        error_code, error_message;
        results[user] { error_code, error_message; }
    }
    AlterUserScramCredentialsRequest { results[user] { error_code, error_message; } }
    DescribeQuorumRequest {
        error_code, error_message;
        topics { partitions { error_code, error_message; } }
    }
    UpdateFeaturesRequest {
        error_code, error_message;
        results[feature] { error_code, error_message; }
    }
    DescribeClusterRequest { error_code, error_message; }
    DescribeProducersRequest { topics[name] { partitions { error_code, error_message; } } }
    UnregisterBrokerRequest { error_code, error_message; }
    DescribeTransactionsRequest { transaction_states[transactional_id] { error_code; } }
    ListTransactionsRequest { error_code; }
    ConsumerGroupHeartbeatRequest[group_id] { error_code, error_message; }
    ConsumerGroupDescribeRequest { groups[group_id] { error_code, error_message; } }
    GetTelemetrySubscriptionsRequest { error_code; }
    PushTelemetryRequest { error_code; }
    ListConfigResourcesRequest { error_code; }
    DescribeTopicPartitionsRequest { topics[name] { error_code; partitions { error_code; } } }
    ShareGroupHeartbeatRequest[group_id] { error_code, error_message; }
    ShareGroupDescribeRequest { groups[group_id] { error_code, error_message; } }
    ShareFetchRequest[group_id] {
        error_code, error_message;
        responses {
            partitions {
                error_code, error_message;
                acknowledge_error_code, acknowledge_error_message;
            }
        }
    }
    ShareAcknowledgeRequest[group_id] {
        error_code, error_message;
        responses { partitions { error_code, error_message; } }
    }
    AddRaftVoterRequest { error_code, error_message; }
    RemoveRaftVoterRequest { error_code, error_message; }
    StreamsGroupHeartbeatRequest[group_id] { error_code, error_message; }
    StreamsGroupDescribeRequest { groups[group_id] { error_code, error_message; } }
    DescribeShareGroupOffsetsRequest {
        groups[group_id] {
            error_code, error_message;
            topics[topic_name] { partitions { error_code, error_message; } }
        }
    }
    AlterShareGroupOffsetsRequest[group_id] {
        error_code, error_message;
        responses[topic_name] { partitions { error_code, error_message; } }
    }
    DeleteShareGroupOffsetsRequest[group_id] {
        error_code, error_message;
        responses[topic_name] { error_code, error_message; }
    }
    StreamsGroupTopologyDescriptionUpdateRequest[group_id] { error_code, error_message; }
    UnregisterControllerRequest { error_code, error_message; }
}
