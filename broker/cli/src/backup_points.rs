//! Reads and prints the restore points and the deleted topics in the store.

use anyhow::Result;
use client::{BackupListing, Client, ClientError, ListedDeletion, ListedPoint, RemoteStore};
use serde_json::json;

use crate::backup_secrets::ASKED_MAX;
use crate::output;
use crate::position::show;

/// The topics that a row of the table names for each reason.
const SHOWN_MAX: usize = 5;

/// A time that no restore point has reached, so that none is compared with the uploads.
pub(crate) const UNCHECKED: i64 = i64::MAX;

/// The response of the first node that can read the store. See [`RemoteStore::list_backups`].
pub(crate) fn fetch(
    client: &mut Client,
    since_ms: i64,
    topics: &[String],
) -> Result<BackupListing, ClientError> {
    let mut outcome = Ok(BackupListing::default());
    for node in client.live_nodes()?.into_iter().take(ASKED_MAX) {
        outcome = RemoteStore::of(client).list_backups(node.id, since_ms, topics);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// What the point of `backup now` at this time has lost of `topics`, or of all if that is empty.
pub(crate) fn loss_at(client: &mut Client, time_ms: i64, topics: &[String]) -> Option<String> {
    let unchecked = |error: &ClientError| {
        output::note(&format!("the restore point was not checked: {error}"));
    };
    let found = fetch(client, time_ms, topics).inspect_err(unchecked).ok()?;
    let own = found.points.iter().find(|it| it.point.is_requested && it.point.time_ms == time_ms);
    own.filter(|it| !it.lost_topics.is_empty()).map(|it| it.lost_topics.join(", "))
}

/// The time of the newest complete restore point, and a sentence about it.
pub(crate) fn describe(client: &mut Client) -> (Option<String>, String) {
    match newest_complete(client) {
        Ok(Some(time_ms)) => {
            let time = show(time_ms);
            (Some(time.clone()), format!("the newest complete restore point is {time}"))
        }
        Ok(None) => (None, "the store has no complete restore point".to_owned()),
        Err(error) => (None, error.to_string()),
    }
}

/// A check reads the manifest of each point, so the newest points are tried first.
fn newest_complete(client: &mut Client) -> Result<Option<i64>, ClientError> {
    let all = fetch(client, UNCHECKED, &[])?.points;
    let recent = [1, 16].into_iter().filter(|count| *count < all.len());
    for since_ms in recent.map(|count| all[all.len() - count].point.time_ms).chain([0]) {
        let checked = fetch(client, since_ms, &[])?.points;
        if let Some(complete) = checked.iter().rfind(|it| it.point.is_complete) {
            return Ok(Some(complete.point.time_ms));
        }
    }
    Ok(None)
}

/// The topics that keep a point from being complete.
fn lacks(point: &ListedPoint) -> String {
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
pub fn print(mut found: BackupListing, as_json: bool) -> Result<()> {
    found.deleted.sort_by_key(|it| it.backup.deleted_ms);
    let (points, deleted) = (found.points.iter(), found.deleted.iter());
    if as_json {
        let points = points.map(|it| {
            json!({
                "time": show(it.point.time_ms), "requested": it.point.is_requested,
                "complete": it.point.is_complete,
                "pending_topics": it.pending_topics, "lost_topics": it.lost_topics,
                "unnamed_topics": it.unnamed_topics,
            })
        });
        let deleted = deleted.map(|ListedDeletion { backup: it, loss, .. }| {
            let kept_until = it.expiry_ms.map(show);
            json!({
                "name": it.topic, "deleted": show(it.deleted_ms), "kept_until": kept_until,
                "loss": loss,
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
            let origin = if it.point.is_requested { "backup now" } else { "cluster" };
            let records = if it.point.is_complete { "complete" } else { "incomplete" };
            vec![show(it.point.time_ms), origin.to_owned(), records.to_owned(), lacks(it)]
        });
        output::table(&["restore point", "made by", "records", "lacks"], rows)?;
    }
    if found.deleted.is_empty() {
        return Ok(());
    }
    output::lines([""])?;
    let rows = deleted.map(|ListedDeletion { backup: it, loss, .. }| {
        let loss = loss.clone().unwrap_or_else(|| "-".to_owned());
        vec![it.topic.clone(), show(it.deleted_ms), it.expiry_ms.map_or("-".to_owned(), show), loss]
    });
    output::table(&["deleted topic", "deleted", "kept until", "loss"], rows)
}
