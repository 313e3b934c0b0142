//! Gives a recovered cluster the group offsets of its recreated partitions of `__consumer_offsets`.
//!
//! The cluster knows which they are, and reads them from its store. With a list of partitions, the
//! command reads the store itself, which is the only way before format version 14.
//!
//! Invariant: no group moves forward, so the command can be repeated.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use client::{Client, ClientError, CopiedOffset, Copies, Partitions, TopicOffsets};
use remote_archive::{Archive, ArchiveError};
use remote_log::Manifest;
use remote_store::SideStore;
use serde_json::{Value, json};

use super::origin::choose_cluster;
use super::selection::Selection;

const OFFSETS_PER_COMMIT: usize = 1000;

/// A topic and a partition, with an offset.
type Limit = ((String, i32), i64);
type Groups = BTreeMap<String, Vec<CopiedOffset>>;

/// A group, a topic, a partition, the offset and its metadata.
type StoredOffset = (String, String, i32, i64, String);

#[derive(clap::Args)]
pub(super) struct LostOffsets {
    /// Restore only the group offsets that `cluster recover` has lost. With a LIST of partitions of
    /// __consumer_offsets, take those from the store's restore point before --until instead.
    #[arg(long, value_name = "LIST", value_delimiter = ',', num_args = 0..=1,
        conflicts_with_all = ["verify", "list", "suffix", "deleted", "skip_groups", "unknown_segments"])]
    lost_offsets: Option<Vec<i32>>,
    /// With --lost-offsets, the highest offset for a partition that has lost records, as
    /// TOPIC:PARTITION:OFFSET; repeatable.
    #[arg(long, value_name = "LIMIT", requires = "lost_offsets", value_parser = parse_limit)]
    at_most: Vec<Limit>,
}

fn parse_limit(text: &str) -> Result<Limit, &'static str> {
    let parse = || {
        let [topic, index, offset] = Vec::from_iter(text.split(':'))[..] else { return None };
        Some(((topic.to_owned(), index.parse().ok()?), offset.parse().ok().filter(|it| *it >= 0)?))
    };
    parse().ok_or("write TOPIC:PARTITION:OFFSET, such as orders:0:100")
}

impl LostOffsets {
    pub fn is_requested(&self) -> bool {
        self.lost_offsets.is_some()
    }

    /// Whether the cluster chooses the offsets, so that the command needs no store.
    pub fn is_left_to_cluster(&self) -> bool {
        self.lost_offsets.as_ref().is_some_and(Vec::is_empty)
    }

    pub fn restore_pending(
        &self,
        selection: &Selection,
        load: &cli::LoadArgs,
    ) -> Result<(), Box<dyn Error>> {
        if selection.until.is_some() {
            return Err("the cluster chooses the restore point; leave out --until".into());
        }
        let mut client = load.client().map_err(|error| format!("{error:#}"))?;
        let mut report = ask(&mut client, &[])?.ok_or(
            "this cluster does not record lost offsets; run the command that `cluster recover` printed",
        )?;
        let pending: Vec<Value> = serde_json::from_value(report["partitions"].take())?;
        if pending.iter().any(|it| it["point_ms"].is_null()) && !selection.allow_data_loss {
            let no_point = "the store has no restore point from before the recovery";
            let cause = report["store_error"].as_str().unwrap_or(no_point);
            let remedy = "to give up those offsets, repeat with --allow-data-loss";
            return Err(format!("nothing was changed: {cause}; {remedy}").into());
        }
        if let Some(ms) = pending.iter().filter_map(|it| it["point_ms"].as_i64()).min() {
            cli::note(&format!("groups continue at the restore point {}", cli::show_time(ms)));
        }
        let (mut partitions, mut offsets) = (Vec::new(), Vec::new());
        for mut it in pending {
            partitions.push(serde_json::from_value(it["partition"].take())?);
            offsets.extend(serde_json::from_value::<Vec<StoredOffset>>(it["offsets"].take())?);
        }
        self.commit(client, &partitions, offsets, selection, load)
    }

    pub fn restore(
        &self,
        store: &Arc<SideStore>,
        directory: Option<&str>,
        selection: &Selection,
        load: &cli::LoadArgs,
    ) -> Result<(), Box<dyn Error>> {
        if selection.until.is_none() {
            return Err("--lost-offsets with a list needs --until; leave the list out".into());
        }
        let mut client = load.client().map_err(|error| format!("{error:#}"))?;
        let own = client.cluster_id()?;
        let archive = choose_cluster(store, directory.or(own.as_deref()), selection, None)?;
        if Some(&archive.catalog.cluster_id) != own.as_ref() {
            return Err("--lost-offsets restores only into the cluster that wrote them".into());
        }
        let manifest = read_point(&archive, selection.until)?;
        let topics = client.topics()?.into_iter();
        let names = BTreeMap::from_iter(topics.map(|it| (*it.id.as_bytes(), it.name)));
        let (partitions, mut offsets) = (self.lost_offsets.as_deref().unwrap_or(&[]), Vec::new());
        for group in partitions.iter().filter_map(|it| manifest.groups.get(it)).flatten() {
            offsets.extend(group.offsets.iter().filter_map(|it| {
                let topic = names.get(&it.topic)?.clone();
                Some((group.id.clone(), topic, it.index, it.offset, it.metadata.clone()))
            }));
        }
        self.commit(client, partitions, offsets, selection, load)
    }

    /// Gives the groups their offsets, and ends the pending restore of `partitions` if that was all.
    fn commit(
        &self,
        mut client: Client,
        partitions: &[i32],
        mut offsets: Vec<StoredOffset>,
        selection: &Selection,
        load: &cli::LoadArgs,
    ) -> Result<(), Box<dyn Error>> {
        let stored = offsets.len();
        offsets.retain(|(_, topic, ..)| selection.includes(topic));
        let ends_restore = offsets.len() == stored && !partitions.is_empty() && !load.is_dry_run();
        let groups = self.choose(offsets, &mut client)?;
        let (mut copies, mut restored, total) = (Copies::new(client), Vec::new(), groups.len());
        for (group, offsets) in groups {
            match if load.is_dry_run() { Ok(()) } else { rewind(&mut copies, &group, offsets) } {
                Ok(()) => restored.push(group),
                Err(error) => cli::note(&error.to_string()),
            }
        }
        if ends_restore && restored.len() == total {
            ask(copies.client(), partitions)?;
        }
        if load.wants_json() {
            cli::print_line(
                json!({ "groups": restored, "dry_run": load.is_dry_run() }).to_string(),
            );
        } else {
            let verb = if load.is_dry_run() { "would restore" } else { "restored" };
            cli::print_line(format!("{verb} the offsets of {} group(s)", restored.len()));
            restored.iter().for_each(|it| cli::print_line(format!("  {}", it.escape_debug())));
        }
        match total - restored.len() {
            0 => Ok(()),
            left => Err(format!("{left} group(s) failed; stop their consumers, and repeat").into()),
        }
    }

    /// The stored offsets, within the records that have survived.
    fn choose(
        &self,
        stored: Vec<StoredOffset>,
        client: &mut Client,
    ) -> Result<Groups, ClientError> {
        let starts = Partitions::of(client).start_offsets()?;
        let ends = Partitions::of(client).end_offsets()?;
        let (limits, mut groups) = (TopicOffsets::from_iter(self.at_most.clone()), Groups::new());
        for (group, topic, index, offset, metadata) in stored {
            let key = (topic, index);
            let bounds = limits.get(&key).into_iter().chain(ends.get(&key));
            let offset = bounds.copied().fold(offset, i64::min);
            // Before the start, `auto.offset.reset` could move the group to the end.
            let offset = offset.max(starts.get(&key).copied().unwrap_or(0));
            let (topic, partition) = key;
            let copied = CopiedOffset { topic, partition, offset, metadata };
            groups.entry(group).or_default().push(copied);
        }
        Ok(groups)
    }
}

/// The report of [`Client::lost_offsets`]; `None` if the node does not know the request.
fn ask(client: &mut Client, restored: &[i32]) -> Result<Option<Value>, Box<dyn Error>> {
    let Some((_, bytes)) = client.lost_offsets(restored)? else { return Ok(None) };
    let report: Value = serde_json::from_slice(&bytes)?;
    match report["error"].as_str() {
        Some(error) => Err(error.into()),
        None => Ok(Some(report)),
    }
}

fn read_point(archive: &Archive, until: Option<i64>) -> Result<Manifest, Box<dyn Error>> {
    let name = archive.manifests.names.iter().rfind(|it| Some(it.time_ms) <= until);
    let name = name.ok_or("the store has no restore point before --until")?;
    cli::note(&format!("groups continue at the restore point {}", cli::show_time(name.time_ms)));

    match archive.manifests.fetch(*name) {
        Err(ArchiveError::Corrupt { .. }) => {
            Err("that restore point is corrupt; give an earlier --until".into())
        }
        read => Ok(read?),
    }
}

/// A group that has committed since the loss may have jumped to the end, so it goes back too.
fn rewind(
    copies: &mut Copies,
    group: &str,
    mut offsets: Vec<CopiedOffset>,
) -> Result<(), ClientError> {
    let current = match copies.client().describe_group(group) {
        Err(ClientError::NoGroup { .. }) => Vec::new(),
        described => described?.offsets,
    };
    let current =
        current.into_iter().filter_map(|it| Some(((it.topic, it.partition), it.committed?)));
    let current = TopicOffsets::from_iter(current);
    offsets.retain(|it| {
        current.get(&(it.topic.clone(), it.partition)).is_none_or(|now| it.offset < *now)
    });
    offsets.chunks(OFFSETS_PER_COMMIT).try_for_each(|offsets| copies.commit(group, offsets))
}
