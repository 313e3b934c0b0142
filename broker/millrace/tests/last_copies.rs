//! A node whose files went back in time destroys no record, and no drive is given up while it holds
//! a last copy.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use client::{Client, ContentKind, LogDirs};
use rustix::process::{Signal, kill_process};

use crate::drives::{command, describe, drive, partitions_on, wait_offline};
use crate::node::place::{Place, create, places, read, sentence, write};
use crate::node::process::{binary, rejected};
use crate::node::requests::{alter_topic, batch, produce};
use crate::node::{Node, eventually};

pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// The files below `dir`, by their relative paths.
pub fn files(dir: &Path) -> Files {
    try_files(dir).unwrap()
}

fn try_files(dir: &Path) -> std::io::Result<Files> {
    let mut found = Files::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        if entry.file_type()?.is_dir() {
            let nested = try_files(&entry.path())?;
            found.extend(nested.into_iter().map(|(path, bytes)| (name.join(path), bytes)));
        } else {
            found.extend(fs::read(entry.path()).ok().map(|bytes| (name, bytes)));
        }
    }
    Ok(found)
}

pub fn put_back(dir: &Path, snapshot: &Files) {
    fs::remove_dir_all(dir).unwrap();
    for (path, bytes) in snapshot {
        fs::create_dir_all(dir.join(path).parent().unwrap()).unwrap();
        fs::write(dir.join(path), bytes).unwrap();
    }
}

/// A snapshot of a running node's directory.
fn snapshot(node: &Node, dir: &Path) -> Files {
    kill_process(node.pid(), Signal::STOP).unwrap();
    let snapshot = eventually("files that no longer change", || {
        Some(files(dir)).filter(|first| *first == files(dir))
    });
    kill_process(node.pid(), Signal::CONT).unwrap();
    snapshot
}

fn run(place: &Place, args: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command.arg("drive").args(args).args(["--bootstrap", &place.address()]).output().unwrap()
}

fn succeed(place: &Place, args: &[&str]) -> String {
    let output = run(place, args);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn path(place: &Place, name: char) -> String {
    drive(place, name).display().to_string()
}

pub fn create_on(place: &Place, topic: &str, name: char) {
    create(place, topic, 1, 1);
    succeed(place, &["move", "1", &path(place, name), "--topic", topic]);
}

pub fn strays(place: &Place) -> Vec<PathBuf> {
    let mut client = Client::connect(&place.address()).unwrap();
    let contents = LogDirs::of(&mut client).contents(place.id).unwrap().unwrap().into_iter();
    contents.filter(|it| it.kind == ContentKind::Stray).map(|it| it.path.into()).collect()
}

/// Whether a stray has its final name, under which only an operator deletes it.
pub fn is_confirmed(stray: &Path) -> bool {
    !stray.to_string_lossy().ends_with("-unconfirmed-stray")
}

/// The records in each stray. The node may rename one at any time, when it has confirmed it.
pub fn records_in_strays(place: &Place) -> Vec<i64> {
    let count = |dir: &PathBuf| {
        let found = try_files(dir).ok()?;
        dir.exists().then(|| count_records(found))
    };
    eventually("strays that keep their names", || strays(place).iter().map(count).collect())
}

pub fn records_in(dir: &Path) -> i64 {
    count_records(files(dir))
}

fn count_records(files: Files) -> i64 {
    let segments = files.into_iter().filter(|it| it.0.extension() == Some("log".as_ref()));
    let count = |(_, bytes): (PathBuf, Vec<u8>)| -> i64 {
        let headers = record::batches(&bytes).map(|batch| batch.unwrap().header);
        headers.map(|it| it.next_offset() - it.base_offset).sum()
    };
    segments.map(count).sum()
}

/// Runs a node on two drives with `t` and a newer topic on the second, and stops it. Returns a
/// snapshot of the first drive from the middle of that run.
fn run_past_a_snapshot(place: &Place) -> Files {
    let node = Node::run(command(place, "", "ab"));
    create_on(place, "t", 'b');
    write(place, "t", 0..5);
    let snapshot = snapshot(&node, &drive(place, 'a'));
    write(place, "t", 5..15);
    create_on(place, "newer", 'b');
    write(place, "newer", 0..5);
    assert!(node.stop().success());
    snapshot
}

fn assert_complete(place: &Place, drives: &str) {
    let node = Node::run(command(place, "", drives));
    assert_eq!([read(place, "t"), read(place, "newer")], [(0..15).collect(), (0..5).collect()]);
    assert_eq!(strays(place), [] as [PathBuf; 0]);
    assert!(node.stop().success());
}

fn wal_files(place: &Place, name: char) -> Vec<PathBuf> {
    let all = files(&drive(place, name)).into_keys();
    let wal = all.filter(|it| it.extension() == Some("wal".as_ref()));
    wal.map(|it| drive(place, name).join(it)).collect()
}

#[test]
fn the_wal_copy_that_reaches_further_wins_over_a_snapshot_and_over_a_truncated_one() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let snapshot = run_past_a_snapshot(place);
    let second = files(&drive(place, 'b'));
    for drives in ["ab", "ba"] {
        put_back(&drive(place, 'a'), &snapshot);
        put_back(&drive(place, 'b'), &second);
        assert_complete(place, drives);
    }

    let node = Node::run(command(place, "", "ab"));
    create_on(place, "u", 'b');
    assert!(node.stop().success());
    for (round, name) in (1..).zip(['a', 'b']) {
        let node = without_checkpoints(place, "ab");
        let before: Vec<_> =
            wal_files(place, name).into_iter().map(|it| (fs::read(&it), it)).collect();
        write(place, "u", (round - 1) * 5..round * 5);
        node.kill();
        for (before, path) in before {
            let (before, now) = (before.unwrap(), fs::read(&path).unwrap());
            let same = before.iter().zip(&now).take_while(|(old, new)| old == new).count();
            fs::write(&path, &now[..same]).unwrap();
        }
        let node = Node::run(command(place, "", "ab"));
        assert_eq!(read(place, "u"), (0..round * 5).collect());
        assert!(node.stop().success());
    }
}

#[test]
fn an_older_wal_copy_does_not_replace_a_newer_one_that_is_corrupt() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    put_back(&drive(place, 'a'), &run_past_a_snapshot(place));
    let second = files(&drive(place, 'b'));
    fs::write(drive(place, 'b').join(".millrace/wal-0/checkpoint"), [7; 30]).unwrap();
    let message = sentence(rejected(command(place, "", "ab")));
    assert!(message.contains("lacks writes that were durable in"), "{message}");
    let checkpoint = Path::new(".millrace/wal-0/checkpoint");
    fs::write(drive(place, 'b').join(checkpoint), &second[checkpoint]).unwrap();
    assert_complete(place, "ab");
}

#[test]
fn a_drive_of_another_history_stops_the_start_and_is_not_taken_back_by_a_running_node() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let (second, away) = (drive(place, 'b'), drive(place, 'x'));
    put_back(&drive(place, 'a'), &run_past_a_snapshot(place));
    let before = files(&second);
    fs::rename(&second, &away).unwrap();
    let (node, log) = Node::run_listening(command(place, "", "ab"));
    create(place, "fork", 1, 1);
    write(place, "fork", 0..40);
    fs::rename(&away, &second).unwrap();
    log.wait_for("log directory stays offline");
    assert!(!describe(place, 'b').is_online);
    assert!(node.stop().success());
    let assert_rejected = || {
        for drives in ["ab", "ba"] {
            let message = sentence(rejected(command(place, "", drives)));
            assert!(message.contains("each hold writes that the other lacks"), "{message}");
        }
    };
    assert_rejected();
    let mut after = files(&second);
    after.retain(|path, _| before.contains_key(path));
    assert!(after == before, "the second drive has changed");

    assert_complete(place, "b");
    // Now each drive has continued without the other.
    assert_rejected();
}

#[test]
fn records_that_a_restored_wal_does_not_know_are_kept_until_an_operator_deletes_them() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let private = drive(place, 'a').join(".millrace");
    let node = Node::run(command(place, "", "a"));
    create(place, "t", 1, 1);
    write(place, "t", 0..5);
    assert!(node.stop().success());
    let backup = files(&private);
    let node = Node::run(command(place, "", "a"));
    write(place, "t", 5..15);
    create(place, "newer", 1, 1);
    write(place, "newer", 0..7);
    assert!(node.stop().success());
    let stored = ["newer-0", "t-0"].map(|it| records_in(&drive(place, 'a').join(it)));

    put_back(&private, &backup);
    let node = Node::run(command(place, "", "a"));
    write(place, "t", 100..101);
    assert!(node.stop().success());
    let _node = Node::run(command(place, "", "a"));
    assert_eq!(read(place, "t"), (0..5).chain([100]).collect());
    let kept = eventually("the strays are confirmed", || {
        Some(strays(place)).filter(|kept| kept.iter().all(|it| is_confirmed(it)))
    });
    let continued = records_in(&drive(place, 'a').join("t-0")) - 1;
    let counts: Vec<i64> = kept.iter().map(|dir| records_in(dir)).collect();
    assert_eq!(counts, [stored[0], stored[1] - continued]);

    let (stray, live) = (kept[0].display().to_string(), path(place, 'a') + "/t-0");
    assert!(succeed(place, &["strays"]).contains(&stray));
    assert!(sentence(run(place, &["delete-stray", "1", &live])).contains("is no stray directory"));
    succeed(place, &["delete-stray", "1", &stray]);
    assert_eq!(strays(place), kept[1..]);
}

fn without_checkpoints(place: &Place, drives: &str) -> Node {
    let mut command = command(place, "", drives);
    command.args(["--set", "millrace.checkpoint.interval.ms=3600000"]);
    Node::run(command)
}

#[test]
fn records_that_a_restored_wal_does_not_know_survive_a_crash_after_new_writes_at_their_offsets() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let private = drive(place, 'a').join(".millrace");
    let node = Node::run(command(place, "", "a"));
    create(place, "t", 1, 1);
    write(place, "t", 0..1);
    assert!(node.stop().success());
    let backup = files(&private);
    let node = Node::run(command(place, "", "a"));
    write(place, "t", 1..4);
    assert!(node.stop().success());

    put_back(&private, &backup);
    let node = without_checkpoints(place, "a");
    write(place, "t", 100..105);
    node.kill();
    // The shutdown flushes the replayed batches.
    assert!(Node::run(command(place, "", "a")).stop().success());
    let _node = Node::run(command(place, "", "a"));
    assert_eq!(read(place, "t"), (0..1).chain(100..105).collect());
    assert_eq!(records_in_strays(place), [3]);
}

#[test]
fn records_that_only_the_wal_has_are_kept_when_the_metadata_alone_is_put_back() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let metadata = drive(place, 'a').join(".millrace/wal-0");
    assert!(Node::run(command(place, "", "a")).stop().success());
    let backup = files(&metadata);
    let node = without_checkpoints(place, "a");
    create(place, "newer", 4, 1);
    assert_eq!(produce(&mut node.connect(), "newer", 0..4, &batch(10, None)), [0; 4]);
    node.kill();

    put_back(&metadata, &backup);
    assert!(Node::run(command(place, "", "a")).stop().success());
    let _node = Node::run(command(place, "", "a"));
    // The first shard's two partitions went with its stream.
    assert_eq!(records_in_strays(place), [1, 1]);
}

#[test]
fn a_shorter_directory_of_another_history_on_another_drive_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let node = Node::run(command(place, "", "ab"));
    create_on(place, "t", 'a');
    write(place, "t", 0..1);
    assert!(node.stop().success());
    let run_writing = |numbers: std::ops::Range<u32>| {
        let node = Node::run(command(place, "", "ab"));
        write(place, "t", numbers);
        assert!(node.stop().success());
    };
    let snapshots = ['a', 'b'].map(|name| (drive(place, name), files(&drive(place, name))));
    run_writing(1..2);
    let fork = files(&drive(place, 'a').join("t-0"));
    snapshots.iter().for_each(|(dir, snapshot)| put_back(dir, snapshot));
    run_writing(100..102);

    let leftover = drive(place, 'b').join("t-0");
    fs::create_dir_all(&leftover).unwrap();
    put_back(&leftover, &fork);
    let _node = Node::run(command(place, "", "ab"));
    eventually("the directory is renamed", || (!leftover.exists()).then_some(()));
    assert_eq!(records_in_strays(place).iter().sum::<i64>(), 2);
}

#[test]
fn the_old_directory_of_a_move_is_kept_if_the_only_replica_has_become_corrupt() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let node = Node::run(command(place, "", "ab"));
    create_on(place, "t", 'a');
    alter_topic(&node, "t", "segment.bytes", Some("1048576"));
    let large = batch(600_000, None);
    (0..2).for_each(|_| assert_eq!(produce(&mut node.connect(), "t", 0..1, &large), [0]));
    assert!(node.stop().success());
    let [own, leftover] = ['a', 'b'].map(|name| drive(place, name).join("t-0"));
    fs::create_dir_all(&leftover).unwrap();
    put_back(&leftover, &files(&own));
    assert!(own.join(format!("{:020}.log", 1)).exists(), "the first segment is closed");
    let first = own.join(format!("{:020}.log", 0));
    let mut bytes = fs::read(&first).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&first, bytes).unwrap();

    let _node = Node::run(command(place, "", "ab"));
    eventually("the directory is renamed", || (!leftover.exists()).then_some(()));
    assert_eq!(records_in_strays(place).iter().sum::<i64>(), 2);
}

#[test]
fn a_directory_with_records_is_needed_even_if_it_does_not_name_its_topic() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let _node = Node::run(command(place, "", "ab"));
    let [unowned, foreign] = ["old-0", "notes-1"].map(|name| drive(place, 'b').join(name));
    for (dir, name) in [(&unowned, "00000000000000000000.log"), (&foreign, "text")] {
        fs::create_dir(dir).unwrap();
        fs::write(dir.join(name), batch(10, None)).unwrap();
    }
    let mut client = Client::connect(&place.address()).unwrap();
    let contents = LogDirs::of(&mut client).contents(1).unwrap().unwrap().into_iter();
    let unreleased = contents.filter(|it| it.kind == ContentKind::Unreleased);
    assert_eq!(unreleased.map(|it| PathBuf::from(it.path)).collect::<Vec<_>>(), [unowned]);
}

#[test]
fn a_drive_is_not_emptied_while_it_holds_a_spill_log_or_a_stray() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let (own, away) = (drive(place, 'c'), drive(place, 'x'));
    let node = Node::run(command(place, "", "abc"));
    create_on(place, "t", 'c');
    write(place, "t", 0..10);
    fs::rename(&own, &away).unwrap();
    wait_offline(place, &BTreeSet::from([0]));
    let mut client = Client::connect(&place.address()).unwrap();
    let contents = LogDirs::of(&mut client).contents(1).unwrap().unwrap();
    let spill = contents.iter().find(|it| it.kind == ContentKind::SpillLog).unwrap();
    let empty = ["empty", "1", &spill.dir];
    assert!(sentence(run(place, &empty)).contains("spill log of an offline replica"));

    fs::rename(&away, &own).unwrap();
    wait_offline(place, &BTreeSet::new());
    let stray = Path::new(&spill.dir).join("old-0.0123-stray");
    fs::create_dir(&stray).unwrap();
    assert!(sentence(run(place, &empty)).contains("may exist nowhere else"));
    succeed(place, &["delete-stray", "1", stray.to_str().unwrap()]);
    succeed(place, &empty);
    node.kill();
    fs::remove_dir_all(&spill.dir).unwrap();
    let rest = if spill.dir == path(place, 'a') { "bc" } else { "ac" };
    let _node = Node::run(command(place, "", rest));
    assert_eq!(read(place, "t"), (0..10).collect());
}

#[test]
fn a_drive_with_the_only_wal_can_be_destroyed_as_soon_as_it_is_reported_empty() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let start = |drives| {
        let mut command = command(place, "", drives);
        command.args(["--set", "millrace.wal.copies=1"]);
        command.args(["--set", "millrace.checkpoint.interval.ms=3600000"]);
        Node::run(command)
    };
    let node = start("ab");
    create(place, "t", 4, 1);
    write(place, "t", 0..12);
    succeed(place, &["move", "1", &path(place, 'a'), "--topic", "t"]);
    assert!(files(&drive(place, 'b')).keys().all(|it| !it.starts_with("t-1")));
    node.kill();
    let node = start("ab");
    assert_eq!(partitions_on(place, 'a').len(), 4);

    succeed(place, &["empty", "1", &path(place, 'a')]);
    node.kill();
    fs::remove_dir_all(drive(place, 'a')).unwrap();
    let _node = start("b");
    assert_eq!(read(place, "t"), (0..12).collect());
}
