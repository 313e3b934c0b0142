//! Gives a recovered cluster the group offsets of its recreated partitions of `__consumer_offsets`.
//!
//! Invariant: no group moves forward, so the commands of several recoveries may run in any order.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use client::{Client, ClientError, CopiedOffset, Copies, Partitions, TopicOffsets};
use remote_archive::Archive;
use remote_log::{Layout, Manifest, ObjectStore, decode_object};
use remote_store::SideStore;
use serde_json::json;

use super::origin::choose_cluster;
use super::selection::Selection;

const OFFSETS_PER_COMMIT: usize = 1000;

/// A topic and a partition, with an offset.
type Limit = ((String, i32), i64);
type Groups = BTreeMap<String, Vec<CopiedOffset>>;

#[derive(clap::Args)]
pub(super) struct LostOffsets {
    /// Restore only the group offsets of these partitions of __consumer_offsets, into their own
    /// cluster; `cluster recover` prints the command.
    #[arg(long, value_name = "LIST", value_delimiter = ',', requires = "until",
        conflicts_with_all = ["verify", "list", "suffix", "deleted", "skip_groups", "unknown_segments"])]
    lost_offsets: Vec<i32>,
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
        !self.lost_offsets.is_empty()
    }

    pub fn restore(
        &self,
        store: &Arc<SideStore>,
        directory: Option<&str>,
        selection: &Selection,
        load: &cli::LoadArgs,
    ) -> Result<(), Box<dyn Error>> {
        let mut client = load.client().map_err(|error| format!("{error:#}"))?;
        let own = client.cluster_id()?;
        let archive = choose_cluster(store, directory.or(own.as_deref()), selection, None)?;
        if Some(&archive.catalog.cluster_id) != own.as_ref() {
            return Err("--lost-offsets restores only into the cluster that wrote them".into());
        }
        let manifest = read_point(store, &archive, selection.until)?;
        let groups = self.choose(&manifest, selection, &mut client)?;
        let (mut copies, mut restored, total) = (Copies::new(client), Vec::new(), groups.len());
        for (group, offsets) in groups {
            match if load.is_dry_run() { Ok(()) } else { rewind(&mut copies, &group, offsets) } {
                Ok(()) => restored.push(group),
                Err(error) => cli::note(&error.to_string()),
            }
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
        manifest: &Manifest,
        selection: &Selection,
        client: &mut Client,
    ) -> Result<Groups, ClientError> {
        let topics = client.topics()?.into_iter().filter(|it| selection.includes(&it.name));
        let names = BTreeMap::from_iter(topics.map(|it| (*it.id.as_bytes(), it.name)));
        let starts = Partitions::of(client).start_offsets()?;
        let ends = Partitions::of(client).end_offsets()?;
        let (limits, mut groups) = (TopicOffsets::from_iter(self.at_most.clone()), Groups::new());
        for group in self.lost_offsets.iter().filter_map(|it| manifest.groups.get(it)).flatten() {
            for stored in &group.offsets {
                let Some(topic) = names.get(&stored.topic) else { continue };
                let key = (topic.clone(), stored.index);
                let bounds = limits.get(&key).into_iter().chain(ends.get(&key));
                let offset = bounds.copied().fold(stored.offset, i64::min);
                // Before the start, `auto.offset.reset` could move the group to the end.
                let offset = offset.max(starts.get(&key).copied().unwrap_or(0));
                let ((topic, partition), metadata) = (key, stored.metadata.clone());
                let copied = CopiedOffset { topic, partition, offset, metadata };
                groups.entry(group.id.clone()).or_default().push(copied);
            }
        }
        Ok(groups)
    }
}

fn read_point(
    store: &SideStore,
    archive: &Archive,
    until: Option<i64>,
) -> Result<Manifest, Box<dyn Error>> {
    let name = archive.manifests.names.iter().rfind(|it| Some(it.time_ms) <= until);
    let name = name.ok_or("the store has no restore point before --until")?;
    cli::note(&format!("groups continue at the restore point {}", cli::show_time(name.time_ms)));
    let bytes = store.wait(store.get(&name.key(Layout(archive.directory())), None))?;
    decode_object(&bytes)
        .map_err(|_| "that restore point is corrupt; give an earlier --until".into())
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
