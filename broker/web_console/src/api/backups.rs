//! How much a restore from the object store would lack, by topic and by node.
//!
//! The figures are what the leaders know. Unlike `millrace backup status`, a page that refreshes
//! itself must not make them list the bucket, so the restore points have a route of their own.

use std::collections::BTreeSet;

use cli::{BackupSurvey, fetch_health};
use client::{BackupMode, RemoteStore};
use metadata::{FormatVersion, Image, Topic};
use security::{Operation, Resource};
use serde_json::{Value, json};

use super::nodes::Nodes;
use crate::call::Call;
use crate::error::{ApiError, Result};

/// The most nodes that are asked to read the store.
const ASKED_MAX: usize = 3;

pub fn get(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    call.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
    let mut client = call.client()?;
    let mut survey = BackupSurvey::new(&mut client)?;
    let (reports, failures) =
        Nodes::find(call, &mut client)?.each(|node| RemoteStore::of(&mut client).backups(node))?;
    let (image, pause) = (call.image()?, call.console.broker.node().config.remote.task_interval);
    // An upload begins at the first check after its interval.
    let is_behind = |topic: &str, age_ms: Option<i64>| {
        let interval_ms = image.topic(topic).and_then(|it| it.config.tiering.backup_interval_ms);
        let due_ms = interval_ms.map(|ms| ms.saturating_add(pause.as_millis() as i64));
        age_ms.zip(due_ms).is_some_and(|(age_ms, due_ms)| age_ms > due_ms)
    };
    let behind = reports.iter().filter(|(_, report)| {
        report.partitions.iter().any(|partition| is_behind(&partition.topic, partition.age_ms))
    });
    let behind = BTreeSet::from_iter(behind.map(|(node, _)| *node));
    reports.into_iter().for_each(|(node, report)| survey.add(node, report));
    let topics = survey.topics().map(|(name, mode, lag)| {
        json!({
            "name": name,
            "mode": mode.map(BackupMode::name),
            "lackingOffsets": lag.offsets,
            "ageMs": lag.age_ms,
            "behind": is_behind(name, lag.age_ms),
        })
    });
    let nodes = survey.nodes().map(|(id, partitions, lag)| {
        json!({
            "id": id,
            "partitions": partitions,
            "lackingOffsets": lag.offsets,
            "ageMs": lag.age_ms,
            "behind": behind.contains(&id),
        })
    });
    let problems = fetch_health(&mut client)?.problems.into_iter();
    let problems = problems
        .filter(|it| {
            it.kind.starts_with("store-")
                || ["-objects", "-uploads"].iter().any(|end| it.kind.ends_with(end))
        })
        .map(|it| json!({ "kind": it.kind, "message": it.message, "affected": it.affected }));
    Ok(json!({
        "hasStore": has_store(&image),
        "topics": topics.collect::<Value>(),
        "nodes": nodes.collect::<Value>(),
        "problems": problems.collect::<Value>(),
        "failures": failures,
    }))
}

/// The restore points and the deleted topics, newest first, as the first node that can read the
/// store finds them.
pub fn points(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    call.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
    let mut client = call.client()?;
    let online = Nodes::find(call, &mut client)?.all.into_iter().filter(|(_, online)| *online);
    let mut found = Err(ApiError::Unavailable("no node is online".to_owned()));
    for (node, _) in online.take(ASKED_MAX) {
        found = RemoteStore::of(&mut client).list_backups(node, 0, &[]).map_err(ApiError::from);
        if found.is_ok() {
            break;
        }
    }
    let mut found = found?;
    found.deleted.retain(|it| call.allows(Operation::Describe, Resource::topic(&it.backup.topic)));
    found.deleted.sort_by_key(|it| it.backup.deleted_ms);
    let points = found.points.iter().rev().map(|it| {
        json!({
            "time": it.point.time_ms,
            "requested": it.point.is_requested,
            "complete": it.point.is_complete,
            "pendingTopics": it.pending_topics,
            "lostTopics": it.lost_topics,
            "unnamedTopics": it.unnamed_topics,
        })
    });
    let deleted = found.deleted.iter().rev().map(|it| {
        json!({
            "name": it.backup.topic,
            "time": it.backup.deleted_ms,
            "keptUntil": it.backup.expiry_ms,
            "loss": it.loss,
        })
    });
    Ok(json!({ "points": points.collect::<Value>(), "deleted": deleted.collect::<Value>() }))
}

/// What the store keeps if the topic is deleted; `None` if it keeps nothing.
pub fn after_deletion(image: &Image, topic: &Topic) -> Option<Value> {
    let tiering = &topic.config.tiering;
    let is_uploaded =
        !topic.internal && (tiering.is_enabled || tiering.backup_interval_ms.is_some());
    let (kept_ms, format) = (image.defaults().deleted_retention_ms(), image.format_version());
    (has_store(image) && is_uploaded && kept_ms > 0 && format >= FormatVersion::V12)
        .then(|| json!({ "keptMs": kept_ms, "uploadsFirst": image.uploads_before_deletion(topic) }))
}

fn has_store(image: &Image) -> bool {
    image.defaults().get("millrace.remote.url").is_some_and(|url| !url.is_empty())
}
