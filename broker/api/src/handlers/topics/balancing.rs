//! The queries about shards and load that ListPartitionReassignments carries for the command line
//! ([`protocol::balancing`]). The caller has checked DESCRIBE on the cluster.

use std::rc::Rc;

use bytes::Bytes;
use cluster::MoveReport;
use context::Sharded;
use futures_util::future::join_all;
use metadata::{FormatVersion, Image, PlannedHandover, plan_handovers};
use protocol::balancing::{Query, set_result};
use protocol::messages::ListPartitionReassignmentsResponse;
use protocol::{ErrorCode, StrBytes};
use runtime::task::compute;
use serde::Serialize;

use crate::shard::ApiShard;

/// The most moves in one response. The next plan has the others.
const SHARD_MOVES_MAX: usize = 50_000;

/// The result of [`Query::Progress`].
#[derive(Serialize)]
struct Progress {
    /// Includes the reassignments that Kafka does not list, which add and remove no replica.
    moving: usize,
}

pub(super) async fn respond(
    shard: &Rc<ApiShard>,
    query: Query,
) -> ListPartitionReassignmentsResponse {
    let image = shard.image();
    let result = match query {
        Query::Progress => Ok(json(&Progress { moving: moving(shard).await })),
        _ if image.format_version() < FormatVersion::V5 => {
            Err((ErrorCode::UnsupportedVersion, needs_version_5("Balancing")))
        }
        Query::ShardPlan => Ok(compute(move || json(&shard_plan(&image))).await),
        Query::Balancer => match shard.cluster.balancer.describe().await {
            Some(report) => Ok(json(&report)),
            None => Err((ErrorCode::NotController, "The controller did not respond.".to_owned())),
        },
    };
    let mut response = ListPartitionReassignmentsResponse::default().with_error_message(None);
    match result {
        Ok(result) => set_result(&mut response, result),
        Err((error, message)) => {
            response.error_code = error.code();
            response.error_message = Some(StrBytes::from_string(message));
        }
    }
    response
}

pub(super) fn needs_version_5(subject: &str) -> String {
    let (feature, version) = (FormatVersion::FEATURE, FormatVersion::V5);
    format!("{subject} needs {feature} {version}; finish the upgrade of all nodes first.")
}

/// The reassignments, and the hand-overs between this node's shards that follow them.
async fn moving(shard: &Rc<ApiShard>) -> usize {
    let of_shard = |there: Rc<ApiShard>| async move {
        (there.image().reassignments.len(), there.replicas.handovers.incoming())
    };
    let counts = join_all(shard.shards().map(|to| shard.on(to, of_shard))).await;
    let reassignments = counts.iter().map(|(reassignments, _)| *reassignments).max().unwrap_or(0);
    reassignments + counts.iter().map(|(_, incoming)| incoming).sum::<usize>()
}

fn shard_plan(image: &Image) -> Vec<MoveReport> {
    let report =
        |it: PlannedHandover| MoveReport::new(image, it.id, image.voters(it.from), it.slot);
    plan_handovers(image).into_iter().take(SHARD_MOVES_MAX).filter_map(report).collect()
}

fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("reports have no unserializable types").into()
}
