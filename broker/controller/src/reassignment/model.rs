//! Seeded model test of the reassignment states, with two groups, three nodes and events in any
//! order: produce, elections, delayed metadata, drivers that act on stale information, unsealing
//! and cancellation.
//!
//! A group's log is modelled as committed when written; only leadership matters here. Invariants:
//! every batch that the old group acknowledged precedes the first batch of the new group, the old
//! group accepts nothing after that, and leader epochs never decrease.

use std::sync::Arc;

use config::NodeConfig;
use metadata::{
    BrokerRecord, Image, LeaderAnnouncement, MetadataRecord, NodeId, PartitionId, PartitionRecord,
    Placer, RaftGroupId, ReassignmentState, TopicId,
};

use super::steps::{self, End, Seen, Step};

const TOPIC: TopicId = TopicId([7; 16]);
const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };
const OLD: RaftGroupId = RaftGroupId(1);
const NEW: RaftGroupId = RaftGroupId(3);
/// Voters of the two groups; node 2 is in both.
const VOTERS: [[i32; 2]; 2] = [[1, 2], [2, 3]];
const NODES: usize = 3;

/// An entry of a group's log.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Entry {
    /// A barrier: a replica waits here until its image has this index.
    Barrier(u64),
    /// A batch of the partition, with its leader epoch.
    Batch(i32),
}

#[derive(Clone, Debug)]
struct Group {
    log: Vec<Entry>,
    leader: usize,
    term: u64,
}

impl Group {
    /// Whether a node whose image has `index` passes all barriers.
    fn passes(&self, index: u64) -> bool {
        self.log.iter().all(|entry| !matches!(entry, Entry::Barrier(bar) if *bar > index))
    }
}

struct World {
    /// The metadata after each entry.
    metadata: Vec<Image>,
    /// How many metadata entries each node has applied.
    known: [usize; NODES],
    groups: [Group; 2],
    /// Batches of the partition on each node.
    has: [usize; NODES],
    /// The leader epoch of every acknowledged batch.
    acknowledged: Vec<i32>,
    /// Steps that drivers have decided and not committed yet.
    decided: Vec<(ReassignmentState, Step)>,
}

fn node(index: usize) -> NodeId {
    NodeId(index as i32 + 1)
}

impl World {
    fn new() -> World {
        let (config, _) =
            NodeConfig::from_properties("node.id=1\nlog.dirs=/x").expect("a valid config");
        let mut image = Image::empty("c", NodeId(1), 2, Arc::new(config.values));
        let mut records: Vec<MetadataRecord> = (0..NODES).map(register).collect();
        for (group, voters) in [OLD, NEW].into_iter().zip(VOTERS) {
            let voters = voters.into_iter().map(NodeId).collect();
            records.push(MetadataRecord::CreateRaftGroup { group, voters });
        }
        records.push(MetadataRecord::CreateTopic {
            topic: TOPIC,
            name: "t".to_owned(),
            partitions: vec![PartitionRecord { group: OLD, epoch_base: -1 }],
            configs: Vec::new(),
        });
        image.index = 1;
        records.iter().for_each(|record| image.apply(record).expect("it fits"));
        let group = |leader| Group { log: Vec::new(), leader, term: 1 };
        World {
            metadata: vec![image],
            known: [1; NODES],
            groups: [group(0), group(2)],
            has: [0; NODES],
            acknowledged: Vec::new(),
            decided: Vec::new(),
        }
    }

    fn newest(&self) -> &Image {
        self.metadata.last().expect("there is an initial image")
    }

    /// A node's image, with the current leaders.
    fn image(&self, at: usize) -> Image {
        self.with_leaders(&self.metadata[self.known[at] - 1])
    }

    fn with_leaders(&self, image: &Image) -> Image {
        let mut image = image.clone();
        for (id, group) in [OLD, NEW].into_iter().zip(&self.groups) {
            let leader = Some(node(group.leader));
            image.note_leader(LeaderAnnouncement {
                group: id.0,
                leader,
                term: group.term,
                isr: None,
            });
        }
        image
    }

    fn commit(&mut self, records: Vec<MetadataRecord>) {
        if records.is_empty() {
            return;
        }
        let mut image = self.newest().clone();
        image.index += 1;
        records.iter().for_each(|record| image.apply(record).expect("it was checked"));
        self.metadata.push(image);
    }

    /// Produces one batch to a node, which accepts it if it leads the partition's group in its
    /// image.
    fn produce(&mut self, at: usize) {
        let image = self.image(at);
        let which = usize::from(image.group_of(ID) == Some(NEW));
        let group = &self.groups[which];
        if group.leader != at || image.is_sealed(ID) || !group.passes(image.index) {
            return;
        }
        let epoch = image.placement_by_id(ID).expect("it is placed").leader_epoch;
        assert!(self.acknowledged.last().is_none_or(|last| *last <= epoch), "epochs went back");
        if which == 1 {
            self.groups[1].log.push(Entry::Barrier(image.index));
        } else {
            let moved = self.groups[1].log.iter().any(|entry| matches!(entry, Entry::Batch(_)));
            assert!(!moved, "both groups take batches");
        }
        // A leader has its group's whole log, and must also have every earlier batch.
        let from_old = self.batches(0);
        let has = if which == 1 { self.has[at] + self.batches(1) } else { from_old };
        assert_eq!(has, self.acknowledged.len(), "an acknowledged batch is missing");
        self.groups[which].log.push(Entry::Batch(epoch));
        self.acknowledged.push(epoch);
    }

    fn batches(&self, group: usize) -> usize {
        self.groups[group].log.iter().filter(|entry| matches!(entry, Entry::Batch(_))).count()
    }

    /// Elects a voter as the leader of a group.
    fn elect(&mut self, which: usize, voter: usize) {
        self.groups[which].leader = VOTERS[which][voter] as usize - 1;
        self.groups[which].term += 1;
    }

    /// A driver decides a step from the newest metadata; the step is committed later.
    fn drive(&mut self, seal_is_old: bool) {
        let image = self.with_leaders(self.newest());
        let Some(reassignment) = image.reassignment_of(ID).copied() else { return };
        let complete = reassignment.sealed.and_then(|_| self.complete(&reassignment));
        let seen = Seen { near: true, complete, is_overdue: seal_is_old };
        let step = steps::next(&image, ID, &reassignment, &seen);
        if step != Step::Wait {
            self.decided.push((reassignment, step));
        }
    }

    /// The end of the sealed partition, once every replica of the new group has reached it.
    fn complete(&mut self, reassignment: &ReassignmentState) -> Option<End> {
        let leader = self.groups[0].leader;
        let image = self.image(leader);
        let has_same_seal = |image: &Image| image.reassignment_of(ID) == Some(reassignment);
        if !has_same_seal(&image) || !self.groups[0].passes(image.index) {
            return None;
        }
        self.groups[0].log.push(Entry::Barrier(image.index));
        let leader_epoch = image.placement_by_id(ID)?.leader_epoch;
        let offset = self.batches(0);
        for voter in VOTERS[1] {
            let at = voter as usize - 1;
            if !has_same_seal(&self.image(at)) {
                return None;
            }
            self.has[at] = offset;
        }
        Some(End { offset: offset as i64, leader_epoch })
    }

    fn carry_out(&mut self, which: usize) {
        if self.decided.is_empty() {
            return;
        }
        let (reassignment, step) = self.decided.remove(which % self.decided.len());
        let image = self.with_leaders(self.newest());
        self.commit(steps::records(&image, &mut Placer::new(&image), ID, &reassignment, step));
    }

    fn ask(&mut self, cancel: bool) {
        let (topic, index) = (TOPIC, 0);
        let image = self.newest();
        let record = match (image.reassignment_of(ID), image.group_of(ID)) {
            (Some(_), _) if cancel => MetadataRecord::CancelReassignment { topic, index },
            (None, Some(OLD)) if !cancel => {
                MetadataRecord::BeginReassignment { topic, index, to: NEW, id: 0 }
            }
            _ => return,
        };
        self.commit(vec![record]);
    }

    fn event(&mut self, choice: u32) {
        let (kind, detail) = (choice % 16, (choice / 16) as usize);
        match kind {
            0..4 => self.produce(detail % NODES),
            4..8 => {
                let at = detail % NODES;
                self.known[at] = (self.known[at] + 1).min(self.metadata.len());
            }
            8..11 => self.drive(detail.is_multiple_of(5)),
            11..13 => self.carry_out(detail),
            13 if self.groups[0].term + self.groups[1].term < 12 => {
                self.elect(detail % 2, detail / 2 % 2);
            }
            14 => self.ask(false),
            15 => self.ask(detail.is_multiple_of(2)),
            _ => {}
        }
    }

    /// Runs the reassignment to completion, with all metadata delivered and no further faults.
    fn settle(&mut self) {
        self.ask(false);
        for _ in 0..8 {
            self.known = [self.metadata.len(); NODES];
            self.drive(false);
            while !self.decided.is_empty() {
                self.carry_out(0);
            }
        }
        self.known = [self.metadata.len(); NODES];
    }
}

fn register(at: usize) -> MetadataRecord {
    MetadataRecord::RegisterBroker(BrokerRecord {
        node: node(at),
        rack: None,
        endpoints: Vec::new(),
        directory: TopicId([at as u8 + 1; 16]),
        peer: ("h".to_owned(), 1),
        shards: 2,
        epoch: 1,
        fenced: false,
    })
}

/// xorshift64*, so that a seed determines a run.
struct Choices(u64);

impl Choices {
    fn next(&mut self) -> u32 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 32) as u32
    }
}

/// Returns whether the run included an unsealing, and whether it included a cancellation.
fn run(seed: u64) -> (bool, bool) {
    let mut choices = Choices(seed.wrapping_mul(2) + 1);
    let mut world = World::new();
    for _ in 0..choices.next() % 200 {
        world.event(choices.next());
    }
    world.settle();
    assert_eq!(world.newest().group_of(ID), Some(NEW), "seed {seed}: the reassignment is stuck");
    let before = world.acknowledged.len();
    (0..NODES).for_each(|at| world.produce(at));
    assert_eq!(world.acknowledged.len(), before + 1, "seed {seed}: exactly one node must serve");
    let reassignments = || {
        world
            .metadata
            .windows(2)
            .map(|two| (two[0].reassignment_of(ID), two[1].reassignment_of(ID)))
    };
    let unsealed = reassignments().any(|(one, two)| {
        one.is_some_and(|one| one.sealed.is_some()) && two.is_some_and(|two| two.sealed.is_none())
    });
    let first = world.metadata.iter().filter(|image| image.reassignment_of(ID).is_some());
    let begun: std::collections::BTreeSet<u64> =
        first.filter_map(|image| Some(image.reassignment_of(ID)?.id)).collect();
    (unsealed, begun.len() > 1)
}

#[test]
fn no_order_of_events_loses_an_acknowledged_batch() {
    let runs: Vec<(bool, bool)> = (0..4_000).map(run).collect();
    assert!(runs.iter().any(|(unsealed, _)| *unsealed), "no run unsealed the partition");
    assert!(runs.iter().any(|(_, cancelled)| *cancelled), "no run cancelled a reassignment");
}

/// Node 2, which is in both groups, restarts with a different number of shards.
#[test]
fn a_reassignment_is_redirected_when_a_node_restarts_with_another_shard_count() {
    let mut world = World::new();
    world.ask(false);
    let first = world.newest().reassignment_of(ID).copied().expect("it has begun");
    let MetadataRecord::RegisterBroker(broker) = register(1) else { unreachable!() };
    let broker = BrokerRecord { shards: 4, epoch: 2, ..broker };
    // Add a third group with other voters, so that the next group number does not fit.
    let voters = vec![NodeId(1)];
    world.commit(vec![
        MetadataRecord::RegisterBroker(broker),
        MetadataRecord::CreateRaftGroup { group: RaftGroupId(4), voters },
    ]);
    let image = world.with_leaders(world.newest());
    assert!(!image.share_shards(OLD, NEW), "one shard of four hosts group 1, another one group 3");
    let seen = Seen { near: true, complete: None, is_overdue: false };
    let step = steps::next(&image, ID, &first, &seen);
    world.commit(steps::records(&image, &mut Placer::new(&image), ID, &first, step));
    let image = world.newest();
    let second = image.reassignment_of(ID).expect("it is still being reassigned");
    assert_ne!(second.id, first.id, "results of the first reassignment are not reused");
    assert!(image.share_shards(OLD, second.to), "{second:?}");
    assert_eq!(image.voters(second.to), image.voters(NEW));
    let late = steps::records(image, &mut Placer::new(image), ID, &first, step);
    assert_eq!(late, [], "a stale duplicate of the step has no effect");
}
