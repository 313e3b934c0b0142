//! Chooses the Raft group of a new partition.
//!
//! A replica list is a group's list of voters, with the preferred leader first. A standalone node
//! creates its groups at startup. A cluster creates them with the first partition that needs them:
//! for a replication factor, each live node leads one list ([`lists`]) and gets as many groups with
//! that list as it has shards. A node thus leads about as many groups as it has shards, whatever
//! the number of topics. Each further node of a list comes from the rack that the list uses least,
//! so one rack holds a majority only if there are too few other racks. Fenced nodes come last,
//! never first, and only if there are too few live ones; live nodes must be a majority, or the
//! group could not commit. Automatic placement uses no other groups. A manual replica assignment
//! gets a group of its own unless one has exactly those voters in that order.
//!
//! A topic's partitions are spread over all nodes as leaders, in proportion to their shards. Ties
//! go to the node that leads the fewest partitions overall, and on that node to the group with the
//! fewest partitions. Nodes, shards and cores thus fill evenly whatever the order in which topics
//! are created and deleted, and one busy topic uses all of them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_group::{EpochBase, Term};

use crate::ids::{METADATA_GROUP, NodeId, RaftGroupId};
use crate::image::{Image, Topic};
use crate::record::{MetadataRecord, PartitionRecord};

/// Places the partitions of one change and tracks the load they add. Leader epochs start at 0.
pub struct Placer<'a> {
    image: &'a Image,
    /// The groups of each list of voters with the number of their partitions, the fewest first.
    groups: BTreeMap<Arc<[NodeId]>, BTreeSet<(usize, RaftGroupId)>>,
    newest: RaftGroupId,
    led: BTreeMap<NodeId, LeaderLoad>,
    created: Vec<MetadataRecord>,
    /// The replica lists for each replication factor whose groups have been created.
    prepared: BTreeMap<usize, Arc<[Arc<[NodeId]>]>>,
}

/// How many partitions have a node as their preferred leader.
#[derive(Clone, Copy, Default)]
struct LeaderLoad {
    of_topic: usize,
    in_all: usize,
}

impl<'a> Placer<'a> {
    /// Ranks the data groups by their load. This visits every group, so call it once per change.
    pub fn new(image: &'a Image) -> Placer<'a> {
        let (groups, led) = (BTreeMap::new(), BTreeMap::new());
        let (created, prepared) = (Vec::new(), BTreeMap::new());
        let mut placer = Placer { image, groups, newest: METADATA_GROUP, led, created, prepared };
        for (id, group) in image.groups.iter().filter(|(id, _)| **id != METADATA_GROUP) {
            let load = image.load_of(*id);
            placer.groups.entry(group.voters.clone()).or_default().insert((load, *id));
            placer.newest = placer.newest.max(*id);
            if let Some(first) = group.voters.first() {
                placer.led.entry(*first).or_default().in_all += load;
            }
        }
        placer
    }

    /// Starts placing partitions of `topic`, or of a new topic if it is `None`.
    pub fn begin_topic(&mut self, topic: Option<&Topic>) {
        self.led.values_mut().for_each(|led| led.of_topic = 0);
        for partition in topic.iter().flat_map(|topic| topic.partitions.iter()) {
            if let Some(first) = self.image.voters(partition.group).first() {
                self.led.entry(*first).or_default().of_topic += 1;
            }
        }
    }

    /// Places a partition with this many replicas; `None` if there are too few nodes.
    pub fn place(&mut self, replicas: usize) -> Option<PartitionRecord> {
        let lists = match self.prepared.get(&replicas) {
            Some(lists) => lists.clone(),
            None => self.prepare(replicas),
        };
        let with_groups = lists.iter().filter(|list| self.groups.contains_key(*list));
        let list = with_groups.min_by(|one, other| self.by_leaders(one[0], other[0]))?;
        self.place_in(list, |_| true)
    }

    /// Places a partition on exactly these nodes, with the first as preferred leader; `None` if
    /// that is impossible.
    pub fn place_on(&mut self, nodes: &[NodeId]) -> Option<PartitionRecord> {
        if nodes.is_empty() {
            return None;
        }
        if !self.groups.contains_key(nodes) && nodes.iter().all(|node| self.is_linked(*node)) {
            self.create(nodes.into());
        }
        self.place_in(nodes, |_| true)
    }

    /// A group with exactly these voters to which a partition of group `from` can be reassigned: on
    /// every node that is in both, one shard hosts both. `None` if that is impossible.
    pub fn place_reassignment(
        &mut self,
        from: RaftGroupId,
        nodes: &[NodeId],
    ) -> Option<RaftGroupId> {
        let image = self.image;
        let both = nodes.iter().filter(|node| image.voters(from).contains(node));
        // Groups whose numbers differ by a multiple of all these nodes' shard counts share their
        // shards.
        let step = both.map(|node| image.shards_of(*node) as u64).fold(1, lcm);
        let fits = |id: RaftGroupId| id.0 % step == from.0 % step;
        let there = self.groups.get(nodes);
        if !there.is_some_and(|groups| groups.iter().any(|(_, id)| fits(*id))) {
            if nodes.is_empty() || !nodes.iter().all(|node| self.is_linked(*node)) {
                return None;
            }
            let next = (self.newest.0 + 1..).map(RaftGroupId).find(|id| fits(*id))?;
            self.create_as(next, nodes.into());
        }
        self.place_in(nodes, fits).map(|placed| placed.group)
    }

    /// The records that [`Placer::take_created`] would take.
    pub fn created(&self) -> &[MetadataRecord] {
        &self.created
    }

    /// Takes the records that create groups for the partitions placed so far. They must precede the
    /// partitions' records.
    pub fn take_created(&mut self) -> Vec<MetadataRecord> {
        std::mem::take(&mut self.created)
    }

    /// Whether `node` is registered in a cluster. A standalone node is not; its groups already
    /// exist.
    fn is_linked(&self, node: NodeId) -> bool {
        self.image.nodes.get(&node).is_some_and(|node| node.link.is_some())
    }

    /// Creates the missing groups of every replica list of `replicas` nodes.
    fn prepare(&mut self, replicas: usize) -> Arc<[Arc<[NodeId]>]> {
        let lists: Arc<[Arc<[NodeId]>]> =
            lists(self.image, replicas).into_iter().map(Arc::from).collect();
        for list in lists.iter() {
            if !list.iter().all(|node| self.is_linked(*node)) {
                continue;
            }
            let there = self.groups.get(list).map_or(0, BTreeSet::len);
            for _ in there..self.image.shards_of(list[0]) {
                self.create(list.clone());
            }
        }
        self.prepared.insert(replicas, lists.clone());
        lists
    }

    fn create(&mut self, voters: Arc<[NodeId]>) {
        self.create_as(RaftGroupId(self.newest.0 + 1), voters);
    }

    fn create_as(&mut self, group: RaftGroupId, voters: Arc<[NodeId]>) {
        self.newest = group;
        let record = MetadataRecord::CreateRaftGroup { group, voters: voters.to_vec() };
        self.created.push(record);
        self.groups.entry(voters).or_default().insert((0, group));
    }

    /// Orders candidate leaders by the partitions they lead per shard: first of this topic, then of
    /// all topics.
    fn by_leaders(&self, one: NodeId, other: NodeId) -> Ordering {
        let led = |node| self.led.get(&node).copied().unwrap_or_default();
        let (first, second) = (led(one), led(other));
        let [shards, others] = [one, other].map(|node| self.image.shards_of(node));
        let by_share = |first: usize, second: usize| (first * others).cmp(&(second * shards));
        by_share(first.of_topic, second.of_topic)
            .then(by_share(first.in_all, second.in_all))
            .then(one.cmp(&other))
    }

    /// Puts a partition into the least loaded group of these voters that `fits`.
    fn place_in(
        &mut self,
        voters: &[NodeId],
        fits: impl Fn(RaftGroupId) -> bool,
    ) -> Option<PartitionRecord> {
        let groups = self.groups.get_mut(voters)?;
        let (load, group) = *groups.iter().find(|(_, id)| fits(*id))?;
        groups.remove(&(load, group));
        groups.insert((load + 1, group));
        let led = self.led.entry(*voters.first()?).or_default();
        (led.of_topic, led.in_all) = (led.of_topic + 1, led.in_all + 1);
        let term = self.image.groups.get(&group).map_or(0, |group| group.term);
        Some(PartitionRecord { group, epoch_base: EpochBase::create(Term(term)).0 })
    }
}

/// Groups that have no partitions and that automatic placement would not use: they were created for
/// a manual assignment, or for a different set of nodes.
pub fn left_over_groups(image: &Image) -> Vec<RaftGroupId> {
    let mut lists_of: BTreeMap<usize, Vec<Vec<NodeId>>> = BTreeMap::new();
    let mut is_left_over = |voters: &[NodeId]| {
        let lists = lists_of.entry(voters.len()).or_insert_with(|| lists(image, voters.len()));
        !voters.is_empty() && !lists.iter().any(|list| list == voters)
    };
    let mut left_over = Vec::new();
    for (voters, groups) in Placer::new(image).groups {
        let unused = groups.iter().take_while(|(load, _)| *load == 0).map(|(_, group)| *group);
        if is_left_over(&voters) {
            left_over.extend(unused);
        }
    }
    left_over.sort_unstable();
    left_over
}

fn lcm(one: u64, other: u64) -> u64 {
    let (mut a, mut b) = (one, other);
    while b != 0 {
        (a, b) = (b, a % b);
    }
    one / a * other
}

/// The replica lists of `replicas` nodes, one starting with each live node; none if there are too
/// few nodes. Each further node comes from the rack that the list uses least; ties go to the next
/// node around the ring.
fn lists(image: &Image, replicas: usize) -> Vec<Vec<NodeId>> {
    let (live, fenced) = (ring(image, false), ring(image, true));
    let from_live = replicas.min(live.len());
    if 2 * from_live <= replicas || replicas > live.len() + fenced.len() {
        return Vec::new();
    }
    let rack = |id: &NodeId| image.nodes[id].rack.as_deref();
    let list_from = |first: usize| {
        let mut list = vec![live[first]];
        while list.len() < replicas {
            let ring = if list.len() < from_live { &live } else { &fenced };
            let around = (0..ring.len()).map(|step| ring[(first + step) % ring.len()]);
            let of_its_rack = |id: &NodeId| list.iter().filter(|at| rack(at) == rack(id)).count();
            let next = around.filter(|id| !list.contains(id)).min_by_key(of_its_rack);
            list.push(next.expect("there are enough nodes"));
        }
        list
    };
    (0..live.len()).map(list_from).collect()
}

/// The fenced or the live brokers, in a ring over which each rack's nodes are spread evenly, so
/// that they alternate in the lists of nodes in other racks.
fn ring(image: &Image, fenced: bool) -> Vec<NodeId> {
    let mut racks: BTreeMap<Option<&str>, Vec<NodeId>> = BTreeMap::new();
    for (id, node) in image.brokers().filter(|(_, node)| node.fenced == fenced) {
        racks.entry(node.rack.as_deref()).or_default().push(*id);
    }
    let mut ring = Vec::new();
    for (nth_rack, nodes) in racks.values().enumerate() {
        let begins = nth_rack as f64 / racks.len() as f64;
        let at = |nth: usize| (nth as f64 + begins) / nodes.len() as f64;
        ring.extend(nodes.iter().enumerate().map(|(nth, id)| (at(nth), *id)));
    }
    ring.sort_by(|(one, _), (other, _)| one.total_cmp(other));
    ring.into_iter().map(|(_, id)| id).collect()
}

/// Places `count` partitions of one topic on `replicas` nodes each; `None` if there are too few
/// nodes. Returns the records that create the necessary groups, and the partitions.
pub fn place_partitions(
    image: &Image,
    count: usize,
    replicas: usize,
) -> Option<(Vec<MetadataRecord>, Vec<PartitionRecord>)> {
    let mut placer = Placer::new(image);
    placer.begin_topic(None);
    let partitions = (0..count).map(|_| placer.place(replicas)).collect::<Option<Vec<_>>>()?;
    Some((placer.take_created(), partitions))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TopicId;
    use crate::record::BrokerRecord;
    use config::NodeConfig;

    fn cluster(racks: &[Option<&str>], shards: u16) -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), shards.into(), Arc::new(config.values));
        for (i, rack) in racks.iter().enumerate() {
            let record = BrokerRecord {
                node: NodeId(i as i32 + 1),
                rack: rack.map(str::to_owned),
                endpoints: Vec::new(),
                directory: TopicId([i as u8 + 1; 16]),
                peer: ("h".to_owned(), 1),
                shards,
                epoch: 1,
                fenced: false,
            };
            image.apply(&MetadataRecord::RegisterBroker(record)).unwrap();
        }
        image
    }

    fn ids(nodes: &[i32]) -> Vec<NodeId> {
        nodes.iter().map(|id| NodeId(*id)).collect()
    }

    #[test]
    fn every_node_leads_as_many_groups_as_it_has_shards() {
        let image = cluster(&[None; 3], 2);
        let mut placer = Placer::new(&image);
        let placed: Vec<_> = (0..12).map(|_| placer.place(3).unwrap()).collect();
        let mut led: BTreeMap<NodeId, usize> = BTreeMap::new();
        for record in placer.take_created() {
            let MetadataRecord::CreateRaftGroup { voters, .. } = record else { panic!() };
            assert_eq!(voters.len(), 3);
            *led.entry(voters[0]).or_default() += 1;
        }
        assert_eq!(led.into_values().collect::<Vec<_>>(), [2, 2, 2]);
        let mut load: BTreeMap<RaftGroupId, usize> = BTreeMap::new();
        placed.iter().for_each(|record| *load.entry(record.group).or_default() += 1);
        assert!(load.values().all(|count| *count == 2), "{load:?}");
    }

    /// How many partitions each node leads, of a new topic with `partitions` and then of one with
    /// one.
    fn led(image: &mut Image, partitions: usize, replicas: usize) -> [Vec<usize>; 2] {
        [partitions, 1].map(|partitions| {
            let (created, placed) = place_partitions(image, partitions, replicas).unwrap();
            let configs = Vec::new();
            let (topic, name) = (TopicId::random(), TopicId::random().to_string());
            let topic =
                MetadataRecord::CreateTopic { topic, name, partitions: placed.clone(), configs };
            created.iter().chain([&topic]).for_each(|record| image.apply(record).unwrap());
            let mut led: BTreeMap<NodeId, usize> = image.nodes.keys().map(|id| (*id, 0)).collect();
            placed.iter().for_each(|at| *led.get_mut(&image.voters(at.group)[0]).unwrap() += 1);
            led.into_values().collect()
        })
    }

    #[test]
    fn every_node_leads_its_share_of_each_topic() {
        for replicas in [1, 3] {
            let mut image = cluster(&[None; 3], 8);
            assert_eq!(led(&mut image, 8, replicas), [vec![3, 3, 2], vec![0, 0, 1]]);
            assert_eq!(led(&mut image, 3, replicas), [vec![1, 1, 1], vec![1, 0, 0]]);
        }
    }

    #[test]
    fn replicas_are_in_different_racks_even_if_the_racks_differ_in_size() {
        let racks = [[Some("a"), Some("a"), Some("b"), Some("b")], ["a", "b", "c", "a"].map(Some)];
        for (racks, replicas) in racks.iter().zip([2, 3]) {
            let image = cluster(racks, 1);
            let mut placer = Placer::new(&image);
            placer.place(replicas).unwrap();
            let mut copies: BTreeMap<i32, usize> = BTreeMap::new();
            for voters in created(&mut placer) {
                let rack = |id: &i32| image.nodes[&NodeId(*id)].rack.clone();
                let racks: BTreeSet<_> = voters.iter().map(rack).collect();
                assert_eq!(racks.len(), replicas, "{voters:?}");
                voters.iter().for_each(|node| *copies.entry(*node).or_default() += 1);
            }
            assert_eq!(copies[&1], copies[&if replicas == 2 { 2 } else { 4 }], "{copies:?}");
        }
    }

    #[test]
    fn groups_outside_automatic_placement_get_no_partitions_and_are_left_over() {
        let mut image = cluster(&["a", "b", "c", "a"].map(Some), 1);
        let manual = [ids(&[1, 4, 2]), ids(&[1, 2, 9])];
        for (group, voters) in (1..).map(RaftGroupId).zip(manual) {
            image.apply(&MetadataRecord::CreateRaftGroup { group, voters }).unwrap();
        }
        let mut placer = Placer::new(&image);
        let placed: BTreeSet<u64> = (0..8).map(|_| placer.place(3).unwrap().group.0).collect();
        assert_eq!(placed, (3..7).collect(), "one for each node");
        placer.take_created().iter().for_each(|record| image.apply(record).unwrap());
        assert_eq!(left_over_groups(&image), [1, 2].map(RaftGroupId));
        let topic = MetadataRecord::CreateTopic {
            topic: TopicId([7; 16]),
            name: "t".to_owned(),
            partitions: vec![PartitionRecord { group: RaftGroupId(1), epoch_base: 0 }],
            configs: Vec::new(),
        };
        image.apply(&topic).unwrap();
        assert_eq!(left_over_groups(&image), [RaftGroupId(2)]);
        let end = MetadataRecord::ChangeRaftGroup { group: RaftGroupId(2), voters: Vec::new() };
        image.apply(&end).unwrap();
        assert_eq!(left_over_groups(&image), []);
    }

    fn created(placer: &mut Placer<'_>) -> Vec<Vec<i32>> {
        let voters = |record: MetadataRecord| match record {
            MetadataRecord::CreateRaftGroup { voters, .. } => {
                voters.into_iter().map(|node| node.0).collect()
            }
            other => panic!("{other:?}"),
        };
        placer.take_created().into_iter().map(voters).collect()
    }

    #[test]
    fn fenced_nodes_come_last_and_only_if_live_ones_are_too_few() {
        let mut image = cluster(&[None; 3], 1);
        image.apply(&MetadataRecord::Fence { node: NodeId(2) }).unwrap();
        let mut placer = Placer::new(&image);
        assert!(placer.place(2).is_some());
        assert_eq!(created(&mut placer), [[1, 3], [3, 1]]);
        assert!(placer.place(3).is_some());
        assert_eq!(created(&mut placer), [[1, 3, 2], [3, 1, 2]]);
        assert!(placer.place(4).is_none());
    }

    #[test]
    fn live_nodes_must_be_a_majority_of_the_replicas() {
        let mut image = cluster(&[None; 3], 1);
        for node in [2, 3] {
            image.apply(&MetadataRecord::Fence { node: NodeId(node) }).unwrap();
        }
        let mut placer = Placer::new(&image);
        assert!(placer.place(3).is_none());
        assert!(placer.place(2).is_none());
        assert!(placer.place(1).is_some());
    }

    #[test]
    fn every_node_gets_its_groups_once_a_fenced_one_is_back() {
        let mut image = cluster(&[None; 3], 1);
        image.apply(&MetadataRecord::Fence { node: NodeId(2) }).unwrap();
        let mut placer = Placer::new(&image);
        placer.place(3).unwrap();
        placer.take_created().iter().for_each(|record| image.apply(record).unwrap());
        image.apply(&MetadataRecord::Unfence { node: NodeId(2) }).unwrap();
        let mut placer = Placer::new(&image);
        placer.place(3).unwrap();
        assert_eq!(
            created(&mut placer),
            [[1, 2, 3], [2, 3, 1]],
            "the third list already has its group"
        );
    }

    #[test]
    fn a_reassignment_targets_a_group_on_the_same_shard_of_nodes_in_both_groups() {
        let mut image = cluster(&[None; 4], 3);
        let from = Placer::new(&image).place_on(&ids(&[1, 2])).map(|p| p.group).unwrap();
        let voters = ids(&[1, 2]);
        image.apply(&MetadataRecord::CreateRaftGroup { group: from, voters }).unwrap();
        let mut placer = Placer::new(&image);
        let to = placer.place_reassignment(from, &ids(&[2, 3])).unwrap();
        let again = placer.place_reassignment(from, &ids(&[2, 3])).unwrap();
        assert_eq!(to, again);
        let created = placer.take_created();
        assert_eq!(created.len(), 1);
        created.iter().for_each(|record| image.apply(record).unwrap());
        assert!(image.fits(from, to));
        assert_ne!(from, to);
        let mut placer = Placer::new(&image);
        assert!(placer.place_reassignment(from, &ids(&[2, 9])).is_none());
        let elsewhere = placer.place_reassignment(from, &ids(&[3, 4])).unwrap();
        assert!(image.fits(from, elsewhere), "no node is in both");
    }

    #[test]
    fn a_manual_assignment_keeps_its_order_and_its_group_is_created_once() {
        let image = cluster(&[None; 3], 1);
        let mut placer = Placer::new(&image);
        let first = placer.place_on(&ids(&[3, 1])).unwrap();
        let again = placer.place_on(&ids(&[3, 1])).unwrap();
        let other = placer.place_on(&ids(&[1, 3])).unwrap();
        assert_eq!(first.group, again.group);
        assert_ne!(first.group, other.group);
        assert!(placer.place_on(&ids(&[1, 9])).is_none());
        assert_eq!(placer.take_created().len(), 2);
    }
}
