//! Restores of a bucket in memory with lost objects.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use record::{BatchBuilder, BatchHeader, EndTxnMarker, ProducerFields};
use remote_log::*;

use crate::{Archive, ArchiveError, RestoredGroups};

mod earlier_states;
mod forks;
mod in_transit;

const TOPIC: TopicId = [1; 16];

#[derive(Clone, Debug, Default)]
struct Bucket(BTreeMap<String, Bytes>);

impl ObjectStore for Bucket {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Bytes> {
        let range = range.map_or(0..usize::MAX, |it| it.start as usize..it.end as usize);
        let slice = |it: &Bytes| it.slice(range.start.min(it.len())..range.end.min(it.len()));
        Box::pin(std::future::ready(self.0.get(key).map(slice).ok_or(StoreError::NotFound)))
    }

    fn list(&self, dir: &str) -> Response<Vec<String>> {
        let name = |key: &String| {
            Some(key.strip_prefix(dir)?.strip_prefix('/')?.split('/').next()?.to_owned())
        };
        let mut names: Vec<_> = self.0.keys().filter_map(name).collect();
        names.dedup();
        Box::pin(std::future::ready(Ok(names)))
    }

    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>> {
        let object = |(key, bytes): (&String, &Bytes)| {
            Some((key.strip_prefix(dir)?.strip_prefix('/')?.to_owned(), bytes.len() as u64))
        };
        Box::pin(std::future::ready(Ok(self.0.iter().filter_map(object).collect())))
    }

    fn put(&self, key: &str, _: Vec<Bytes>) -> Response<()> {
        panic!("a restore wrote {key}")
    }

    fn delete_dir(&self, dir: &str) -> Response<()> {
        panic!("a restore deleted {dir}")
    }
}

/// `.` is a plain batch, and `a` to `c` are those of three producers; `A` to `C` commit their
/// transactions, and `1` to `3` abort them. Only the markers of `c` have a timestamp after 0.
fn batch(offset: i64, kind: char) -> Bytes {
    let producer_id = "aA1bB2cC3.".find(kind).unwrap() as i64 / 3;
    let mut bytes = if kind.is_lowercase() || kind == '.' {
        let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 };
        let mut data = BatchBuilder::new().producer(producer).transactional(kind != '.');
        data.push(0, None, None, &[]).unwrap();
        data.finish().unwrap().to_vec()
    } else {
        let marker = EndTxnMarker { commit: kind.is_uppercase(), coordinator_epoch: 0 };
        marker.batch(producer_id, 0, if producer_id == 2 { 100 } else { 0 }).unwrap()
    };
    record::stamp(&mut bytes, offset, 0);
    bytes.into()
}

fn batches(log: &str) -> Vec<Bytes> {
    (0..).zip(log.replace('|', "").chars()).map(|(offset, kind)| batch(offset, kind)).collect()
}

/// The transactions that are aborted, or would be by a promotion.
fn aborted(batches: &[Bytes]) -> Vec<Aborted> {
    let mut outcomes = Outcomes::until(i64::MAX);
    batches.iter().for_each(|it| outcomes.apply(&BatchHeader::parse(it).unwrap(), it));
    outcomes.finish()
}

/// The offsets that a `read_committed` consumer gets.
fn visible(batches: &[Bytes]) -> Vec<i64> {
    let (aborted, headers) =
        (aborted(batches), batches.iter().flat_map(|it| BatchHeader::parse(it)));
    let is_visible = |it: &BatchHeader| !it.is_control() && !aborted.iter().any(|txn| txn.has(it));
    headers.filter(is_visible).map(|it| it.base_offset).collect()
}

impl Bucket {
    /// `|` ends a segment. Each batch is a part.
    fn of(log: &str) -> Bucket {
        let (all, mut bucket, mut base_offset) = (batches(log), Bucket::default(), 0);
        let dir = Layout("c").partition(TOPIC, 0);
        for segment in log.split('|') {
            let end_offset = base_offset + segment.len() as i64;
            let name = SegmentName { base_offset, end_offset, leader_epoch: 0, id: 0 };
            let mut index = SegmentIndex { aborted: aborted(&all), ..SegmentIndex::new(name) };
            index.aborted = index.aborted_in(base_offset..end_offset);
            for (part, bytes) in (0..).zip(&all[base_offset as usize..end_offset as usize]) {
                let mut block = Block::at(part, 0);
                block.extend(&BatchHeader::parse(bytes).unwrap(), bytes);
                index.blocks.push(block);
                bucket.0.insert(name.part_key(&dir, part), bytes.clone());
            }
            bucket.0.insert(name.index_key(&dir), encode_object(&index));
            base_offset = end_offset;
        }
        let (name, configs) = ("t".to_owned(), Vec::new());
        let topic = CatalogTopic { id: TOPIC, name, partitions: 1, replication_factor: 1, configs };
        let (cluster_id, topic_defaults, group_configs, written_ms) = Default::default();
        let catalog = TopicCatalog {
            cluster_id,
            topics: vec![topic],
            topic_defaults,
            group_configs,
            written_ms,
        };
        bucket.0.insert(Layout("c").topic_catalog(), encode_object(&catalog));
        bucket
    }

    fn keys(&self, suffix: &str) -> Vec<String> {
        self.0.keys().filter(|key| key.ends_with(suffix)).cloned().collect()
    }

    /// Without the indexes and the batches with these numbers.
    fn without(&self, indexes: &[usize], offsets: &[usize]) -> Bucket {
        let mut bucket = self.clone();
        indexes.iter().for_each(|nth| _ = bucket.0.remove(&self.keys("index")[*nth]));
        offsets.iter().for_each(|nth| _ = bucket.0.remove(&self.keys(".log")[*nth]));
        bucket
    }

    fn restore(&self, target: &mut Vec<Bytes>, allows_loss: bool) -> Result<String, ArchiveError> {
        restore(Arc::new(self.clone()), target, allows_loss)
    }
}

/// Continues the restore that has copied `target`. Returns what it skipped.
fn restore(
    store: Arc<dyn ObjectStore>,
    target: &mut Vec<Bytes>,
    allows_loss: bool,
) -> Result<String, ArchiveError> {
    let mut archive = Archive::open(store, "c")?;
    if allows_loss {
        archive.allow_data_loss();
    }
    let partitions = archive.partitions(&archive.catalog.topics[0], &BTreeMap::new())?;
    let end = target.last().map_or(0, |last| BatchHeader::parse(last).unwrap().next_offset());
    let mut reader = archive.read(&partitions[0], end);
    while let Some(batch) = reader.next_batch()? {
        target.push(batch);
    }
    Ok(archive.take_skipped().join("\n"))
}

const LOG: &str = "ab.c|a1B.|aCb|cA23|abcB|1C.";

#[test]
fn any_missing_or_corrupt_indexes_are_rebuilt_without_a_loss() {
    let intact = Bucket::of(LOG);
    for chosen in 0..1 << 6 {
        let lost = Vec::from_iter((0..6).filter(|nth| chosen >> nth & 1 == 1));
        let mut corrupt = intact.clone();
        lost.iter()
            .for_each(|nth| _ = corrupt.0.insert(intact.keys("index")[*nth].clone(), "x".into()));
        for bucket in [intact.without(&lost, &[]), corrupt] {
            let mut target = Vec::new();
            assert_eq!(bucket.restore(&mut target, false).unwrap(), "");
            assert_eq!(target, batches(LOG), "without the indexes {lost:?}");
        }
    }
}

#[test]
fn a_lost_part_stops_the_restore_and_then_costs_only_its_own_records() {
    let (intact, committed) = (Bucket::of(LOG), visible(&batches(LOG)));
    for lost in 0..batches(LOG).len() {
        let (bucket, mut target) = (intact.without(&[], &[lost]), Vec::new());
        assert!(bucket.restore(&mut target, false).unwrap_err().is_data_loss());
        let skipped = bucket.restore(&mut target, true).unwrap();
        assert!(
            skipped.starts_with(&format!("skipped offsets {lost} to {lost} of t-0")),
            "{skipped}"
        );
        let expected = Vec::from_iter(committed.iter().copied().filter(|it| *it != lost as i64));
        assert_eq!(visible(&target), expected, "without offset {lost}");
    }
}

#[test]
fn no_loss_of_an_index_and_two_parts_commits_an_aborted_record_wherever_the_restore_resumes() {
    let (intact, committed, count) = (Bucket::of(LOG), visible(&batches(LOG)), batches(LOG).len());
    let pairs = (0..count).flat_map(|first| (first..count).map(move |second| [first, second]));
    for (index, lost) in pairs.flat_map(|pair| (0..6).map(move |index| (index, pair))) {
        let (bucket, mut whole) = (intact.without(&[index], &lost), Vec::new());
        let skipped = bucket.restore(&mut whole, true).unwrap();
        let aborted = visible(&whole).into_iter().find(|it| !committed.contains(it));
        assert_eq!(aborted, None, "without index {index} and the offsets {lost:?}");
        assert_eq!(bucket.restore(&mut Vec::new(), false).is_ok(), skipped.is_empty());
        let mut resumed = whole[..(index + lost[0] + lost[1]) % whole.len()].to_vec();
        bucket.restore(&mut resumed, true).unwrap();
        assert_eq!(resumed, whole);
    }
}

#[test]
fn a_segment_that_is_gone_is_a_loss_and_an_interrupted_upload_is_not() {
    let (intact, mut target) = (Bucket::of("a.|1.|aA|..."), Vec::new());
    let gone = intact.without(&[1], &[2, 3]);
    let error = gone.restore(&mut target, false).unwrap_err().to_string();
    assert!(error.starts_with("cannot restore offsets 2 to 3 of t-0"), "{error}");
    gone.restore(&mut target, true).unwrap();
    assert_eq!(visible(&target), [1, 4, 6, 7, 8]);

    target.clear();
    assert_eq!(intact.without(&[3], &[7]).restore(&mut target, false).unwrap(), "");
    assert_eq!(visible(&target), [1, 3, 4, 6]);
}

#[test]
fn overlapping_uploads_make_up_for_the_parts_that_each_lacks() {
    let (one, other) = (Bucket::of("a.|1.a|A."), Bucket::of("a.|1.aA|."));
    for lost in 2..7 {
        for (lacking, intact) in [(&one, &other), (&other, &one)] {
            let mut truncated = lacking.clone();
            truncated.0.get_mut(&lacking.keys(".log")[lost]).unwrap().truncate(10);
            for mut bucket in [lacking.without(&[], &[lost]), truncated] {
                bucket.0.extend(intact.0.clone());
                assert_eq!(bucket.restored(), batches("a.1.aA."), "without offset {lost}");
            }
        }
    }
}

impl Bucket {
    /// Adds `log` as a generation of the backup, with a note in every index.
    fn add_generation(&mut self, number: u64, log: &str, is_usable: bool) {
        self.add_noted_generation(number, log, BackupNote { is_usable, ..BackupNote::default() });
    }

    fn add_noted_generation(&mut self, number: u64, log: &str, note: BackupNote) {
        let dir = Layout("c").partition(TOPIC, 0);
        let generation = GenerationName { number, leader_epoch: 0, id: 0 }.dir(&dir);
        for (key, mut bytes) in Bucket::of(log).0 {
            if key.ends_with("index") {
                let index: SegmentIndex = decode_object(&bytes).unwrap();
                bytes = encode_object(&(index, note));
            }
            self.0.insert(key.replace(&dir, &generation), bytes);
        }
    }

    fn restored(&self) -> Vec<Bytes> {
        let mut target = Vec::new();
        assert_eq!(self.restore(&mut target, false).unwrap(), "");
        target
    }
}

#[test]
fn the_greatest_usable_generation_is_restored_up_to_its_last_index() {
    let mut bucket = Bucket::default();
    bucket.add_generation(9, "..|...", true);
    bucket.add_generation(11, "b", false);
    assert_eq!(bucket.restored(), batches("....."), "a rewrite has only begun");
    bucket.add_generation(10, "aA|.", true);
    assert_eq!(bucket.restored(), batches("aA."));
    assert_eq!(bucket.without(&[1], &[]).restored(), batches("aA"), "a cancelled upload");
    bucket.0.extend(Bucket::of("cC|..").0);
    assert_eq!(bucket.restored(), batches("cC.."), "tiering has overtaken the backup");
}

#[test]
fn a_rewrite_whose_last_note_is_lost_replaces_a_generation_that_has_lost_records() {
    let mut bucket = Bucket::default();
    bucket.add_generation(1, "..|...", true);
    let mut bucket = bucket.without(&[0], &[0, 1]);
    bucket.add_generation(2, "..|...", false);
    assert_eq!(bucket.restored(), batches("....."));

    let key = Layout("c").topic_catalog();
    let mut catalog: TopicCatalog = decode_object(&bucket.0[&key]).unwrap();
    catalog.topics[0].configs.push(("cleanup.policy".to_owned(), "compact".to_owned()));
    bucket.0.insert(key, encode_object(&catalog));
    assert_eq!(bucket.restored(), batches(".....")[2..], "that rewrite may lack keys");
}

#[test]
fn an_unfinished_rewrite_is_not_restored_if_the_topic_was_compacted_in_between() {
    let mut bucket = Bucket::default();
    bucket.add_generation(1, "..|...", true);
    let mut bucket = bucket.without(&[0], &[0, 1]);
    let note = BackupNote { compacted_end: 9, ..BackupNote::default() };
    bucket.add_noted_generation(2, "..|...", note);
    assert_eq!(bucket.restored(), batches(".....")[2..]);
}

impl Bucket {
    /// Adds a manifest at which the offsets `unstable` ended the log, and a group was at `offset`.
    fn add_manifest(&mut self, unstable: Range<i64>, offset: i64) -> String {
        let partition = ManifestPartition {
            stable_offset: unstable.start,
            end_offset: unstable.end,
            is_uploaded: true,
            is_confirmed: true,
            ..ManifestPartition::default()
        };
        let offsets =
            vec![CatalogOffset { topic: TOPIC, index: 0, offset, metadata: String::new() }];
        let manifest = Manifest {
            catalog: decode_object(&self.0[&Layout("c").topic_catalog()]).unwrap(),
            partitions: [(TOPIC, [(0, partition)].into())].into(),
            groups: [(0, vec![CatalogGroup { id: "g".to_owned(), offsets }])].into(),
            ..Manifest::default()
        };
        let name =
            ManifestName { sequence: self.0.len() as u64, time_ms: 0, id: 0, is_requested: false };
        self.0.insert(name.key(Layout("c")), encode_object(&manifest));
        self.0.insert(Layout("c").newest_manifest(), encode_object(&name));
        name.key(Layout("c"))
    }

    fn safe_offset(&self) -> i64 {
        let archive = Archive::open(Arc::new(self.clone()), "c").unwrap();
        let partitions = archive.partitions(&archive.catalog.topics[0], &BTreeMap::new()).unwrap();
        let groups = RestoredGroups::choose(&archive, &[(TOPIC, &partitions[..])].into(), None);
        groups.unwrap().offsets["g"][0].safe.offset
    }
}

#[test]
fn offsets_come_from_the_newest_manifest_whose_records_and_markers_are_restored() {
    for (log, expected) in
        [(".", 0), ("..", 1), ("..a", 1), ("..abB", 1), ("..abA", 2), ("..abAB", 3)]
    {
        let mut bucket = Bucket::of(log);
        for (unstable, offset) in [(2..2, 1), (2..3, 2), (6..6, 3)] {
            bucket.add_manifest(unstable, offset);
        }
        assert_eq!(bucket.safe_offset(), expected, "{log}");
        bucket.add_manifest(9..9, 1);
        assert_eq!(bucket.safe_offset(), expected.min(1), "the group was moved back");
    }
}

#[test]
fn a_missing_or_corrupt_newest_manifest_is_a_loss_and_the_one_before_it_stands_in() {
    let mut corrupt = Bucket::of("...");
    corrupt.add_manifest(1..1, 1);
    let key = corrupt.add_manifest(3..3, 3);
    corrupt.0.insert(key.clone(), "x".into());
    let mut missing = corrupt.clone();
    missing.0.remove(&key);
    for bucket in [corrupt, missing] {
        assert_eq!(bucket.safe_offset(), 1);
        let error = Archive::open(Arc::new(bucket), "c").unwrap().offsets().unwrap_err();
        assert!(error.is_data_loss() && error.to_string().contains(&key), "{error}");
    }
}
