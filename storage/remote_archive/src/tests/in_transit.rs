//! Restores from a store whose responses may be corrupted in transit, or change between reads.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

/// Has the contents `before` until one object has been read a number of times, and then `after`.
#[derive(Debug)]
struct Changing {
    before: Bucket,
    after: Bucket,
    key: String,
    reads_before: usize,
    reads: AtomicUsize,
}

impl Changing {
    fn now(&self) -> &Bucket {
        match self.reads.load(Ordering::Relaxed) < self.reads_before {
            true => &self.before,
            false => &self.after,
        }
    }
}

impl ObjectStore for Changing {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Bytes> {
        let response = self.now().get(key, range);
        self.reads.fetch_add(usize::from(key == self.key), Ordering::Relaxed);
        response
    }

    fn list(&self, dir: &str) -> Response<Vec<String>> {
        self.now().list(dir)
    }

    fn list_objects(&self, dir: &str) -> Response<Vec<(String, u64)>> {
        self.now().list_objects(dir)
    }

    fn put(&self, key: &str, bytes: Vec<Bytes>) -> Response<()> {
        self.now().put(key, bytes)
    }

    fn delete_dir(&self, dir: &str) -> Response<()> {
        self.now().delete_dir(dir)
    }
}

/// Two uploads, of which the one of offsets 2 to 4 has no index.
fn unindexed() -> Bucket {
    Bucket::of("..|...").without(&[1], &[])
}

/// The end of a restore from a store that is `before` for some reads of offset 3, and then whole.
/// An error says whether it is a loss.
fn end_offset(before: &Bucket, reads_before: usize) -> Result<i64, bool> {
    let (before, after) = (before.clone(), unindexed());
    let key = after.keys(".log")[3].clone();
    let store = Changing { before, after, key, reads_before, reads: AtomicUsize::new(0) };

    let archive = Archive::open(Arc::new(store), "c").unwrap();
    let partitions = archive.partitions(&archive.catalog.topics[0], &BTreeMap::new());
    partitions.map(|it| it[0].end_offset).map_err(|error| error.is_data_loss())
}

#[test]
fn an_upload_without_an_index_is_not_cut_short_by_a_corrupted_response() {
    let mut corrupt = unindexed();
    let key = corrupt.keys(".log")[3].clone();
    let mut bytes = corrupt.0[&key].to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    corrupt.0.insert(key, bytes.into());

    assert_eq!([0, 1, 2].map(|flips| end_offset(&corrupt, flips)), [Ok(5), Err(false), Err(false)]);
    assert_eq!(end_offset(&corrupt, usize::MAX), Ok(3), "a corrupt part ends the upload");
}

#[test]
fn an_upload_that_grows_between_its_reads_is_restored_as_it_was_listed() {
    assert_eq!(end_offset(&unindexed().without(&[], &[4]), 1), Ok(4));
}
