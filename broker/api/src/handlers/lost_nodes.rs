//! The extensions of ElectLeaders for the recovery from lost nodes, and for the group offsets that it
//! has lost (`protocol::recovery`).

use std::collections::BTreeSet;

use cluster::Change;
use cluster::unclean::RecoveryError;
use context::Sharded;
use metadata::{Image, MetadataRecord, NodeId, PartitionId, TopicId, UncleanRecord};
use protocol::ErrorCode;
use protocol::messages::ElectLeadersResponse;
use protocol::recovery::{Recovery, RecoveryFlags, RestoredOffsets, set_report};
use recovery::RecoveryOptions;
use runtime::task::compute;
use serde_json::{Value, json};
use tiering::{StoredGroups, stored_groups};

use crate::error_codes::KafkaCode;
use crate::request_context::Cluster;

/// The most nodes that one request may name.
const NODES_MAX: usize = 1_000;
/// A client gets the plan of a rebuild, but cannot execute it.
const NEEDS_REBUILD: &str = "the metadata quorum has lost its majority; run `millrace cluster \
                             recover` of this release on the host of a surviving node";

type Failure = (ErrorCode, String);
type Outcome = Result<(ErrorCode, Value), Failure>;

pub(super) async fn handle(
    cluster: &Cluster<'_>,
    recovery: Recovery,
    flags: RecoveryFlags,
) -> ElectLeadersResponse {
    respond(recover(cluster, recovery, flags).await).await
}

pub(super) async fn handle_offsets(
    cluster: &Cluster<'_>,
    RestoredOffsets(restored): RestoredOffsets,
) -> ElectLeadersResponse {
    let outcome = match restored.is_empty() {
        true => lost_offsets(cluster).await,
        false => end_restore(cluster, restored).await,
    };
    respond(outcome).await
}

async fn respond(outcome: Outcome) -> ElectLeadersResponse {
    let (code, report) = outcome.unwrap_or_else(|(code, text)| (code, json!({ "error": text })));
    let mut response = ElectLeadersResponse::default().with_error_code(code.code());
    set_report(&mut response, compute(move || report.to_string()).await.into());
    response
}

async fn recover(cluster: &Cluster<'_>, recovery: Recovery, flags: RecoveryFlags) -> Outcome {
    if !(1..=NODES_MAX).contains(&recovery.lost_nodes.len()) {
        return Err((ErrorCode::InvalidRequest, format!("name 1 to {NODES_MAX} lost nodes")));
    }
    let lost_nodes = &cluster.shard().lost_nodes;
    if flags.is_progress {
        return Ok((ErrorCode::None, lost_nodes.progress().await));
    }
    let lost: BTreeSet<NodeId> = recovery.lost_nodes.iter().copied().map(NodeId).collect();
    if let Some(mut plan) = lost_nodes.quorum.report(lost.clone()).await.map_err(failure)? {
        plan["error"] = NEEDS_REBUILD.into();
        return Ok((ErrorCode::NotController, plan));
    }
    let (Recovery { executes, recreates_empty, .. }, is_without_store) =
        (recovery, flags.is_without_store);
    let options = RecoveryOptions { lost_nodes: lost, recreates_empty, is_without_store };
    let plan = lost_nodes.prepare(options, executes).await.map_err(failure)?;
    if executes {
        let committed = cluster.change_metadata(plan.change()).await;
        committed.map_err(|error| (error.code(), error.to_string()))?.map_err(failure)?;
    }
    Ok((ErrorCode::None, lost_nodes.conclude(plan, executes).await))
}

/// The offsets of the lost groups in the last restore point that has them, within the records that
/// have survived.
async fn lost_offsets(cluster: &Cluster<'_>) -> Outcome {
    cluster.refresh_image().await.map_err(|error| (error.code(), error.to_string()))?;
    let image = cluster.image();
    let wanted = Vec::from_iter(image.unclean.lost_offsets.partitions());
    if wanted.is_empty() {
        return Ok((ErrorCode::None, json!({ "partitions": [] })));
    }
    let read = stored_groups(&cluster.shard().router().service(), wanted.clone()).await;
    // The operator must be able to give the offsets up if the store is lost too.
    let store_error = read.as_ref().err().map(ToString::to_string);
    let unread = |(index, _)| StoredGroups { index, point_ms: None, groups: Vec::new() };
    let stored = read.unwrap_or_else(|_| wanted.into_iter().map(unread).collect());
    let report = move || {
        let partitions = Vec::from_iter(stored.iter().map(|it| describe_groups(&image, it)));
        json!({ "partitions": partitions, "store_error": store_error })
    };
    Ok((ErrorCode::None, compute(report).await))
}

fn describe_groups(image: &Image, stored: &StoredGroups) -> Value {
    let mut offsets = Vec::new();
    for group in &stored.groups {
        for it in &group.offsets {
            let id = PartitionId { topic: TopicId(it.topic), index: it.index };
            let Some(topic) = image.topic_by_id(id.topic) else { continue };
            let end = image.unclean.lost_offsets.end_of(id);
            let offset = end.map_or(it.offset, |end| end.min(it.offset));
            offsets.push(json!([group.id, &*topic.name, it.index, offset, it.metadata]));
        }
    }
    json!({ "partition": stored.index, "point_ms": stored.point_ms, "offsets": offsets })
}

async fn end_restore(cluster: &Cluster<'_>, restored: Vec<i32>) -> Outcome {
    let change = move |image: &Image| {
        let pending = image.unclean.lost_offsets.partitions().map(|(index, _)| index);
        let end = |index| MetadataRecord::Unclean(UncleanRecord::OffsetsRestored { index });
        let records = pending.filter(|index| restored.contains(index)).map(end).collect();
        Change { records, response: () }
    };
    cluster.change_metadata(change).await.map_err(|error| (error.code(), error.to_string()))?;
    Ok((ErrorCode::None, json!({})))
}

fn failure(error: RecoveryError) -> Failure {
    let code = match error {
        RecoveryError::FormatVersion => ErrorCode::UnsupportedVersion,
        RecoveryError::Unknown { .. } => ErrorCode::BrokerIdNotRegistered,
        RecoveryError::Alive { .. } | RecoveryError::Votes { .. } | RecoveryError::Led { .. } => {
            ErrorCode::InvalidRequest
        }
        RecoveryError::SurvivorDown { .. } => ErrorCode::EligibleLeadersNotAvailable,
        RecoveryError::NoResponse { .. } | RecoveryError::Silent { .. } => {
            ErrorCode::RequestTimedOut
        }
        RecoveryError::NoQuorum => ErrorCode::NotController,
    };
    (code, error.to_string())
}
