//! Directories that may hold a last copy become strays, and those that provably do not are deleted.

use std::fs;
use std::path::{Path, PathBuf};

use client::{Client, Partitions};

use crate::drives::{command, drive};
use crate::last_copies::{
    create_on, files, is_confirmed, put_back, records_in, records_in_strays, strays,
};
use crate::node::place::{Place, create, places, read, start_all, voters, wait_in_sync, write};
use crate::node::requests::{alter_topic, batch};
use crate::node::segments::stored_bytes;
use crate::node::{Node, eventually};

const FIRST_SEGMENT: &str = "00000000000000000000.log";

/// Leaves a stopped node with three records of `t` on the second drive, and returns their directory.
fn three_records(place: &Place) -> PathBuf {
    let node = Node::run(command(place, "", "ab"));
    create_on(place, "t", 'b');
    write(place, "t", 0..3);
    assert!(node.stop().success());
    drive(place, 'b').join("t-0")
}

/// The path within a drive of a spill log of the partition in `own`.
fn spill_name(own: &Path, id: usize) -> String {
    let owner = fs::read_to_string(own.join("partition.metadata")).unwrap();
    let topic_id = owner.split_whitespace().last().unwrap();
    format!(".millrace/spill-{topic_id}-0-{id:016x}")
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    put_back(to, &files(from));
}

/// Adds a batch at `offset` to the only segment of a directory.
fn extend(dir: &Path, offset: i64) {
    let mut next = batch(10, None);
    record::stamp(&mut next, offset, 0);
    fs::write(dir.join(FIRST_SEGMENT), [stored_bytes(dir), next].concat()).unwrap();
}

/// Waits until these directories are renamed, and the node has deleted all but the `expected` strays.
/// Checks the number of records in each.
fn assert_kept(place: &Place, dirs: &[&PathBuf], expected: &[i64]) {
    eventually("the redundant directories are deleted", || {
        let are_renamed = dirs.iter().all(|it| !it.exists());
        (are_renamed && strays(place).len() == expected.len()).then_some(())
    });
    // Not counted earlier, because a redundant directory may hold invalid bytes.
    assert_eq!(records_in_strays(place), expected);
}

#[test]
fn a_spill_log_that_no_checkpoint_names_is_kept_unless_the_replica_has_its_batches() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let own = three_records(place);
    let [copied, longer] = [1, 2].map(|id| drive(place, 'a').join(spill_name(&own, id)));
    copy_dir(&own, &copied);
    copy_dir(&own, &longer);
    extend(&longer, 3);
    let _node = Node::run(command(place, "", "ab"));
    assert_kept(place, &[&copied, &longer], &[4]);
}

#[test]
fn invalid_bytes_keep_a_directory_only_while_the_replica_cannot_read_their_offsets() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let own = three_records(place);
    let valid = stored_bytes(&own);
    let mut corrupt = valid.clone();
    corrupt[8] = 0x7f;

    let mut left = Vec::new();
    for (id, segment) in [corrupt.clone(), vec![0; corrupt.len()]].into_iter().enumerate() {
        for name in [spill_name(&own, id), format!("t-0.{id}-unconfirmed-stray")] {
            left.push(drive(place, 'a').join(name));
            copy_dir(&own, &left[left.len() - 1]);
            fs::write(left[left.len() - 1].join(FIRST_SEGMENT), &segment).unwrap();
        }
    }
    fs::write(own.join(FIRST_SEGMENT), &corrupt).unwrap();

    // The directories of zeros go in the round in which the others are compared.
    let node = Node::run(command(place, "", "ab"));
    let kept = eventually("the zeros are deleted", || {
        let is_renamed = !left[0].exists() && !left[2].exists();
        is_renamed.then(|| strays(place)).filter(|kept| kept.len() == 2)
    });
    assert!(node.stop().success());
    assert_eq!(
        Vec::from_iter(kept.iter().map(|dir| stored_bytes(dir))),
        [corrupt.clone(), corrupt]
    );

    fs::write(own.join(FIRST_SEGMENT), valid).unwrap();
    let _node = Node::run(command(place, "", "ab"));
    assert_kept(place, &[], &[]);
}

#[test]
fn a_batch_behind_a_corrupt_header_keeps_a_directory_whose_earlier_batches_the_replica_has() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let own = three_records(place);
    let (mut corrupt, mut hidden) = (batch(100_000, None), batch(10, None));
    record::stamp(&mut corrupt, 3, 0);
    record::stamp(&mut hidden, 4, 0);
    corrupt[8] = 0x7f;
    let torn = [stored_bytes(&own), corrupt].concat();
    let longer = [torn.clone(), hidden].concat();
    let mut left = Vec::new();
    for (id, segment) in [&torn, &longer].into_iter().enumerate() {
        for name in [spill_name(&own, id), format!("t-0.{id}-unconfirmed-stray")] {
            left.push(drive(place, 'a').join(name));
            copy_dir(&own, &left[left.len() - 1]);
            fs::write(left[left.len() - 1].join(FIRST_SEGMENT), segment).unwrap();
        }
    }
    let _node = Node::run(command(place, "", "ab"));
    // An unconfirmed stray waits until the partition has reached its offsets.
    write(place, "t", 3..6);
    let kept = confirmed_of(place, &left);
    assert!(kept == [longer.clone(), longer], "{} strays", kept.len());
}

/// Creates a topic with three batches on every node, and returns the first node's bytes of it.
fn three_batches(all: &[Place], topic: &str) -> Vec<u8> {
    create(&all[0], topic, 1, 3);
    for number in 0..3 {
        write(&all[0], topic, number..number + 1);
    }
    let own = all[0].home.join(format!("data/{topic}-0"));
    eventually("a flush of all batches", || {
        let stored = own.exists().then(|| stored_bytes(&own))?;
        (record::batches(&stored).flatten().count() == 3).then_some(stored)
    })
}

/// Waits until each of these directories is deleted or a confirmed stray; returns the strays' bytes.
fn confirmed_of(place: &Place, dirs: &[PathBuf]) -> Vec<Vec<u8>> {
    let kept = eventually("all are examined", || {
        let kept = dirs.iter().all(|it| !it.exists()).then(|| strays(place))?;
        kept.iter().all(|it| is_confirmed(it)).then_some(kept)
    });
    let mut kept = Vec::from_iter(kept.iter().map(|dir| stored_bytes(dir)));
    kept.sort();
    kept
}

#[test]
fn a_torn_copy_is_deleted_once_the_partition_reads_whole() {
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let mut nodes = start_all(&all, &quorum);
    let whole = three_batches(&all, "t");
    let (data, own) = (all[0].home.join("data"), all[0].home.join("data/t-0"));
    assert!(nodes.remove(0).stop().success());
    let third = whole.len() / 3;
    let short = |at: usize| whole[at * third..][..record::layout::BATCH_OVERHEAD + 1].to_vec();
    let holed = [&[0; 30], &whole[30..], &[0; 500]].concat();
    let (mut other, mut other_before) = (holed.clone(), whole[..2 * third].to_vec());
    other[whole.len() - 2] ^= 0x55;
    other_before[2 * third - 2] ^= 0x55;
    // The segments at offsets 0 and 2.
    let cases = [
        (short(0), vec![]),
        (holed, vec![]),
        (whole[..2 * third].to_vec(), short(2)),
        (other, vec![]),
        (other_before, short(2)),
    ];
    let mut left = Vec::new();
    for (id, (first, second)) in cases.iter().enumerate() {
        for name in [spill_name(&own, id), format!("t-0.{id}-unconfirmed-stray")] {
            let copy = data.join(name);
            copy_dir(&own, &copy);
            fs::write(copy.join(FIRST_SEGMENT), first).unwrap();
            fs::write(copy.join("00000000000000000002.log"), second).unwrap();
            left.push(copy);
        }
    }
    let _first = all[0].start(&quorum);
    assert_eq!(confirmed_of(&all[0], &left), [[0u8; 0]; 0]);
}

#[test]
fn valid_batches_decide_about_a_torn_copy_of_a_compacted_or_trimmed_partition() {
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let mut nodes = start_all(&all, &quorum);
    let topics = ["compacted", "trimmed"].map(|topic| (topic, three_batches(&all, topic)));
    alter_topic(&nodes[0], "compacted", "cleanup.policy", Some("compact"));
    let mut client = Client::connect(&all[0].address()).unwrap();
    Partitions::of(&mut client).delete_records("trimmed", &[(0, 1)].into()).unwrap();
    assert!(nodes.remove(0).stop().success());
    let mut foreign = batch(10, None);
    record::stamp(&mut foreign, 2, 0);
    let (mut left, mut expected) = (Vec::new(), Vec::new());
    for (topic, whole) in topics {
        let (own, third) = (all[0].home.join(format!("data/{topic}-0")), whole.len() / 3);
        let torn = [&[0; 30], &whole[30..2 * third]].concat();
        let with_foreign = [&torn[..], &foreign].concat();
        let segments = [[torn, vec![0x55; 100]].concat(), vec![0x55; 100], with_foreign.clone()];
        for (id, segment) in segments.iter().enumerate() {
            let copy = own.with_extension(format!("{id}-unconfirmed-stray"));
            copy_dir(&own, &copy);
            fs::write(copy.join(FIRST_SEGMENT), segment).unwrap();
            left.push(copy);
        }
        expected.push(with_foreign);
    }
    let _first = all[0].start(&quorum);
    expected.sort();
    assert_eq!(confirmed_of(&all[0], &left), expected);
}

#[test]
fn the_old_directory_of_a_move_is_kept_only_if_it_has_more_than_the_replica() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let (own, old) = (three_records(place), drive(place, 'a').join("t-0"));
    copy_dir(&own, &old);
    let node = Node::run(command(place, "", "ab"));
    assert_kept(place, &[&old], &[]);
    assert!(node.stop().success());

    copy_dir(&own, &old);
    extend(&old, 3);
    let _node = Node::run(command(place, "", "ab"));
    assert_kept(place, &[&old], &[4]);
}

#[test]
fn the_directory_of_a_deleted_topic_is_removed_although_its_name_is_in_use_on_another_drive() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let old = three_records(place);
    let old_files = files(&old);
    let node = Node::run(command(place, "", "ab"));
    Client::connect(&place.address()).unwrap().delete_topic("t").unwrap();
    create_on(place, "t", 'a');
    write(place, "t", 5..7);
    assert!(node.stop().success());

    // As on a drive that was away during the deletion.
    fs::create_dir_all(&old).unwrap();
    put_back(&old, &old_files);
    let _node = Node::run(command(place, "", "ab"));
    assert_kept(place, &[&old], &[]);
    assert_eq!(read(place, "t"), (5..7).collect());
}

#[test]
fn the_unfinished_copy_of_a_move_is_kept_only_if_its_source_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let (own, future) = (three_records(place), drive(place, 'a').join("t-0.0123-future"));
    copy_dir(&own, &future);
    let node = Node::run(command(place, "", "ab"));
    assert_kept(place, &[&future], &[]);
    assert!(node.stop().success());

    copy_dir(&own, &future);
    fs::rename(drive(place, 'b'), drive(place, 'x')).unwrap();
    let _node = Node::run(command(place, "", "ab"));
    assert_kept(place, &[&future], &[3]);
}

/// Three nodes with a replica of `t` each.
struct Trio {
    all: Vec<Place>,
}

impl Trio {
    /// Starts the nodes, and stops them after `work`.
    fn run(&self, work: impl FnOnce(&Place)) {
        let nodes = start_all(&self.all, &voters(&self.all));
        work(&self.all[0]);
        for node in nodes {
            assert!(node.stop().success());
        }
    }

    /// Writes records, and waits until the segments of every node end with the last one.
    fn write(&self, numbers: std::ops::Range<u32>) {
        let last = (numbers.end - 1).to_string();
        write(&self.all[0], "t", numbers);
        for place in &self.all {
            eventually("the records are flushed", || {
                let stored = stored_bytes(&place.home.join("data/t-0"));
                let batch = record::batches(&stored).map_while(Result::ok).last()?;
                let record = batch.records().ok()?.last()?.ok()?;
                (record.value == Some(last.as_bytes())).then_some(())
            });
        }
    }

    /// Writes records before and after a backup of each node's WAL, and puts back the first `count`.
    fn with_wals_put_back(dir: &Path, count: usize) -> Trio {
        let trio = Trio { all: places(dir, &[1, 2, 3]) };
        trio.run(|first| {
            create(first, "t", 1, 3);
            trio.write(0..1);
        });
        let private = trio.all.iter().map(|place| place.home.join("data/.millrace"));
        let backups: Vec<_> = private.take(count).map(|dir| (files(&dir), dir)).collect();
        trio.run(|_| trio.write(1..3));
        for (backup, dir) in &backups {
            put_back(dir, backup);
        }
        trio
    }
}

#[test]
fn newer_records_are_kept_when_the_wals_of_all_replicas_are_put_back() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::with_wals_put_back(dir.path(), 3);
    let stored = records_in(&trio.all[0].home.join("data/t-0"));
    trio.run(|first| {
        trio.write(100..101);
        assert_eq!(read(first, "t"), [0, 100].into());
        for place in &trio.all {
            eventually("a confirmed stray", || {
                let [stray] = <[PathBuf; 1]>::try_from(strays(place)).ok()?;
                is_confirmed(&stray).then_some(())
            });
        }
    });
    trio.run(|first| {
        let kept = records_in(&strays(first)[0]);
        assert!((2..stored).contains(&kept), "{kept} of {stored} records");
    });
}

#[test]
fn a_replica_that_gets_its_newer_records_back_from_the_others_keeps_no_stray() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::with_wals_put_back(dir.path(), 1);
    trio.run(|first| {
        trio.write(100..101);
        wait_in_sync(first, "t", 3);
        assert_eq!(read(first, "t"), [0, 1, 2, 100].into());
        eventually("the stray is deleted", || strays(first).is_empty().then_some(()));
    });
}
