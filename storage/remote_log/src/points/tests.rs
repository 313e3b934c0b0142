//! Points and uploads of one partition, in a store that responds at once.

use std::cell::Cell;

use futures_util::FutureExt;

use super::*;
use crate::{
    BackupNote, Block, CatalogTopic, DeletedTopic, GenerationName, History, Inventory,
    InventoryName, SegmentIndex, SegmentName, encode_object,
};

mod forks;

const TOPIC: TopicId = [1; 16];

type Objects = Vec<(String, u64)>;

/// The manifests and the objects of one topic with one partition.
#[derive(Default)]
struct Store {
    manifests: Vec<Manifest>,
    objects: Objects,
    /// The contents of `objects`.
    contents: BTreeMap<String, Bytes>,
    /// The sequence of the last manifest of each era.
    forks: Vec<u64>,
    reads: Cell<usize>,
}

impl PointStore for Store {
    type Error = ();

    async fn manifest(&self, name: ManifestName) -> Result<Option<Arc<Manifest>>, ()> {
        Ok(Some(Arc::new(self.manifests[name.sequence as usize].clone())))
    }

    async fn holdings(&self, dir: String) -> Result<Holdings, ()> {
        Ok(Holdings::parse(dir, &self.objects))
    }

    async fn read<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        decode: impl Fn(Bytes) -> Option<T>,
    ) -> Result<Option<T>, ()> {
        self.reads.set(self.reads.get() + 1);
        let dir = Layout("c").partition(TOPIC, 0);
        let Some(bytes) = self.contents.get(&key[dir.len() + 1..]) else { return Ok(None) };
        let range = range.map_or(0..bytes.len(), |it| it.start as usize..it.end as usize);
        let read = || std::future::ready(Ok(bytes.slice(range.clone())));
        crate::read_until_valid(key, read, decode).await.or(Err(()))
    }
}

fn generation(number: u64) -> GenerationName {
    GenerationName { number, leader_epoch: 0, id: 0 }
}

impl Store {
    fn with_points(points: &[(i64, i64)]) -> Store {
        let manifest = |&(start_offset, end_offset): &(i64, i64)| {
            let (mut manifest, name) = (Manifest::default(), "t".to_owned());
            let topic = CatalogTopic {
                id: TOPIC,
                name,
                partitions: 1,
                replication_factor: 1,
                configs: vec![],
            };
            let partition = ManifestPartition {
                start_offset,
                stable_offset: end_offset,
                end_offset,
                is_uploaded: true,
                is_confirmed: true,
                ..ManifestPartition::default()
            };
            manifest.catalog.topics.push(topic);
            manifest.partitions.insert(TOPIC, [(0, partition)].into());
            manifest
        };
        Store { manifests: points.iter().map(manifest).collect(), ..Store::default() }
    }

    /// Returns the segment's directory.
    fn upload(&mut self, number: Option<u64>, offsets: Range<i64>, compacted_end: i64) -> String {
        let (base_offset, end_offset, id) = (offsets.start, offsets.end, number.unwrap_or(0));
        let name = SegmentName { base_offset, end_offset, leader_epoch: 0, id };
        let dir = number.map_or(name.to_string(), |it| name.dir(&generation(it).to_string()));
        self.objects
            .extend(["00000.log", "00001.log", "index"].map(|it| (format!("{dir}/{it}"), 1)));
        let note = BackupNote { compacted_end, ..BackupNote::default() };
        self.contents
            .insert(format!("{dir}/index"), encode_object(&(SegmentIndex::new(name), note)));
        dir
    }

    fn verdicts(&self) -> String {
        let name = |sequence| ManifestName { sequence, time_ms: 0, id: 0, is_requested: false };
        let names = Vec::from_iter((0..self.manifests.len() as u64).map(name));
        let marker = |sequence: &u64| (format!("{}.kept/exists", name(*sequence)), 0);
        let listing = ManifestListing::parse(&Vec::from_iter(self.forks.iter().map(marker)));
        let points = check_points(self, Layout("c"), &listing, &names);
        let points = points.now_or_never().unwrap().unwrap();
        let word = |it: &CheckedPoint| match (it.lost.contains("t"), it.pending.contains("t")) {
            (false, false) => "complete",
            (false, true) => "pending",
            (true, _) => "lost",
        };
        Vec::from_iter(points.iter().map(word)).join(" ")
    }
}

#[test]
fn a_point_needs_its_own_offsets_whatever_the_log_has_now() {
    let mut store = Store::with_points(&[(0, 0), (0, 5), (0, 12), (15, 18), (15, 25), (18, 25)]);
    let first = store.upload(None, 0..10, 0);
    store.upload(None, 15..20, 0);
    assert_eq!(store.verdicts(), "complete complete lost complete pending pending");
    store.objects.retain(|(key, _)| !key.starts_with(&first));
    assert_eq!(store.verdicts(), "complete lost lost complete pending pending");
}

#[test]
fn records_that_were_deleted_before_their_upload_are_not_awaited() {
    let mut store = Store::with_points(&[(0, 12), (11, 12)]);
    store.upload(Some(1), 0..10, 0);
    assert_eq!(store.verdicts(), "lost pending");
}

#[test]
fn a_compacted_point_needs_a_generation_that_was_read_before_its_keys_were_replaced() {
    let mut store = Store::with_points(&[(0, 5), (0, 10), (0, 15), (0, 20), (0, 25), (0, 30)]);
    store.upload(Some(1), 0..10, 0);
    store.upload(Some(1), 10..20, 20);
    store.upload(Some(2), 0..30, 30);
    assert_eq!(store.verdicts(), "complete complete lost complete lost complete");
}

#[test]
fn one_note_serves_all_points_of_a_generation_without_compaction() {
    let mut store = Store::with_points(&Vec::from_iter((1..=50).map(|end| (0, end))));
    (0..50).for_each(|base| _ = store.upload(Some(1), base..base + 1, 0));
    assert_eq!((store.verdicts(), store.reads.get()), (["complete"; 50].join(" "), 1));
}

#[test]
fn interrupted_damaged_and_marked_uploads_do_not_count() {
    let damaged = |change: &dyn Fn(&mut Objects, &str)| {
        let mut store = Store::with_points(&[(0, 4), (0, 10)]);
        let dir = store.upload(None, 0..10, 0);
        change(&mut store.objects, &dir);
        store.verdicts()
    };
    for lost in ["index", "00000.log"] {
        assert_eq!(damaged(&|all, _| all.retain(|it| !it.0.ends_with(lost))), "pending pending");
    }
    let marker = |dir: &str| (Layout::placeholder(&Layout::marker(dir)), 0);
    assert_eq!(damaged(&|all, dir| all.push(marker(dir))), "pending pending");
    assert_eq!(damaged(&|all, _| all.push(marker("unlisted"))), "pending pending");
    assert_eq!(damaged(&|all, dir| all.push((format!("{dir}/lost-4-6"), 1))), "complete lost");
}

#[test]
fn a_remote_segment_needs_no_index_once_its_upload_is_reported() {
    let mut store = Store::with_points(&[(0, 10), (4, 10)]);
    store.upload(None, 0..10, 0);
    store.objects.retain(|(key, _)| !key.ends_with("index"));
    store.manifests[1].partitions.get_mut(&TOPIC).unwrap().get_mut(&0).unwrap().uploaded_end = 10;
    assert_eq!(store.verdicts(), "lost complete");
}

#[test]
fn a_silent_leader_and_a_log_that_was_cut_back_leave_no_complete_point() {
    let mut store = Store::with_points(&[(0, 4), (0, 8), (0, 6), (0, 6), (0, 10)]);
    store.upload(None, 0..10, 0);
    let silent = store.manifests[3].partitions.get_mut(&TOPIC).unwrap();
    silent.get_mut(&0).unwrap().is_confirmed = false;
    assert_eq!(store.verdicts(), "complete lost complete lost complete");
}

#[test]
fn a_point_with_an_open_transaction_awaits_its_marker() {
    let mut store = Store::with_points(&[(0, 4), (0, 6), (0, 9)]);
    for open in &mut store.manifests[..2] {
        open.partitions.get_mut(&TOPIC).unwrap().get_mut(&0).unwrap().stable_offset = 2;
    }
    store.upload(None, 0..6, 0);
    assert_eq!(store.verdicts(), "pending pending pending");
    store.upload(None, 6..9, 0);
    assert_eq!(store.verdicts(), "complete complete complete");
}

#[test]
fn a_deleted_topic_counts_for_the_points_before_its_deletion_while_it_is_listed() {
    let mut store = Store::with_points(&[(0, 4), (0, 8), (0, 8)]);
    store.upload(None, 0..4, 0);
    let topic = store.manifests[2].catalog.topics.remove(0);
    store.manifests[2].deleted.insert(TOPIC, DeletedTopic { topic, deleted_ms: 0 });
    assert_eq!(store.verdicts(), "complete lost complete");
    store.manifests.push(Manifest::default());
    assert_eq!(store.verdicts(), "lost lost complete complete");
}
