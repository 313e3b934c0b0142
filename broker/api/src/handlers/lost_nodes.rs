//! The extension of ElectLeaders that plans and executes the recovery from lost nodes
//! (`protocol::recovery`).

use std::collections::BTreeSet;

use cluster::unclean::{RecoveryError, recover, stranded};
use cluster::{Choice, RecoveryPlan, Stored, Survivor, TransactionFate, regaining_partitions};
use metadata::{FormatVersion, Image, NodeId, PartitionId, Redundancy};
use protocol::ErrorCode;
use protocol::messages::ElectLeadersResponse;
use protocol::recovery::{Recovery, set_report};
use runtime::task::compute;
use runtime::time::wall_clock_ms;
use serde_json::{Value, json};

use crate::error_codes::KafkaCode;
use crate::request_context::Cluster;

/// The most nodes that one request may name.
const NODES_MAX: usize = 1_000;
/// A client gets the plan of a rebuild, but cannot execute it.
const NEEDS_REBUILD: &str = "the metadata quorum has lost its majority; run `millrace cluster \
                             recover` of this release on the host of a surviving node";

type Failure = (ErrorCode, String);

pub(super) async fn handle(cluster: &Cluster<'_>, recovery: Recovery) -> ElectLeadersResponse {
    let (code, report) = match run(cluster, recovery).await {
        Ok(reported) => reported,
        Err((code, message)) => (code, json!({ "error": message }).to_string()),
    };
    let mut response = ElectLeadersResponse::default().with_error_code(code.code());
    set_report(&mut response, report.into());
    response
}

async fn run(cluster: &Cluster<'_>, recovery: Recovery) -> Result<(ErrorCode, String), Failure> {
    if !(1..=NODES_MAX).contains(&recovery.lost_nodes.len()) {
        return Err((ErrorCode::InvalidRequest, format!("name 1 to {NODES_MAX} lost nodes")));
    }
    let lost: BTreeSet<NodeId> = recovery.lost_nodes.iter().copied().map(NodeId).collect();
    let rebuild = cluster.shard().quorum_surveyor.report(lost.clone()).await;
    if let Some(mut plan) = rebuild.map_err(failure)? {
        plan["error"] = NEEDS_REBUILD.into();
        return Ok((ErrorCode::NotController, compute(move || plan.to_string()).await));
    }
    let quorum = cluster.quorum_report().await.ok_or(RecoveryError::NoQuorum).map_err(failure)?;
    let image = cluster.image();
    stranded(&image, &lost).map_err(failure)?;
    // A fenced node cannot become a voter before the change is committed.
    let voter = quorum.voters.iter().find(|voter| lost.contains(&voter.node));
    if let Some(voter) = voter.filter(|_| recovery.executes) {
        return Err(failure(RecoveryError::Votes { node: voter.node.0 }));
    }
    let surveyor = &cluster.shard().cluster.surveyor;
    let plan = surveyor.plan(&lost, recovery.recreates_empty).await.map_err(failure)?;
    // Restore points after the elections lack the groups of a recreated coordinator.
    let has_points =
        image.remote_directory.is_some() && image.format_version() >= FormatVersion::V12;
    let until_ms = has_points.then(wall_clock_ms);
    if recovery.executes {
        let elections = plan.elections.clone();
        let committed = cluster.change_metadata(move |image| recover(image, &lost, &elections));
        committed.await.map_err(|error| (error.code(), error.to_string()))?.map_err(failure)?;
    }
    let now = cluster.image();
    Ok((ErrorCode::None, compute(move || report(&image, &now, &plan, until_ms).to_string()).await))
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

/// The plan, which was made for `image`, and the progress `now`.
fn report(image: &Image, now: &Image, plan: &RecoveryPlan, until_ms: Option<i64>) -> Value {
    let name = |id: PartitionId| image.topic_by_id(id.topic).map_or("", |topic| &*topic.name);
    let elected: BTreeSet<PartitionId> = plan.elections.iter().map(|it| it.id).collect();
    let partition = |&Choice { id, from, survivor }: &Choice| {
        let replicas: Vec<i32> = image.voters(from).iter().map(|node| node.0).collect();
        let mut row = json!({ "topic": name(id), "partition": id.index, "replicas": replicas });
        let stored = plan.stored.get(&id).copied().unwrap_or(Stored::Nothing);
        if let Stored::Until(end) = stored {
            row["store_end_offset"] = end.into();
        }
        row["outcome"] = match survivor {
            Survivor::None if stored != Stored::Nothing => "continues",
            Survivor::Replica(node, survey) => {
                // A node that has started since the loss has heard no leader of the group.
                let heard = image.groups.get(&from).filter(|group| group.term > 0);
                (row["node"], row["end_offset"]) = (node.0.into(), survey.end.into());
                row["high_watermark"] = survey.high_watermark.into();
                row["has_corruption"] = (!survey.is_whole).into();
                row["was_in_sync"] = heard.map(|group| group.in_sync().contains(&node)).into();
                "continues"
            }
            Survivor::Offline(node) | Survivor::Silent(node) => {
                row["node"] = node.0.into();
                "offline"
            }
            Survivor::None if elected.contains(&id) => "recreated",
            Survivor::None => "lost",
        }
        .into();
        if stored == Stored::Unreadable {
            (row["outcome"], row["store_is_unreadable"]) = ("offline".into(), true.into());
        }
        row
    };
    let transaction = |fate: &TransactionFate| {
        json!({
            "topic": name(fate.partition),
            "partition": fate.partition.index,
            "transactional_id": fate.transactional_id,
            "producer_id": fate.producer_id,
            "first_offset": fate.first_offset,
            "outcome": if fate.is_committed { "commit" } else { "abort" },
            "decided": fate.is_proven,
        })
    };
    json!({
        "partitions": Vec::from_iter(plan.stranded.iter().map(partition)),
        "transactions": Vec::from_iter(plan.transactions.iter().map(transaction)),
        "restore_until_ms": until_ms,
        "electing": now.unclean.running().len(),
        "regaining_replicas": regaining_partitions(now),
        "lacking_replicas": Redundancy::all_lacking(now).count(),
    })
}
