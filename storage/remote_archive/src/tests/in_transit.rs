//! Restores from a store whose responses may be corrupted in transit, or change between reads.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

/// Has the contents `passing` for some reads of one object, and else `lasting`.
#[derive(Debug)]
struct Changing {
    passing: Bucket,
    lasting: Bucket,
    key: String,
    passing_reads: Range<usize>,
    reads: AtomicUsize,
}

impl Changing {
    fn new(passing: &Bucket, lasting: &Bucket, key: &str, reads: Range<usize>) -> Arc<Changing> {
        Arc::new(Changing {
            passing: passing.clone(),
            lasting: lasting.clone(),
            key: key.to_owned(),
            passing_reads: reads,
            reads: AtomicUsize::new(0),
        })
    }

    fn now(&self) -> &Bucket {
        match self.passing_reads.contains(&self.reads.load(Ordering::Relaxed)) {
            true => &self.passing,
            false => &self.lasting,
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

impl Bucket {
    fn flipped(&self, key: &str, position: usize) -> Bucket {
        let mut bytes = self.0[key].to_vec();
        bytes[position] ^= 1;

        let mut bucket = self.clone();
        bucket.0.insert(key.to_owned(), bytes.into());
        bucket
    }
}

/// Two uploads, of which the one of offsets 2 to 4 has no index.
fn unindexed() -> Bucket {
    Bucket::of("..|...").without(&[1], &[])
}

/// The batches of a restore that may skip records. An error says whether it is a loss.
fn restored(store: Arc<Changing>) -> Result<Vec<Bytes>, bool> {
    let mut target = Vec::new();
    restore(store, &mut target, true).map_err(|error| error.is_data_loss())?;
    Ok(target)
}

/// The number of batches from a store that is `passing` for some reads of offset 3, and else whole.
fn count(passing: &Bucket, reads: Range<usize>) -> Result<usize, bool> {
    let lasting = unindexed();
    let key = &lasting.keys(".log")[3];
    restored(Changing::new(passing, &lasting, key, reads)).map(|it| it.len())
}

/// A store for each byte of each object, which flips a bit of it in these of the object's reads.
fn with_each_flip(bucket: &Bucket, reads: &Range<usize>) -> Vec<Arc<Changing>> {
    let mut stores = Vec::new();
    for (key, bytes) in &bucket.0 {
        for position in 0..bytes.len() {
            let corrupt = bucket.flipped(key, position);
            stores.push(Changing::new(&corrupt, bucket, key, reads.clone()));
        }
    }
    stores
}

#[test]
fn corrupted_responses_cost_no_record_of_an_indexed_upload() {
    let mut backup = Bucket::default();
    backup.add_generation(1, "..|...", true);

    for bucket in [Bucket::of("..|..."), backup] {
        for reads in [0..1, 0..2, 1..2, 1..3, 2..3] {
            for store in with_each_flip(&bucket, &reads) {
                assert_eq!(restored(store), Ok(batches(".....")), "flips in the reads {reads:?}");
            }
        }
    }
}

#[test]
fn corrupted_responses_at_worst_stop_the_restore_of_an_upload_without_an_index() {
    let allowed = [Ok(batches(".....")), Err(false)];

    for reads in [0..1, 0..2, 1..2, 2..3, 3..4] {
        for store in with_each_flip(&unindexed(), &reads) {
            let outcome = restored(store);
            assert!(allowed.contains(&outcome), "flips in the reads {reads:?}: {outcome:?}");
        }
    }
}

#[test]
fn corrupted_responses_do_not_change_which_points_are_complete() {
    let mut bucket = forks::empty();
    let generation = bucket.add_history(1, "....", &[0, 0, 1001, 1001]);
    let tier = Layout("c").partition(TOPIC, 0);
    let in_tier = |(key, bytes): (String, Bytes)| (key.replace(&generation, &tier), bytes);
    let mut bucket = Bucket(bucket.0.into_iter().map(in_tier).collect());
    bucket.0.insert(bucket.keys("index").remove(0), "corrupt".into());
    bucket.add_point(10, 2, 0, '.');
    bucket.add_point(20, 3, 0, '.');
    bucket.add_point(30, 4, 1001, '.');
    let allowed = [Ok(vec![true, false, true]), Err(false)];

    let verdicts = |store| {
        let points = Archive::open(store, "c").and_then(|it| it.manifests.points());
        let points = points.map_err(|error| error.is_data_loss())?;
        Ok(Vec::from_iter(points.iter().map(CheckedPoint::is_complete)))
    };
    assert_eq!(verdicts(Arc::new(bucket.clone())), allowed[0]);
    for reads in [0..1, 0..2, 1..2, 3..4] {
        for store in with_each_flip(&bucket, &reads) {
            let outcome = verdicts(store);
            assert!(allowed.contains(&outcome), "flips in the reads {reads:?}: {outcome:?}");
        }
    }
}

#[test]
fn a_corrupt_part_ends_an_upload_without_an_index() {
    let whole = unindexed();
    let key = &whole.keys(".log")[3];
    let corrupt = whole.flipped(key, whole.0[key].len() - 1);

    assert_eq!(count(&corrupt, 0..usize::MAX), Ok(3));
}

#[test]
fn an_upload_that_grows_between_its_reads_is_restored_as_it_was_listed() {
    assert_eq!(count(&unindexed().without(&[], &[4]), 0..1), Ok(4));
}

#[test]
fn an_upload_that_is_deleted_between_its_reads_is_not_reported_as_a_loss() {
    assert_eq!(count(&unindexed().without(&[], &[2, 3, 4]), 1..usize::MAX), Err(false));
}
