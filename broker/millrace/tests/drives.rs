//! Nodes with several directories in `log.dirs`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use client::{Client, LogDir, LogDirs};
use protocol::messages::MetadataRequest;

use crate::node::place::{Place, connect, create, places, read, voters, wait_in_sync, write};
use crate::node::process::binary;
use crate::node::requests::{alter_broker, batch, fetch, produce};
use crate::node::{Node, eventually};

pub fn drive(place: &Place, name: char) -> PathBuf {
    place.home.join(name.to_string())
}

/// The start command with the directories that `names` lists, one letter each.
pub fn command(place: &Place, quorum: &str, names: &str) -> Command {
    let dirs: Vec<_> = names.chars().map(|name| drive(place, name).display().to_string()).collect();
    place.command(quorum, &["--set", &format!("log.dirs={}", dirs.join(","))])
}

pub fn describe(place: &Place, name: char) -> LogDir {
    let mut client = Client::connect(&place.address()).unwrap();
    let dirs = LogDirs::of(&mut client).describe(place.id).unwrap();
    dirs.into_iter().find(|dir| Path::new(&dir.path) == drive(place, name)).unwrap()
}

pub fn partitions_on(place: &Place, name: char) -> BTreeSet<i32> {
    let replicas = describe(place, name).replicas.into_iter();
    replicas.filter(|it| it.topic == "t" && !it.is_future).map(|it| it.partition).collect()
}

/// Waits until exactly these partitions have an offline replica on the node, and it leads none.
pub fn wait_offline(place: &Place, expected: &BTreeSet<i32>) {
    eventually("the expected offline replicas", || {
        let response = connect(place).call(&MetadataRequest::default().with_topics(None)).ok()?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let offline = partitions.filter(|it| it.offline_replicas.iter().any(|id| id.0 == place.id));
        let offline = offline.map(|it| (it.partition_index, it.leader_id.0 == place.id));
        let expected = expected.iter().map(|index| (*index, false));
        (offline.collect::<BTreeSet<_>>() == expected.collect()).then_some(())
    });
}

fn segment_bytes(dir: &Path, index: i32) -> u64 {
    let segment = dir.join(format!("t-{index}/00000000000000000000.log"));
    fs::metadata(segment).map_or(0, |it| it.len())
}

#[test]
fn relative_directories_are_described_by_absolute_paths_and_found_by_both_names() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(&dir.path().canonicalize().unwrap(), &[1])[0];
    fs::create_dir_all(&place.home).unwrap();
    let mut start = place.command("", &["--set", "log.dirs=./a,b"]);
    start.current_dir(&place.home);
    let _node = Node::run(start);
    create(place, "t", 2, 1);
    write(place, "t", 0..10);

    // The command sends the described path, as Kafka's tools do.
    for (name, given, other) in [('a', drive(place, 'a'), 'b'), ('b', PathBuf::from("b"), 'a')] {
        for verb in ["empty", "uncordon"] {
            let mut command = Command::new(binary());
            command.args(["drive", verb, "1"]).arg(&given);
            let output = command.args(["--bootstrap", &place.address()]).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            let is_cordoned = verb == "empty";
            eventually("the cordon", || {
                (describe(place, name).is_cordoned == is_cordoned).then_some(())
            });
        }
        assert_eq!(partitions_on(place, other).len(), 2);
    }
}

#[test]
fn a_single_directory_gains_drives_and_is_emptied_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let node = Node::run(command(place, "", "a"));
    create(place, "t", 4, 1);
    write(place, "t", 0..40);
    assert!(node.stop().success());

    let node = Node::run(command(place, "", "cba"));
    assert_eq!(partitions_on(place, 'a').len(), 4);
    let mut empty = Command::new(binary());
    empty.args(["drive", "empty", "1"]).arg(drive(place, 'a'));
    let output = empty.args(["--bootstrap", &place.address()]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(describe(place, 'a').is_cordoned);
    let moved = ['b', 'c'].map(|name| partitions_on(place, name));
    assert_eq!(moved[0].len() + moved[1].len(), 4);
    write(place, "t", 40..80);
    eventually("no WAL and no partition on the emptied drive", || {
        let left = [".millrace/wal-0", ".millrace/wal-1", "t-0", "t-1", "t-2", "t-3"];
        left.iter().all(|name| !drive(place, 'a').join(name).exists()).then_some(())
    });
    node.kill();

    let _node = Node::run(command(place, "", "bc"));
    assert_eq!(['b', 'c'].map(|name| partitions_on(place, name)), moved);
    assert_eq!(read(place, "t"), (0..80).collect());
}

#[test]
fn batches_that_bypassed_the_wal_survive_a_crash_and_a_start_with_more_drives() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let mut without_checkpoints = command(place, "", "a");
    without_checkpoints.args(["--set", "millrace.checkpoint.interval.ms=3600000"]);
    let node = Node::run(without_checkpoints);
    create(place, "t", 4, 1);
    let large = batch(500_000, None);
    assert_eq!(produce(&mut node.connect(), "t", 0..4, &large), [0; 4]);
    node.kill();
    let written = [0, 1, 2, 3].map(|index| segment_bytes(&drive(place, 'a'), index));
    assert_eq!(written, [large.len() as u64; 4], "the batches are in their segments");

    let node = Node::run(command(place, "", "cba"));
    let response = node.connect().call_up_to(&fetch("t", 0..4), 12).unwrap();
    let partitions = response.responses[0].partitions.iter();
    let served = partitions.map(|it| (it.error_code, it.records.as_ref().map(|it| it.len())));
    assert_eq!(served.collect::<Vec<_>>(), [(0, Some(large.len())); 4]);
    assert_eq!(partitions_on(place, 'a').len(), 4);
}

#[test]
fn a_single_node_keeps_the_partitions_of_a_lost_drive_offline_and_serves_the_rest() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let (first, away) = (drive(place, 'a'), drive(place, 'x'));
    let node = Node::run(command(place, "", "ab"));
    create(place, "t", 2, 1);
    write(place, "t", 0..20);
    let lost = partitions_on(place, 'a');
    assert_eq!(lost.len(), 1);

    fs::rename(&first, &away).unwrap();
    wait_offline(place, &lost);
    eventually("an offline directory", || (!describe(place, 'a').is_online).then_some(()));
    create(place, "u", 2, 1);
    write(place, "u", 0..10);
    // Until a checkpoint names their drive, a start may put the new partitions on either one.
    assert!(node.stop().success());
    let node = Node::run(command(place, "", "ab"));
    write(place, "u", 10..20);
    node.kill();
    // The drive comes back with a stale WAL, and stale metadata.
    fs::rename(&away, &first).unwrap();
    let node = Node::run(command(place, "", "ab"));
    wait_offline(place, &BTreeSet::new());
    assert_eq!([read(place, "t"), read(place, "u")], [(0..20).collect(), (0..20).collect()]);
    assert!(node.stop().success());

    fs::remove_dir_all(&first).unwrap();
    let (node, log) = Node::run_listening(command(place, "", "ab"));
    wait_offline(place, &lost);
    assert_eq!(read(place, "u"), (0..20).collect());
    fs::create_dir(&first).unwrap();
    log.wait_for("no other replica has them");
    wait_offline(place, &lost);
    alter_broker(&node, "1", "millrace.log.dirs.discard.lost", "true");
    wait_offline(place, &BTreeSet::new());
    assert!(read(place, "t").len() < 20);
}

#[test]
fn a_drive_that_the_node_creates_or_takes_as_a_replacement_is_locked_until_it_fails() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let is_locked =
        |name| fs::File::open(drive(place, name).join(".lock")).unwrap().try_lock().is_err();
    let (_node, log) = Node::run_listening(command(place, "", "ab"));
    assert!(is_locked('b'));
    fs::rename(drive(place, 'b'), drive(place, 'x')).unwrap();
    log.wait_for("log directory is offline");
    fs::create_dir(drive(place, 'b')).unwrap();
    log.wait_for("log directory is online again");
    assert_eq!(['a', 'b', 'x'].map(is_locked), [true, true, false]);
}

/// The files below `dir` that the node has open or mapped.
fn files_in_use(node: &Node, dir: &Path) -> Vec<String> {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", node.id())).unwrap().flatten();
    let open = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
    let mut files: Vec<_> = open.map(|path| path.display().to_string()).collect();
    let maps = fs::read_to_string(format!("/proc/{}/maps", node.id())).unwrap();
    files.extend(maps.lines().filter_map(|line| Some(line[line.find('/')?..].to_owned())));
    files.retain(|file| Path::new(file).starts_with(dir));
    files
}

#[test]
fn a_drive_that_fails_before_or_after_the_start_has_no_open_file() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let (first, away) = (drive(place, 'a'), drive(place, 'x'));
    let node = Node::run(command(place, "", "ab"));
    create(place, "t", 4, 1);
    write(place, "t", 0..20);
    assert!(node.stop().success());

    let node = Node::run(command(place, "", "ab"));
    assert_eq!(read(place, "t"), (0..20).collect());
    let in_use = files_in_use(&node, &first);
    for kind in [".lock", ".wal", ".log"] {
        assert!(in_use.iter().any(|file| file.ends_with(kind)), "no {kind} in {in_use:?}");
    }
    fs::rename(&first, &away).unwrap();
    eventually("no open file", || files_in_use(&node, &away).is_empty().then_some(()));
    assert!(node.stop().success());

    fs::rename(&away, &first).unwrap();
    fs::write(first.join("meta.properties"), "corrupt").unwrap();
    let node = Node::run(command(place, "", "ab"));
    assert!(!describe(place, 'a').is_online);
    eventually("no open file", || files_in_use(&node, &first).is_empty().then_some(()));
}

#[test]
fn a_cluster_refills_a_replaced_drive_and_rejects_a_start_from_a_stale_one() {
    let dir = tempfile::tempdir().unwrap();
    let places = places(dir.path(), &[1, 2, 3]);
    let (quorum, place) = (voters(&places), &places[0]);
    let starting: Vec<_> =
        places.iter().map(|it| Node::spawn(command(it, &quorum, "ab"))).collect();
    let mut nodes: Vec<Node> = starting.into_iter().map(|node| node.ready()).collect();
    create(place, "t", 6, 3);
    write(place, "t", 0..60);
    let (first, away, lost) = (drive(place, 'a'), drive(place, 'x'), partitions_on(place, 'a'));
    assert_eq!(lost.len(), 3);

    fs::rename(&first, &away).unwrap();
    wait_offline(place, &lost);
    write(place, "t", 60..120);
    fs::create_dir(&first).unwrap();
    wait_offline(place, &BTreeSet::new());
    wait_in_sync(place, "t", 3);
    assert_eq!(partitions_on(place, 'a'), lost);
    eventually("the same bytes as on another node", || {
        let elsewhere = |index| ['a', 'b'].map(|it| segment_bytes(&drive(&places[1], it), index));
        let is_same =
            |index: &i32| elsewhere(*index).iter().sum::<u64>() == segment_bytes(&first, *index);
        lost.iter().all(is_same).then_some(())
    });
    assert_eq!(read(place, "t"), (0..120).collect());

    nodes.remove(0).kill();
    let output = crate::node::process::rejected(command(place, &quorum, "x"));
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(message.contains("missed writes while it was offline"), "{message}");
}
