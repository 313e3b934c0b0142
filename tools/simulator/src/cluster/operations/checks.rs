//! What must hold once every remaining node runs.

use std::collections::{BTreeMap, BTreeSet};

use protocol::health::{self, Query};
use serde_json::Value;

use super::fleet::{Fleet, Machine};
use crate::cluster::TopicPartition;
use crate::cluster::lost_replicas::records;

/// Stops the producers once the cluster is healthy, and checks the records and the racks.
pub async fn check_all(fleet: &mut Fleet) -> Result<(), String> {
    wait_for_health(fleet).await?;
    fleet.producers.clear();

    for (at, replicas) in fleet.view().await {
        for node in replicas.all {
            check_records(fleet, &at, node).await?;
        }
    }
    fleet.wait_for("the report of racks", async || are_racks_reported(fleet).await).await
}

async fn report(fleet: &Fleet) -> Value {
    let response = fleet.client().send_to_any(&Query::Report.request()).await;
    let result = health::result(&response).map(|(_, report)| serde_json::from_slice(report));
    result.and_then(Result::ok).unwrap_or_default()
}

pub async fn wait_for_health(fleet: &Fleet) -> Result<(), String> {
    let is_healthy = async || {
        let report = report(fleet).await;
        let problems = [&report["problems"], &report["availability"]["problems"]];
        let mut view = fleet.view().await;
        view.retain(|_, it| it.is_moving || it.leader.is_none() || it.in_sync.len() < it.all.len());

        fleet.cluster.last_missing.replace(format!("{} {} {view:?}", problems[0], problems[1]));
        fleet.present() == fleet.with_role(Machine::Member)
            && problems.iter().all(|it| it.as_array().is_some_and(Vec::is_empty))
            && view.is_empty()
    };
    fleet.wait_for("the wait for health", is_healthy).await
}

async fn check_records(fleet: &Fleet, at: &TopicPartition, node: usize) -> Result<(), String> {
    let acknowledged = fleet.acknowledged.of(at);
    // A follower learns of the last commit a moment later.
    let has_all = async || {
        let stored = records::read_replica(&mut fleet.client(), Some(node), at, 0).await;
        let is_stored =
            |(offset, value): &(&i64, &u64)| stored.get(offset).is_some_and(|it| it.0 == **value);
        let missing = acknowledged.iter().find(|it| !is_stored(it));
        fleet.cluster.last_missing.replace(format!("node {node} lacks {missing:?} of {at:?}"));
        missing.is_none()
    };
    fleet.wait_for("the search for acknowledged records", has_all).await
}

/// Whether health names exactly the partitions whose majority in one rack could be avoided.
async fn are_racks_reported(fleet: &Fleet) -> bool {
    let sizes = |nodes: &[usize]| {
        let mut sizes = BTreeMap::new();
        for node in nodes {
            *sizes.entry(fleet.racks[*node].ok_or(*node)).or_insert(0) += 1;
        }
        Vec::from_iter(sizes.into_values())
    };
    let is_exposed = |replicas: &[usize]| {
        let minority = replicas.len() / 2;
        let room: usize = sizes(&fleet.present()).iter().map(|size| minority.min(*size)).sum();
        room >= replicas.len() && sizes(replicas).iter().any(|size| *size > minority)
    };
    let view = fleet.view().await.into_iter().filter(|(_, it)| is_exposed(&it.all));
    let exposed = BTreeSet::from_iter(view.map(|((topic, index), _)| format!("{topic}-{index}")));

    let report = report(fleet).await;
    let warnings = report["warnings"].as_array().into_iter().flatten();
    let affected = warnings
        .filter(|it| it["kind"] == "rack-majority")
        .filter_map(|it| it["affected"].as_array());
    let reported =
        BTreeSet::from_iter(affected.flatten().filter_map(Value::as_str).map(str::to_owned));

    if !exposed.is_empty() {
        fleet.cluster.mark("a partition ended with its majority in one rack");
    }
    fleet
        .cluster
        .last_missing
        .replace(format!("{exposed:?} are exposed, and {reported:?} reported"));
    exposed == reported
}
