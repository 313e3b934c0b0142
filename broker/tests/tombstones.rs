//! A key that was deleted while a replica was away stays deleted on that replica.

use std::collections::BTreeMap;
use std::process::Command;

use client::{Client, Connection, NewTopic};
use tempfile::TempDir;

use crate::node::place::{Place, places, start_all, unregister, voters, wait_fenced, wait_in_sync};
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
        for node in self.nodes.drain(..).rev() {
            assert!(node.stop().success());
        }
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
    }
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
