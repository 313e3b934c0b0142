//! The steps of a recovery that nodes before release 0.5 leave to the command: the change of the
//! voters, and the elections of `--without-store`.

use anyhow::{Context, Result, ensure};
use client::{Client, Connection, ErrorCode};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{ElectLeadersRequest, TopicName};
use serde_json::Value;

use super::plan::{cell, rows, waits_for_store};
use crate::output::note;
use crate::remove::replace_voters;

const UNCLEAN: i8 = 1;
/// An election that has timed out goes on.
const BEGUN: [ErrorCode; 3] =
    [ErrorCode::None, ErrorCode::RequestTimedOut, ErrorCode::ElectionNotNeeded];

/// Whether a report is that of such a node.
pub fn has_made(report: &Value) -> bool {
    report["voters"].is_null()
}

/// Executes a recovery, of which `expel` is the node's part.
pub fn execute(
    client: &mut Client,
    lost: &[i32],
    expel: impl FnOnce(&mut Client) -> Result<Value>,
) -> Result<Value> {
    for voter in client.voters()?.into_iter().filter(|it| lost.contains(&it.id)) {
        client.remove_voter(voter)?;
    }
    let mut report = expel(client)?;
    elect_survivors(client, &report)?;
    let (voters, intended) = replace_voters(client, lost)?;
    (report["voters"], report["voters_intended"]) = (voters.into(), intended.into());
    Ok(report)
}

/// Adds the elections to the cluster's plan.
pub fn plan_survivors(report: &mut Value) {
    let rows = report.get_mut("partitions").and_then(Value::as_array_mut);
    for row in rows.into_iter().flatten().filter(|row| waits_for_store(row)) {
        row["outcome"] = "continues".into();
    }
}

/// Begins the elections that [`plan_survivors`] has added.
fn elect_survivors(client: &mut Client, report: &Value) -> Result<()> {
    let is_added = |row: &&Value| waits_for_store(row) && row["outcome"] == "continues";
    let topics = Vec::from_iter(rows(report, "partitions").iter().filter(is_added).map(|row| {
        TopicPartitions::default()
            .with_topic(TopicName(cell(&row["topic"]).into()))
            .with_partitions(Vec::from_iter(row["partition"].as_i64().map(|it| it as i32)))
    }));
    if topics.is_empty() {
        return Ok(());
    }
    note("the surviving replicas try the object store for a minute, and then continue without it");
    let request = ElectLeadersRequest::default()
        .with_election_type(UNCLEAN)
        .with_timeout_ms(0)
        .with_topic_partitions(Some(topics));
    let node = client.live_nodes()?.pop().context("no broker is alive")?;
    let response = Connection::open_with(&node.address, client.security())?.call(&request)?;
    let results = response.replica_election_results.iter().flat_map(|it| &it.partition_result);
    let failed =
        results.filter(|it| !BEGUN.iter().any(|code| code.code() == it.error_code)).count();
    ensure!(failed == 0, "{failed} partitions could not be elected; repeat the command");
    Ok(())
}
