//! Restores to a restore point, and to other times.

use super::*;
use crate::PointInTime;

const POINT_MS: i64 = 10;

/// The start, stable and end offset of a partition.
type Offsets = [i64; 3];

impl Bucket {
    /// One log for each partition.
    fn of_all(logs: &[&str]) -> Bucket {
        let (mut bucket, dir) = (Bucket::default(), |index| Layout("c").partition(TOPIC, index));
        for (index, log) in (0..).zip(logs) {
            let objects = Bucket::of(log).0.into_iter();
            bucket.0.extend(objects.map(|(key, it)| (key.replace(&dir(0), &dir(index)), it)));
        }
        bucket
    }

    /// Adds a manifest, at which a group is at the start of the first partition.
    pub(super) fn with_point(mut self, time_ms: i64, partitions: &[Offsets]) -> Bucket {
        let entry = |&[start_offset, stable_offset, end_offset]: &Offsets| ManifestPartition {
            start_offset,
            stable_offset,
            end_offset,
            uploaded_end: 0,
            is_uploaded: true,
            is_confirmed: true,
            history: None,
        };
        let mut catalog: TopicCatalog =
            decode_object(&self.0[&Layout("c").topic_catalog()]).unwrap();
        catalog.topics[0].partitions = partitions.len() as i32;
        let offset = partitions[0][0];
        let offsets =
            vec![CatalogOffset { topic: TOPIC, index: 0, offset, metadata: String::new() }];
        let manifest = Manifest {
            catalog,
            partitions: [(TOPIC, (0..).zip(partitions.iter().map(entry)).collect())].into(),
            groups: [(0, vec![CatalogGroup { id: "g".to_owned(), offsets }])].into(),
            ..Manifest::default()
        };
        let sequence = self.0.len() as u64;
        let name = ManifestName { sequence, time_ms, id: 0, is_requested: false };
        self.0.insert(name.key(Layout("c")), encode_object(&manifest));
        self
    }

    /// The committed offsets of each partition, or the error. Resuming must give the same batches.
    pub(super) fn until(&self, until_ms: i64) -> Result<Vec<Vec<i64>>, String> {
        let restore = || -> Result<_, ArchiveError> {
            let mut archive = Archive::open(Arc::new(self.clone()), "c")?;
            archive.go_back(until_ms)?;
            let (offsets, mut point) = (archive.offsets()?.0, PointInTime::new(until_ms));
            let mut partitions = archive.partitions(&archive.catalog.topics[0], &offsets)?;
            partitions.iter_mut().try_for_each(|it| point.cut(&archive, it).map(drop))?;
            let topics = [(TOPIC, &partitions[..])].into();
            let groups = RestoredGroups::choose(&archive, &topics, Some(&point))?;
            assert!(!archive.is_at_point() || groups.point_ms == Some(until_ms));
            let read = |partition, offset| {
                let mut reader = archive.read(partition, offset);
                let batches = std::iter::from_fn(|| reader.next_batch().unwrap());
                Vec::from_iter(batches.map(|it| point.adjust(it)))
            };
            Ok(Vec::from_iter(partitions.iter().map(|partition| {
                let all = read(partition, 0);
                for (nth, batch) in all.iter().enumerate() {
                    let end = BatchHeader::parse(batch).unwrap().next_offset();
                    assert!(end <= partition.restored_end());
                    assert_eq!(read(partition, end), all[nth + 1..]);
                }
                visible(&all)
            })))
        };
        restore().map_err(|error| error.to_string())
    }
}

#[test]
fn a_transaction_in_flight_at_a_point_is_committed_in_all_partitions_or_in_none() {
    let cases: [(&str, Offsets, [&[i64]; 2]); 4] = [
        (".ab.BA", [0, 1, 3], [&[0], &[0, 1, 2]]),
        (".ab.2A", [0, 1, 3], [&[0], &[0, 1]]),
        (".a.aA", [0, 1, 3], [&[], &[0, 2]]),
        (".aA", [0, 1, 1], [&[], &[0]]),
    ];
    for (log, offsets, expected) in cases {
        let bucket = Bucket::of_all(&["aA", log]).with_point(POINT_MS, &[[0, 2, 2], offsets]);
        assert_eq!(bucket.until(POINT_MS).unwrap(), expected, "{log}");
    }
    let open = Bucket::of("c.C").with_point(POINT_MS, &[[0, 0, 2]]);
    assert_eq!(open.until(POINT_MS).unwrap(), [[1]], "it committed after the point");
}

#[test]
fn a_point_needs_the_markers_of_its_open_transactions_unless_they_were_aborted() {
    let until = |log| Bucket::of(log).without(&[1], &[2]).with_point(0, &[[0, 0, 2]]).until(0);
    assert!(until("a.|A").unwrap_err().ends_with("the store lacks its marker"));
    assert_eq!(until("a.|1").unwrap(), [[1]]);
}

#[test]
fn only_an_earlier_state_has_the_records_that_were_deleted_since() {
    let bucket = Bucket::of("..|..|..").with_point(POINT_MS, &[[1, 4, 4]]);
    let bucket = bucket.with_point(POINT_MS + 5, &[[5, 6, 6]]);
    assert_eq!(bucket.until(POINT_MS).unwrap(), [[1, 2, 3]]);
    assert_eq!(bucket.until(POINT_MS + 1).unwrap(), [[1, 2, 3, 4, 5]]);
    assert_eq!(bucket.until(POINT_MS + 6).unwrap(), [[5]]);
    assert_eq!(bucket.without(&[], &[4]).until(POINT_MS).unwrap(), [[1, 2, 3]], "a later loss");
    for expired in [bucket.without(&[0], &[0, 1]), bucket.without(&[], &[1])] {
        assert!(expired.until(POINT_MS).unwrap_err().contains("offsets 1 to 1 of t-0"));
        assert_eq!(expired.until(POINT_MS + 1).unwrap(), [[2, 3, 4, 5]]);
    }
}

#[test]
fn a_point_is_read_from_generations_whose_compaction_has_not_passed_its_end() {
    for (compacted_end, end, expected) in
        [(0, 4, Some(4)), (6, 2, Some(2)), (6, 4, None), (4, 4, None), (0, 2, Some(2))]
    {
        let mut bucket = Bucket::default();
        let note = BackupNote { is_usable: true, compacted_end, ..BackupNote::default() };
        bucket.add_noted_generation(2, ".|.....", note);
        let mut bucket = bucket.without(&[0], &[0]);
        bucket.add_generation(1, "..", true);
        let restored = bucket.with_point(POINT_MS, &[[0, end, end]]).until(POINT_MS);
        assert_eq!(restored.ok().map(|it| it[0].len()), expected, "{compacted_end} {end}");
    }
}

#[test]
fn a_point_whose_offsets_were_used_again_is_not_restored() {
    let bucket = Bucket::of("....").with_point(POINT_MS, &[[0, 3, 3]]);
    let error = bucket.with_point(POINT_MS + 5, &[[0, 2, 2]]).until(POINT_MS).unwrap_err();
    assert!(error.ends_with("has used their offsets again"), "{error}");
}
