//! Reads and prints the restore points and the deleted topics in the store.

use anyhow::Result;
use client::{Client, ClientError, RemoteStore, RestorePoint, RestorePoints};
use serde_json::json;

use crate::backup_secrets::ASKED_MAX;
use crate::output;
use crate::position::show;

/// The topics that a row of the table names for each reason.
const SHOWN_MAX: usize = 5;

/// The restore points, each checked against the uploads.
pub(crate) fn fetch(client: &mut Client) -> Result<RestorePoints, ClientError> {
    ask(client, |store, node| store.restore_points(node))
}

/// The number of deleted topics of this name that the store still has.
pub(crate) fn count_deleted(client: &mut Client, topic: &str) -> Result<usize, ClientError> {
    let found = ask(client, |store, node| store.unchecked_points(node))?;
    Ok(found.deleted.iter().filter(|it| it.topic == topic).count())
}

/// The response of the first node that can read the store.
fn ask(
    client: &mut Client,
    request: fn(&mut RemoteStore<'_>, i32) -> Result<RestorePoints, ClientError>,
) -> Result<RestorePoints, ClientError> {
    let mut outcome = Ok(RestorePoints::default());
    for node in client.live_nodes()?.into_iter().take(ASKED_MAX) {
        outcome = request(&mut RemoteStore::of(client), node.id);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// The time of the newest complete restore point, and a sentence about it.
pub(crate) fn describe(client: &mut Client) -> (Option<String>, String) {
    match fetch(client).map(|found| found.points.into_iter().rfind(|it| it.is_complete)) {
        Ok(Some(point)) => {
            let time = show(point.time_ms);
            (Some(time.clone()), format!("the newest complete restore point is {time}"))
        }
        Ok(None) => (None, "the store has no complete restore point".to_owned()),
        Err(error) => (None, error.to_string()),
    }
}

/// The topics that keep a point from being complete.
fn lacks(point: &RestorePoint) -> String {
    let (mut parts, mut more) = (Vec::new(), point.unnamed_topics);
    for (reason, topics) in
        [("lost", &point.lost_topics), ("not uploaded yet", &point.pending_topics)]
    {
        let (shown, hidden) = topics.split_at(topics.len().min(SHOWN_MAX));
        parts.extend((!shown.is_empty()).then(|| format!("{reason}: {}", shown.join(", "))));
        more += hidden.len();
    }
    parts.extend((more > 0).then(|| format!("{more} more topic(s)")));
    parts.join("; ")
}

/// Prints the report of `millrace backup list`.
pub fn print(mut found: RestorePoints, as_json: bool) -> Result<()> {
    found.deleted.sort_by_key(|it| it.deleted_ms);
    let (points, deleted) = (found.points.iter(), found.deleted.iter());
    if as_json {
        let points = points.map(|it| {
            json!({
                "time": show(it.time_ms), "requested": it.is_requested, "complete": it.is_complete,
                "pending_topics": it.pending_topics, "lost_topics": it.lost_topics,
                "unnamed_topics": it.unnamed_topics,
            })
        });
        let deleted = deleted.map(|it| {
            let kept_until = it.expiry_ms.map(show);
            json!({
                "name": it.topic, "deleted": show(it.deleted_ms), "kept_until": kept_until,
                "loss": it.loss,
            })
        });
        let (points, deleted) = (Vec::from_iter(points), Vec::from_iter(deleted));
        return output::json(&json!({"points": points, "deleted_topics": deleted}));
    }
    if found.points.is_empty() {
        output::lines([
            "no restore points; they need a tiered or backed-up topic, and format version 12",
        ])?;
    } else {
        let rows = points.map(|it| {
            let origin = if it.is_requested { "backup now" } else { "cluster" };
            let records = if it.is_complete { "complete" } else { "incomplete" };
            vec![show(it.time_ms), origin.to_owned(), records.to_owned(), lacks(it)]
        });
        output::table(&["restore point", "made by", "records", "lacks"], rows)?;
    }
    if found.deleted.is_empty() {
        return Ok(());
    }
    output::lines([""])?;
    let rows = deleted.map(|it| {
        let loss = it.loss.clone().unwrap_or_else(|| "-".to_owned());
        vec![it.topic.clone(), show(it.deleted_ms), it.expiry_ms.map_or("-".to_owned(), show), loss]
    });
    output::table(&["deleted topic", "deleted", "kept until", "loss"], rows)
}
