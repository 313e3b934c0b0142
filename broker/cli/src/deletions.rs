//! Waits for deletions that still upload their topic.

use std::time::{Duration, Instant};

use client::{Client, ClientError, Deleted, RemoteStore, TopicDeletion};

use crate::output;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Deletes a topic. Returns what the object store lacks of it, after printing that.
pub(crate) fn delete_topic(
    client: &mut Client,
    topic: &str,
) -> Result<Option<String>, ClientError> {
    let Deleted { id, is_uploading, mut loss, .. } = client.delete_topic_with_report(topic)?;
    if is_uploading {
        match wait(client, |it| it.id == id) {
            Ok(mut ended) => loss = ended.pop().and_then(|it| it.loss),
            // The user may delete topics without being allowed to describe the cluster.
            Err(_) => output::note(&format!(
                "{topic} is still being uploaded; `millrace backup list` shows any loss afterwards"
            )),
        }
    }
    if let Some(loss) = &loss {
        output::note(&format!("warning: {topic} cannot be restored in full: {loss}"));
    }
    Ok(loss)
}

/// Waits until the store has the outcome of all deletions of the selected topics. A restore that
/// read the store earlier would lack their last records, or not report that.
///
/// Errors are ignored: the cluster may be Kafka, or the user may only be allowed to restore.
pub fn wait_for_deletions(client: &mut Client, is_selected: impl Fn(&String) -> bool) {
    if wait(client, |it| is_selected(&it.topic)).is_ok_and(|losses| !losses.is_empty()) {
        for node in client.live_nodes().unwrap_or_default() {
            let _ = RemoteStore::of(client).write_catalogs(node.id, true);
        }
    }
}

/// Waits for the selected deletions, and returns those that have lost something. The cluster ends a
/// deletion whose uploads stall, so this needs no timeout.
fn wait(
    client: &mut Client,
    is_selected: impl Fn(&TopicDeletion) -> bool,
) -> Result<Vec<TopicDeletion>, ClientError> {
    let mut report_at = Instant::now();
    loop {
        let mut deletions = fetch(client)?;
        deletions.retain(&is_selected);
        let Some(waiting) = deletions.iter().find(|it| it.loss.is_none()) else {
            return Ok(deletions);
        };
        if Instant::now() >= report_at {
            let topic = &waiting.topic;
            output::note(&format!(
                "waiting: the deleted topic {topic} is still being uploaded; `millrace backup purge \
                 {topic}` ends that, and erases its backup"
            ));
            report_at = Instant::now() + REPORT_INTERVAL;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Whether a deleted topic of this name is still being uploaded.
pub(crate) fn is_uploading(client: &mut Client, topic: &str) -> Result<bool, ClientError> {
    Ok(fetch(client)?.iter().any(|it| it.topic == topic && it.loss.is_none()))
}

fn fetch(client: &mut Client) -> Result<Vec<TopicDeletion>, ClientError> {
    match client.live_nodes()?.first() {
        Some(node) => RemoteStore::of(client).deletions(node.id),
        None => Ok(Vec::new()),
    }
}
