//! `millrace backup purge`: erases what it can from the store, and then fails if anything remains.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use client::{Client, ClientError, ContentKind, ErrorCode, LogDirs, PartitionStatus, RemoteStore};
use protocol::Uuid;
use serde_json::json;

use crate::backup::{on_steward, survey_nodes, until};
use crate::backup_points::{self, UNCHECKED};
use crate::command::Connect;
use crate::output;

const INCOMPLETE: &str = "the purge is not complete";
const FILE_NAME_BYTES_MAX: usize = 255;

/// One run of the command.
struct Purge<'a> {
    client: Client,
    topic: &'a str,
    /// The topic that had the name when the command began.
    id: Option<Uuid>,
    since: Instant,
    /// A sentence for each thing that cannot be erased.
    remainders: BTreeSet<String>,
}

pub(crate) fn run(connect: &Connect, topic: &str, all: bool, timeout: Duration) -> Result<()> {
    let mut client = connect.client()?;
    // A topic that is deleted between these requests must count as one or the other.
    let id = id_of(&mut client, topic)?;
    let deleted = backup_points::fetch(&mut client, UNCHECKED, &[])?.deleted;
    let deleted = deleted.iter().filter(|it| it.backup.topic == topic).count()
        + usize::from(crate::deletions::is_uploading(&mut client, topic)?);
    let exists = id.is_some();
    let subject = match (deleted, exists) {
        (0, false) if !was_uploaded(&mut client, topic)? => bail!(
            "the store has no deleted topic {topic}, and no topic has that name; see `millrace \
             backup list`"
        ),
        (2.., _) if !all => bail!(
            "nothing was purged: {deleted} deleted topics had the name {topic}; see `millrace \
             backup list`, and repeat with --all if you need none of them"
        ),
        (0, true) => format!("the deleted records of topic {topic}"),
        (_, false) => format!("the deleted topic {topic}"),
        (_, true) => {
            format!("the deleted topic {topic} and the deleted records of the present one")
        }
    };
    connect.confirm(&format!("purge the backup of {subject}"))?;

    let mut purge = Purge { client, topic, id, since: Instant::now(), remainders: BTreeSet::new() };
    let deadline = purge.since + timeout;
    until(deadline, INCOMPLETE, || purge.end_uploads_of_deleted())?;
    if deleted > 0 {
        until(deadline, INCOMPLETE, || {
            on_steward(&mut purge.client, |store, node| store.purge(node, topic))
        })?;
    }
    if exists {
        // A restore of the latest state would miss the start of the log that an older manifest has.
        // The store may be full, and then the next manifest follows the purge.
        let _ = on_steward(&mut purge.client, |store, node| store.write_catalogs(node, true));
        until(deadline, INCOMPLETE, || purge.erase_live())?;
    }

    purge.check_nodes()?;
    purge.check_topic()?;
    if !purge.remainders.is_empty() {
        bail!("{INCOMPLETE}: {}", Vec::from_iter(purge.remainders).join(". Also, "));
    }
    let report =
        json!({"action": "purged", "topic": topic, "deleted_topics": deleted, "exists": exists});
    output::done(connect.output, &format!("purged the backup of {subject}"), &report)
}

fn id_of(client: &mut Client, topic: &str) -> Result<Option<Uuid>, ClientError> {
    Ok(client.topics()?.into_iter().find(|it| it.name == topic && !it.internal).map(|it| it.id))
}

/// Whether a restore point has lost records of a topic of this name. That tells a purge which is
/// repeated, after its remainders were removed, from a mistyped name.
fn was_uploaded(client: &mut Client, topic: &str) -> Result<bool, ClientError> {
    let points = backup_points::fetch(client, 0, &[topic.to_owned()])?.points;
    Ok(points.iter().any(|it| !it.lost_topics.is_empty()))
}

impl Purge<'_> {
    /// Returns what is pending. An upload that outlasted the purge would bring records back.
    fn end_uploads_of_deleted(&mut self) -> Result<Option<String>, ClientError> {
        let mut pending = None;
        for node in self.client.live_nodes()? {
            let ended =
                RemoteStore::of(&mut self.client).end_uploads_of_deleted(node.id, self.topic);
            pending = self.note(node.id, ended)?.or(pending);
        }
        Ok(pending)
    }

    /// Has each leader purge its partitions. Returns what is pending.
    fn erase_live(&mut self) -> Result<Option<String>, ClientError> {
        // The operator has not confirmed the purge of another topic of this name.
        if !self.check_topic()? {
            return Ok(None);
        }

        let (topic, survey) = (self.topic, survey_nodes(&mut self.client, None)?);
        let mut pending = None;
        let mut requests = BTreeMap::<i32, Vec<i32>>::new();
        for (index, report) in (0..).zip(survey.topics.get(topic).into_iter().flatten()) {
            match report {
                Some((node, _)) => requests.entry(*node).or_default().push(index),
                None => pending = Some(format!("{topic}-{index} has no leader")),
            }
        }
        // Such a partition may wait for that node.
        if pending.is_some() && self.client.registered_nodes()?.iter().any(|it| !it.alive) {
            self.remainders.extend(pending.take());
        }

        for (node, indexes) in requests {
            let (mut store, within) = (RemoteStore::of(&mut self.client), self.since.elapsed());
            let mut erased = store.erase_live(node, topic, &indexes, within);
            if is_from_earlier_release(&erased) {
                erased = store.purge_live(node, topic, &indexes, within).and(erased);
            }
            pending = self.note(node, erased)?.or(pending);
        }
        Ok(pending)
    }

    /// Returns whether the name still belongs to the same topic. Otherwise its uploads are those of a
    /// deleted topic now, which this run has not erased.
    fn check_topic(&mut self) -> Result<bool, ClientError> {
        let remainder = deleted_since(self.topic, self.id, id_of(&mut self.client, self.topic)?);
        let is_same = remainder.is_none();
        self.remainders.extend(remainder);
        Ok(is_same)
    }

    /// Sorts a node's response. Returns what is pending.
    fn note(
        &mut self,
        node: i32,
        response: Result<(), ClientError>,
    ) -> Result<Option<String>, ClientError> {
        let remainder = match response {
            _ if is_from_earlier_release(&response) => {
                format!("node {node} runs a release that cannot erase all records; upgrade it")
            }
            Err(ClientError::Refused { code: ErrorCode::PolicyViolation, reason, .. }) => reason,
            Err(error) if error.is_transient() => return Ok(Some(format!("node {node}: {error}"))),
            response => return response.map(|()| None),
        };
        self.remainders.insert(remainder);
        Ok(None)
    }

    /// Finds the files that no node will erase by itself.
    fn check_nodes(&mut self) -> Result<(), ClientError> {
        let mut others = BTreeSet::new();
        for other in self.client.topics()?.into_iter().filter(|it| it.name != self.topic) {
            others.extend([URL_SAFE_NO_PAD.encode(other.id.as_bytes()), other.name]);
        }

        let partitions = self.client.partition_statuses()?;
        for node in self.client.registered_nodes()? {
            let id = node.id;
            if node.alive {
                self.remainders.extend(offline_replicas(&partitions, self.topic, id));
            }

            let failure = match node.alive {
                true => self
                    .check_node(id, &others)
                    .err()
                    .map(|error| format!("does not respond ({error})")),
                false => Some("is down".to_owned()),
            };
            self.remainders.extend(failure.map(|failure| {
                format!("node {id} {failure}, and may have the records; start it, or remove it and wipe its drives")
            }));
        }
        Ok(())
    }

    fn check_node(&mut self, node: i32, others: &BTreeSet<String>) -> Result<(), ClientError> {
        let mut dirs = LogDirs::of(&mut self.client);
        for dir in dirs.describe(node)?.iter().filter(|it| !it.is_online) {
            self.remainders.insert(format!(
                "the drive {} of node {node} is offline, and may have the records; bring it back, or \
                 replace and wipe it",
                dir.path
            ));
        }

        let contents = dirs.contents(node)?.unwrap_or_default();
        let strays = contents.iter().filter(|it| it.kind == ContentKind::Stray);
        for stray in strays.filter(|it| may_be_of(&it.path, self.topic, others)) {
            self.remainders.insert(format!(
                "node {node} keeps a stray that may have the records; delete it with `millrace drive \
                 delete-stray {node} {}`",
                stray.path
            ));
        }
        Ok(())
    }
}

/// The remainder if the topic that had the id `before` is gone.
fn deleted_since(topic: &str, before: Option<Uuid>, now: Option<Uuid>) -> Option<String> {
    (before.is_some() && before != now).then(|| {
        format!(
            "topic {topic} was deleted during the purge, and its uploads stay; repeat the command"
        )
    })
}

/// The remainder if a node has offline replicas of `topic`. They apply no deletion to their files.
fn offline_replicas(partitions: &[PartitionStatus], topic: &str, node: i32) -> Option<String> {
    let mut offline =
        partitions.iter().filter(|it| it.topic == topic && it.offline.contains(&node));
    let first = offline.next()?.partition;
    Some(format!(
        "node {node} has {} offline replica(s) that may have the records, such as {topic}-{first}; \
         bring them back as `millrace cluster health` advises",
        1 + offline.count()
    ))
}

fn is_from_earlier_release(response: &Result<(), ClientError>) -> bool {
    response.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::InvalidRequest))
}

/// Whether a stray may be of `topic`. `others` are the names and the ids of the other topics.
///
/// Its name is `<topic>-<index>.<random>-stray`, with more around the partition for a spill log or for
/// uncommitted batches. A long topic is shortened, and some strays have the topic's id instead.
fn may_be_of(path: &str, topic: &str, others: &BTreeSet<String>) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let without_suffix = |text, separator| str::rsplit_once(text, separator).map(|it| it.0);
    let Some(source) = without_suffix(name, '.') else { return false };
    let source = source.strip_prefix("uncommitted+").unwrap_or(source);
    let spill = source.strip_prefix("spill-").and_then(|it| without_suffix(it, '-'));

    let is_shortened = name.len() == FILE_NAME_BYTES_MAX;
    let is_id = |text: &str| URL_SAFE_NO_PAD.decode(text).is_ok_and(|it| it.len() == 16);
    let mut owners = [source].into_iter().chain(spill).filter_map(|it| without_suffix(it, '-'));
    owners.any(|owner| {
        owner == topic
            || is_shortened && topic.starts_with(owner)
            || is_id(owner) && !others.contains(owner)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_is_deleted_or_created_again_during_the_purge_is_a_remainder() {
        let [one, other] = [1, 2].map(|id| Some(Uuid::from_u128(id)));
        let remains = |(before, now)| deleted_since("t", before, now).is_some();
        assert_eq!([(one, None), (one, other)].map(remains), [true, true]);
        assert_eq!([(one, one), (None, None), (None, one)].map(remains), [false; 3]);
    }

    #[test]
    fn an_offline_replica_of_the_topic_is_a_remainder_of_its_node() {
        let status = |(topic, partition): (&str, i32)| PartitionStatus {
            topic: topic.to_owned(),
            partition,
            leader: Some(1),
            replicas: vec![1, 2],
            in_sync: vec![1],
            offline: vec![2],
        };
        let partitions = [("a", 0), ("t", 3), ("t", 4)].map(status);

        let remainder = offline_replicas(&partitions, "t", 2).unwrap();
        assert!(remainder.contains("2 offline replica(s)") && remainder.contains("t-3"));
        assert_eq!(offline_replicas(&partitions, "t", 1), None);
        assert_eq!(offline_replicas(&partitions, "b", 2), None);
    }

    #[test]
    fn a_stray_is_found_by_the_whole_name_of_its_topic() {
        let none = BTreeSet::new();
        for source in ["a.b-1-0", "uncommitted+a.b-1-12"] {
            let path = format!("/mnt/a.b/{source}.0f-unconfirmed-stray");
            let found = ["a.b-1", "a.b", "a"].map(|topic| may_be_of(&path, topic, &none));
            assert_eq!(found, [true, false, false]);
        }

        let shortened = format!("/mnt/{}-0.0f-stray", "a".repeat(244));
        assert!(may_be_of(&shortened, &"a".repeat(249), &none));
    }

    #[test]
    fn a_stray_with_an_id_counts_unless_another_topic_has_that_id() {
        let id = URL_SAFE_NO_PAD.encode([0xfb; 16]);
        for path in [format!("/mnt/{id}-0.0f-stray"), format!("/mnt/spill-{id}-0-3f.0f-stray")] {
            assert!(may_be_of(&path, "t", &BTreeSet::new()));
            assert!(!may_be_of(&path, "t", &BTreeSet::from([id.clone()])));
        }
    }
}
