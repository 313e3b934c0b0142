//! How much a restore from the object store would lack, by topic and by node.
//!
//! The figures are what the leaders know. Unlike `millrace backup status`, a page that refreshes
//! itself must not make them list the bucket.

use cli::{BackupSurvey, fetch_health};
use client::{BackupMode, RemoteStore};
use security::{Operation, Resource};
use serde_json::{Value, json};

use super::nodes::Nodes;
use crate::call::Call;
use crate::error::Result;

pub fn get(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    call.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
    let mut client = call.client()?;
    let mut survey = BackupSurvey::new(&mut client)?;
    let (reports, failures) =
        Nodes::find(call, &mut client)?.each(|node| RemoteStore::of(&mut client).backups(node))?;
    reports.into_iter().for_each(|(node, report)| survey.add(node, report));
    let topics = survey.topics().map(|(name, mode, lag)| {
        json!({
            "name": name,
            "mode": mode.map(BackupMode::name),
            "lackingOffsets": lag.offsets,
            "ageMs": lag.age_ms,
        })
    });
    let nodes = survey.nodes().map(|(id, partitions, lag)| {
        json!({ "id": id, "partitions": partitions, "lackingOffsets": lag.offsets, "ageMs": lag.age_ms })
    });
    let problems = fetch_health(&mut client)?.problems.into_iter();
    let problems = problems
        .filter(|it| it.kind.starts_with("store-") || it.kind.ends_with("-objects"))
        .map(|it| json!({ "kind": it.kind, "message": it.message, "affected": it.affected }));
    Ok(json!({
        "topics": topics.collect::<Value>(),
        "nodes": nodes.collect::<Value>(),
        "problems": problems.collect::<Value>(),
        "failures": failures,
    }))
}
