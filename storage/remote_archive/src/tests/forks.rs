//! Restores of points whose offsets were used again.

use remote_log::{Inventory, InventoryName, ManifestListing};

use super::*;

impl Bucket {
    /// Adds a point whose last batch has this epoch and kind. Returns the point's directory.
    pub(super) fn add_point(&mut self, time_ms: i64, end: i64, epoch: i32, kind: char) -> String {
        *self = self.clone().with_point(time_ms, &[[0, end, end]]);
        let key = self.keys("/manifest").pop().unwrap();
        let mut manifest = Manifest::decode(&self.0[&key]).unwrap();
        let checksum = Some(BatchHeader::parse(&batch(0, kind)).unwrap().crc);
        let partition = manifest.partitions.get_mut(&TOPIC).unwrap().get_mut(&0).unwrap();
        partition.history = Some(History { epoch, epoch_max: epoch, checksum });
        self.0.insert(key.clone(), manifest.encode());
        key.trim_end_matches("/manifest").to_owned()
    }

    /// Adds a generation of one upload, whose batches have the leader epochs `epochs`.
    pub(super) fn add_history(&mut self, number: u64, log: &str, epochs: &[i32]) -> String {
        let generation = GenerationName { number, leader_epoch: 0, id: 0 };
        let dir = generation.dir(&Layout("c").partition(TOPIC, 0));
        let leader_epoch = *epochs.last().unwrap();
        let name =
            SegmentName { base_offset: 0, end_offset: log.len() as i64, leader_epoch, id: 0 };
        let mut index = SegmentIndex::new(name);
        for ((part, bytes), epoch) in (0..).zip(batches(log)).zip(epochs) {
            let mut bytes = bytes.to_vec();
            record::stamp(&mut bytes, part.into(), *epoch);
            let header = BatchHeader::parse(&bytes).unwrap();
            let mut block = Block::at(part, 0);
            block.extend(&header, &bytes);
            index.blocks.push(block);
            index.note_epoch(&header, 0);
            self.0.insert(name.part_key(&dir, part), bytes.into());
        }
        let note = BackupNote { is_usable: true, ..BackupNote::default() };
        self.0.insert(name.index_key(&dir), encode_object(&(index, note)));
        dir
    }

    fn below(&self, dir: &str) -> Vec<(String, u64)> {
        let keys = self.0.keys().filter_map(|key| key.strip_prefix(dir)?.strip_prefix('/'));
        keys.map(|key| (key.to_owned(), 1)).collect()
    }

    /// Writes the inventory that ends an era.
    fn record_inventory(&mut self) {
        let listing = ManifestListing::parse(&self.below(&Layout("c").manifests()));
        let name = InventoryName::Fork(listing.next_sequence() - 1);
        let dir = Layout("c").partition(TOPIC, 0);
        self.0.insert(name.key(&dir), encode_object(&Inventory::of(&self.below(&dir))));
    }

    fn mark(&mut self, dir: &str) {
        self.0.insert(Layout::placeholder(&Layout::marker(dir)), Bytes::new());
    }
}

/// A bucket with only the catalog of topics.
pub(super) fn empty() -> Bucket {
    Bucket::of(".").without(&[0], &[0])
}

#[test]
fn a_point_never_gives_the_records_that_have_taken_its_offsets() {
    let mut bucket = empty();
    bucket.add_history(1, ".....", &[0, 0, 1001, 1001, 1001]);
    bucket.add_point(10, 2, 0, '.');
    bucket.add_point(20, 4, 0, '.');
    bucket.add_point(30, 5, 1001, '.');
    assert_eq!(bucket.until(10).unwrap(), [[0, 1]]);
    assert_eq!(bucket.until(30).unwrap(), [[0, 1, 2, 3, 4]]);
    let error = bucket.until(20).unwrap_err();
    assert!(error.ends_with("has used their offsets again"), "{error}");

    let mut archive = Archive::open(Arc::new(bucket), "c").unwrap();
    archive.allow_data_loss();
    archive.go_back(20).unwrap();
    let offsets = archive.offsets().unwrap().0;
    let partitions = archive.partitions(&archive.catalog.topics[0], &offsets).unwrap();
    assert_eq!(partitions[0].end_offset, 2);
}

#[test]
fn a_point_from_before_a_takeover_is_listed_and_read_from_its_own_uploads() {
    let mut bucket = empty();
    let abandoned = bucket.add_history(1, "....", &[0, 1, 1, 1]);
    let last = bucket.add_point(10, 4, 1, '.');
    bucket.record_inventory();
    bucket.mark(&abandoned);
    bucket.mark(&last);
    bucket.add_history(2, "..aA.", &[0, 1, 1, 1, 1]);
    bucket.add_point(20, 5, 1, '.');

    let points = Archive::open(Arc::new(bucket.clone()), "c").unwrap().manifests.points().unwrap();
    assert_eq!(Vec::from_iter(points.iter().map(CheckedPoint::is_complete)), [true, true]);
    assert_eq!(bucket.until(10).unwrap(), [[0, 1, 2, 3]]);
    assert_eq!(bucket.until(20).unwrap(), [[0, 1, 2, 4]]);

    bucket.0.retain(|key, _| !key.starts_with(&abandoned));
    let error = bucket.until(10).unwrap_err();
    assert!(error.contains("offsets 0 to 3"), "{error}");
}
