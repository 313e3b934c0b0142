//! Derives the plan of a single node from its seed.

use crate::cluster::plan::{Client, Fault, Plan, ProducerFeature, Topic};
use crate::cluster::{Feature, Features, choice};
use runtime::sim::World;

/// The features of a single node, and the percentage of seeds that have each.
const FEATURES: [(Feature, u64); 9] = [
    (Feature::Retention, 33),
    (Feature::Memory, 10),
    (Feature::Extents, 50),
    (Feature::Balancing, 25),
    (Feature::ConnectionMoves, 33),
    (Feature::FetchSessions, 50),
    (Feature::Erasure, 25),
    (Feature::Watermarks, 25),
    (Feature::Complete, 100),
];
const CLIENTS: [Client; 7] = [
    Client::Churn,
    Client::TopicCreator,
    Client::Grower,
    Client::Configurer,
    Client::Deleter,
    Client::Committer,
    Client::Members,
];
const PRODUCER_FEATURES: [ProducerFeature; 3] =
    [ProducerFeature::Spreading, ProducerFeature::Compression, ProducerFeature::Epochs];
const FAULTS_OF_SEVERAL_NODES: [Fault; 5] =
    [Fault::AllLosePower, Fault::Cut, Fault::Alone, Fault::OneWay, Fault::Bridge];

/// Draws a cluster's plan, and replaces the parts that depend on the number of nodes.
pub fn draw_plan(world: &World) -> Plan {
    let below = |bound| world.random_below(bound);
    let mut plan = Plan::draw(world, draw_features(world.seed()));
    (plan.nodes, plan.voters, plan.racks) = (1, 1, false);
    for topic in &mut plan.topics {
        *topic = Topic { partitions: 1 + below(6) as i32, replication: 1 };
    }
    plan.clients = CLIENTS.into_iter().filter(|_| below(3) == 0).collect();
    plan.producer_features = PRODUCER_FEATURES.into_iter().filter(|_| below(3) == 0).collect();
    plan.producer_features.push(ProducerFeature::AnyAcks);
    plan.kinds.retain(|kind| !FAULTS_OF_SEVERAL_NODES.contains(kind));
    if plan.kinds.is_empty() {
        plan.kinds.push(Fault::Stop);
    }
    plan.rounds = below(8);
    plan.checkpoint_ms = [100, 1_000, 5_000][below(3) as usize];
    plan.extent_bytes_min.get_or_insert(0);
    plan
}

fn draw_features(seed: u64) -> Features {
    let is_drawn = |(feature, percent): &(Feature, u64)| {
        choice(seed, &format!("standalone {feature:?}"), 100) < *percent
    };
    let mut drawn: Vec<Feature> = FEATURES.into_iter().filter(is_drawn).map(|it| it.0).collect();
    if drawn.contains(&Feature::Memory) {
        // No other replica has the records that a power cut would take.
        drawn.push(Feature::ProcessCrashes);
    }
    Features::of(&drawn)
}
