//! A key that was deleted while a replica was away stays deleted on that replica.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use client::{Client, Connection, GroupAdmin, NewTopic};
use tempfile::TempDir;

use crate::last_copies::strays;
use crate::node::place::{
    Place, create, places, start_all, unregister, voters, wait_fenced, wait_in_sync,
};
use crate::node::segments::*;
use crate::node::{Node, eventually};

const DELETED: u32 = 0;
const KEPT: u32 = 1;
/// Writing these keys once closes a segment.
const FILLERS: std::ops::Range<u32> = 10..21;

/// Three replicas of a compacted topic. Only node 1 is a metadata voter, and node 3 goes away.
struct Replicas {
    nodes: Vec<Node>,
    all: Vec<Place>,
    settings: String,
    _dir: TempDir,
}

impl Replicas {
    /// Node 3 is stopped, and has values for both keys.
    fn start() -> Replicas {
        let dir = TempDir::new().expect("a directory");
        let all = places(dir.path(), &[1, 2, 3]);
        let settings = format!("{}\nlog.cleaner.backoff.ms=20", voters(&all[..1]));
        let nodes = start_all(&all, &settings);
        let configs = [
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("delete.retention.ms", "0"),
            SMALL_SEGMENTS,
        ];
        let topic = NewTopic {
            name: "t".into(),
            partitions: Some(1),
            replication: Some(3),
            configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        };
        eventually("the topic is created", || {
            Client::connect(&all[0].address()).ok()?.create_topic(&topic).ok()
        });
        let mut replicas = Replicas { nodes, all, settings, _dir: dir };
        [DELETED, KEPT].into_iter().for_each(|key| replicas.write(key, Some(b"value")));
        replicas.compact();
        eventually("node 3 has the values", || {
            replicas.keys(2).filter(|it| it.contains_key(&KEPT))
        });
        replicas.stop_third();
        replicas
    }

    fn write(&self, key: u32, value: Option<&[u8]>) {
        write_record(&self.all[0].address(), 0, key, value.map(<[u8]>::to_vec));
    }

    fn stop_third(&mut self) {
        assert!(self.nodes.remove(2).stop().success());
    }

    fn stop_all(&mut self) {
        for node in self.nodes.drain(..).rev() {
            assert!(node.stop().success());
        }
    }

    fn start_third(&mut self) {
        self.nodes.push(self.all[2].start(&self.settings));
    }

    /// Returns once nodes 1 and 2 have made a pass that began after the call.
    fn compact(&self) {
        let superseded = |node| Some(self.keys(node)?.get(&FILLERS.start)?.0);
        write_large(&self.all[0].address(), FILLERS);
        let offset = eventually("the fillers are read", || superseded(0).max(superseded(1)));
        (0..2).for_each(|_| write_large(&self.all[0].address(), FILLERS));
        for node in 0..2 {
            eventually("the first fillers are compacted", || {
                self.records(node).filter(|all| all.iter().all(|(at, ..)| *at != offset))
            });
        }
    }

    fn compact_until_purged(&self) {
        eventually("the tombstone is removed", || {
            self.compact();
            let is_gone = |node| self.keys(node).is_some_and(|it| !it.contains_key(&DELETED));
            (0..self.nodes.len()).all(is_gone).then_some(())
        });
    }

    /// The offset, the key, and whether there is a value, of each record that a node serves.
    fn records(&self, node: usize) -> Option<Vec<(i64, u32, bool)>> {
        let mut connection = Connection::open(&self.all[node].address()).ok()?;
        let (mut found, mut offset) = (Vec::new(), 0);
        loop {
            let batches = fetch_batches(&mut connection, offset).ok()?;
            if batches.is_empty() {
                return Some(found);
            }
            for batch in record::batches(&batches).map_while(Result::ok) {
                offset = batch.header.next_offset();
                // Each batch has one record at most.
                if let Some(Ok(record)) = batch.records().expect("it is not compressed").next() {
                    let key = String::from_utf8_lossy(record.key?).parse().expect("a number");
                    found.push((batch.header.base_offset, key, record.value.is_some()));
                }
            }
        }
    }

    /// The offset of each key's last record, and whether it has a value.
    fn keys(&self, node: usize) -> Option<BTreeMap<u32, (i64, bool)>> {
        Some(self.records(node)?.into_iter().map(|(at, key, value)| (key, (at, value))).collect())
    }

    /// Starts node 3 after the others have dropped the Raft entries that it lacks, and checks the
    /// first complete log that it serves.
    fn bring_third_back(&mut self) {
        const LAST: u32 = 2;
        self.stop_all();
        self.nodes = start_all(&self.all[..2], &self.settings);
        self.write(LAST, Some(b"value"));
        self.start_third();
        let values = || {
            let keys =
                eventually("node 3 serves", || self.keys(2).filter(|it| it.contains_key(&LAST)));
            [DELETED, KEPT].map(|key| keys.get(&key).is_some_and(|(_, has_value)| *has_value))
        };
        // The tombstone may expire during a read that has passed the value, but only once.
        let read = Some(values()).filter(|[deleted, _]| !deleted).unwrap_or_else(values);
        assert_eq!(read, [false, true]);
        wait_in_sync(&self.all[0], "t", 3);
        eventually("no stray is left", || strays(&self.all[2]).is_empty().then_some(()));
    }
}

/// The offset, the key, and whether there is a value, of each valid record in a directory.
fn stored_records(dir: &Path) -> Vec<(i64, Vec<u8>, bool)> {
    let (bytes, mut found) = (stored_bytes(dir), Vec::new());
    for batch in record::batches(&bytes).map_while(Result::ok) {
        let records = batch.verify_crc().and_then(|()| batch.records());
        for record in records.into_iter().flatten().map_while(Result::ok) {
            let offset = batch.header.base_offset + i64::from(record.offset_delta);
            found.push((offset, record.key.unwrap_or_default().to_vec(), record.value.is_some()));
        }
    }
    found
}

#[test]
fn a_tombstone_stays_until_an_absent_replica_has_compacted_it() {
    let mut replicas = Replicas::start();
    replicas.write(DELETED, None);
    (0..3).for_each(|_| replicas.compact());
    let keys = eventually("node 1 serves", || replicas.keys(0));
    assert!(matches!(keys.get(&DELETED), Some((_, false))), "{keys:?}");
    replicas.bring_third_back();
    replicas.compact_until_purged();
}

#[test]
fn an_unregistered_replica_pins_no_tombstone_and_is_rebuilt_if_it_returns() {
    let mut replicas = Replicas::start();
    replicas.write(DELETED, None);
    wait_fenced(&replicas.all[0], 3);
    assert_eq!(unregister(&replicas.all[0], 3).0, 0);
    replicas.compact_until_purged();
    replicas.bring_third_back();
}

#[test]
fn a_replica_that_starts_on_a_backup_from_before_a_deletion_is_rebuilt() {
    let mut replicas = Replicas::start();
    let data = replicas.all[2].home.join("data");
    let backup = data.with_extension("backup");
    assert!(Command::new("cp").arg("-a").args([&data, &backup]).status().unwrap().success());
    replicas.start_third();
    replicas.write(DELETED, None);
    replicas.compact_until_purged();
    replicas.stop_third();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&backup, &data).unwrap();
    replicas.bring_third_back();
}

#[test]
fn a_stale_replica_keeps_a_record_that_its_sources_have_lost() {
    let mut replicas = Replicas::start();
    replicas.write(DELETED, None);
    wait_fenced(&replicas.all[0], 3);
    assert_eq!(unregister(&replicas.all[0], 3).0, 0);
    replicas.compact_until_purged();
    let (offset, _) = eventually("node 1 serves", || replicas.keys(0)?.get(&KEPT).copied());
    replicas.stop_all();
    for place in &replicas.all[..2] {
        for file in segment_files(&place.home.join("data/t-0")) {
            let batches = headers(&std::fs::read(&file).unwrap());
            if let Some(nth) = batches.iter().position(|it| it.base_offset == offset) {
                flip_bit(&file, nth);
            }
        }
    }
    replicas.nodes = start_all(&replicas.all[..2], &replicas.settings);
    replicas.start_third();

    let has = |dir: &Path, key: u32| {
        stored_records(dir).iter().any(|(_, it, _)| *it == key.to_string().into_bytes())
    };
    let own = replicas.all[2].home.join("data/t-0");
    eventually("the stale segments have left the log", || (!has(&own, DELETED)).then_some(()));
    eventually("the record is still on node 3", || {
        (has(&own, KEPT) || strays(&replicas.all[2]).iter().any(|it| has(it, KEPT))).then_some(())
    });
}

/// The offsets of the group `g`, which are keyed by topic, on three nodes.
struct GroupOffsets<'a> {
    all: &'a [Place],
}

impl GroupOffsets<'_> {
    fn commit(&self, topic: &str) {
        let offsets = BTreeMap::from([((topic.to_owned(), 0), 0)]);
        eventually("the offset is committed", || {
            let mut client = Client::connect(&self.all[0].address()).ok()?;
            GroupAdmin::of(&mut client).reset_offsets("g", &offsets).ok()
        });
    }

    /// The offset of each record for `topic` in a node's segments, and whether it has a value.
    fn stored(&self, node: usize, topic: &str) -> Vec<(i64, bool)> {
        let dir = format!("data/__consumer_offsets-{}", group_coordinator::partition_of("g", 3));
        let mut records = stored_records(&self.all[node].home.join(dir));
        records.retain(|(_, key, _)| key.windows(topic.len()).any(|it| it == topic.as_bytes()));
        records.into_iter().map(|(offset, _, has_value)| (offset, has_value)).collect()
    }

    /// Returns once nodes 1 and 2 have compacted the newest record in their segments.
    fn compact(&self) {
        for node in 0..2 {
            let fillers = || {
                self.commit("filler");
                self.stored(node, "filler")
            };
            let (newest, _) = eventually("a filler is flushed", || fillers().pop());
            eventually("it is compacted", || fillers().first().copied().filter(|it| it.0 > newest));
        }
    }
}

#[test]
fn a_deleted_group_offset_does_not_return_with_an_absent_replica_of_the_offsets_topic() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let settings = format!(
        "{}\nlog.cleaner.backoff.ms=20\nlog.cleaner.delete.retention.ms=0\n\
         log.cleaner.min.cleanable.ratio=0.01\nlog.roll.ms=1\noffsets.topic.replication.factor=3",
        voters(&all[..1])
    );
    let mut nodes = start_all(&all, &settings);
    let offsets = GroupOffsets { all: &all };
    for topic in ["deleted", "kept", "filler"] {
        create(&all[0], topic, 1, 1);
        offsets.commit(topic);
    }
    eventually("node 3 has the offset", || offsets.stored(2, "deleted").pop());
    assert!(nodes.remove(2).stop().success());

    eventually("the offset is deleted", || {
        let mut client = Client::connect(&all[0].address()).ok()?;
        GroupAdmin::of(&mut client).delete_offsets("g", "deleted").ok()
    });
    (0..4).for_each(|_| offsets.compact());
    eventually("only the tombstone is left", || {
        matches!(offsets.stored(0, "deleted")[..], [(_, false)]).then_some(())
    });

    // The others drop the Raft entries that node 3 lacks.
    for node in nodes.into_iter().rev() {
        assert!(node.stop().success());
    }
    let _others = start_all(&all[..2], &settings);
    let _third = all[2].start(&settings);
    eventually("no replica has the offset or its tombstone", || {
        offsets.commit("filler");
        let is_purged = |node| {
            offsets.stored(node, "deleted").is_empty() && !offsets.stored(node, "kept").is_empty()
        };
        (0..3).all(is_purged).then_some(())
    });
}
