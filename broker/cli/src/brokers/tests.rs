//! The rule of racks on every path that chooses replicas, in all small clusters.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::Assigned;
use metadata::{
    BrokerRecord, Image, MetadataRecord, PartitionId, PartitionRecord, Placer, TopicId,
    place_partitions, raise_replication, replica_lists,
};

use super::*;
use crate::balance::balance;
use crate::majority::InMaintenance;
use crate::plan::tests::{after, nodes};
use crate::plan::{drain, replicate};

const TOPIC: TopicId = TopicId([7; 16]);

/// The rack of each node, from node 1 on.
#[derive(Clone, Debug)]
struct Layout {
    racks: Vec<&'static str>,
    away: Option<i32>,
}

impl Layout {
    /// Three to seven nodes in up to four racks, with each node away and with none.
    fn all() -> Vec<Layout> {
        let mut all = Vec::new();
        for code in 0..4usize.pow(4) {
            let sizes = [0, 1, 2, 3].map(|rack| code / 4usize.pow(rack) % 4);
            let racks = ["a", "b", "c", "d"].into_iter().zip(sizes);
            let racks = Vec::from_iter(racks.flat_map(|(rack, size)| vec![rack; size]));
            if (3..=7).contains(&racks.len()) && sizes.is_sorted() {
                let away = (1..=racks.len() as i32).map(Some).chain([None]);
                all.extend(away.map(|away| Layout { racks: racks.clone(), away }));
            }
        }
        all
    }

    fn everyone(&self) -> Vec<i32> {
        (1..=self.racks.len() as i32).collect()
    }

    fn present(&self) -> Vec<i32> {
        self.everyone().into_iter().filter(|id| Some(*id) != self.away).collect()
    }

    fn has_rack_majority(&self, replicas: &[i32]) -> bool {
        let mut counts = BTreeMap::new();
        for id in replicas {
            *counts.entry(self.racks[*id as usize - 1]).or_insert(0) += 1;
        }
        counts.values().any(|count| 2 * count > replicas.len())
    }

    /// Whether any `factor` of `among` that include `kept` avoid a majority.
    fn allows(&self, among: &[i32], kept: &[i32], factor: usize) -> bool {
        subsets(among, factor)
            .iter()
            .any(|it| kept.iter().all(|id| it.contains(id)) && !self.has_rack_majority(it))
    }

    fn brokers(&self) -> Brokers {
        let mut brokers = nodes(&self.racks);
        brokers.live.retain(|node| Some(node.id) != self.away);
        brokers
    }

    fn image(&self) -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        for (id, rack) in (1..).zip(&self.racks) {
            let record = BrokerRecord {
                node: NodeId(id),
                rack: Some((*rack).to_owned()),
                endpoints: Vec::new(),
                directory: TopicId([id as u8; 16]),
                peer: ("h".to_owned(), 1),
                shards: 1,
                epoch: 1,
                fenced: Some(id) == self.away,
            };
            image.register(&record, true);
        }
        image
    }
}

fn subsets(all: &[i32], size: usize) -> Vec<Vec<i32>> {
    let masks = (0u32..1 << all.len()).filter(|mask| mask.count_ones() as usize == size);
    masks
        .map(|mask| (0..all.len()).filter(|at| mask >> at & 1 == 1).map(|at| all[at]).collect())
        .collect()
}

fn numbers(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

fn topic(lists: Vec<Vec<i32>>) -> Vec<Assigned> {
    let assigned = |(partition, replicas)| Assigned { topic: "t".to_owned(), partition, replicas };
    (0..).zip(lists).map(assigned).collect()
}

/// The replicas of a new topic, which internal topics, mirrors and the balancer get too.
fn created(layout: &Layout, factor: usize) -> Vec<Vec<i32>> {
    let mut image = layout.image();
    let Some((records, partitions)) = place_partitions(&image, 8, factor) else {
        return Vec::new();
    };
    image.apply_all(&records).unwrap();
    let placed = partitions.iter().map(|it| numbers(image.voters(it.group)));
    placed.chain(replica_lists(&image, factor).iter().map(|it| numbers(it))).collect()
}

/// The replicas to which the cluster raises a partition with one.
fn raised(layout: &Layout, factor: usize) -> Option<Vec<i32>> {
    let mut image = layout.image();
    let mut placer = Placer::new(&image);
    let partitions: Vec<PartitionRecord> = vec![placer.place_on(&[NodeId(layout.present()[0])])?];
    let mut records = placer.take_created();
    records.push(MetadataRecord::CreateTopic {
        topic: TOPIC,
        name: "t".into(),
        partitions,
        configs: vec![],
    });
    image.apply_all(&records).unwrap();

    let id = PartitionId { topic: TOPIC, index: 0 };
    image.apply_all(&raise_replication(&image, &[id], factor, |_| true)?).unwrap();
    Some(numbers(image.voters(image.reassignment_of(id)?.to)))
}

#[test]
fn no_path_puts_a_majority_into_one_rack_where_the_racks_allow_better() {
    let mut checked = 0;
    for (layout, factor) in Layout::all().iter().flat_map(|it| [(it, 3), (it, 5)]) {
        let (brokers, everyone, present) = (layout.brokers(), layout.everyone(), layout.present());
        let mut check = |path: &str, replicas: &[i32], is_possible: bool| {
            assert_eq!(replicas.len(), factor, "{path} in {layout:?}");
            let is_exposed = layout.has_rack_majority(replicas);
            assert!(!(is_exposed && is_possible), "{path} gives {replicas:?} in {layout:?}");
            let is_reported = brokers.racks.majority_rack(&ids(replicas)).is_some();
            assert_eq!(is_reported, is_exposed && layout.allows(&everyone, &[], factor));
            checked += 1;
        };

        for replicas in created(layout, factor) {
            check("creation", &replicas, layout.allows(&everyone, &[], factor));
        }
        if let Some(replicas) = raised(layout, factor) {
            check("regaining", &replicas, layout.allows(&present, &[], factor));
        }

        let every_list = topic(subsets(&everyone, factor));
        for it in after(&every_list, &balance(&brokers, &every_list)) {
            check(
                "balance",
                &it.replicas,
                layout.away.is_none() && layout.allows(&everyone, &[], factor),
            );
        }
        for step in drain(&brokers, &every_list, 1).unwrap_or_default() {
            let kept = &step.from[1..];
            let among = Vec::from_iter(
                everyone[1..]
                    .iter()
                    .copied()
                    .filter(|id| kept.contains(id) || present.contains(id)),
            );
            check("drain", &step.to, layout.allows(&among, kept, factor));
        }

        let others =
            topic([1, 3, 5].into_iter().flat_map(|size| subsets(&present, size)).collect());
        for step in
            replicate(&brokers, &others, "t", factor, &InMaintenance::default()).unwrap_or_default()
        {
            let is_possible = match step.from.len() < factor {
                true => layout.allows(&present, &step.from, factor),
                false => layout.allows(&step.from, &[], factor),
            };
            check("another factor", &step.to, is_possible);
        }
    }
    assert!(checked > 5_000, "{checked}");
}

#[test]
fn an_explicit_majority_in_one_rack_gets_a_warning() {
    let step = |to: &[i32]| Step { topic: "t".into(), partition: 0, from: vec![], to: to.to_vec() };
    let mut brokers = nodes(&["a", "b", "c", "a"]);
    brokers.live.remove(2);
    assert_eq!(brokers.rack_warning(&[step(&[1, 2, 3])]), None);
    let warning = brokers.rack_warning(&[step(&[1, 2, 4])]).unwrap();
    assert!(
        warning.contains("t-0 will have a majority of its replicas in rack \"a\""),
        "{warning}"
    );
}
