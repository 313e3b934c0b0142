//! The racks that the leaders of topics are pinned to, for the plans that move replicas.
//!
//! The cluster reorders any replica list that contradicts a pin, so a plan that ignored pins would
//! move partitions twice.

use std::collections::BTreeMap;

use client::{Client, ClientError, Leadership, Node};

/// The racks of each pinned topic, in order of preference.
#[derive(Debug, Default)]
pub struct Pins(pub BTreeMap<String, Vec<String>>);

impl Pins {
    pub fn fetch(client: &mut Client) -> Result<Pins, ClientError> {
        Leadership::of(client).pins().map(Pins)
    }

    /// The position of a node's rack in a topic's pin; other racks, and nodes that are not among
    /// `nodes`, come last. Always 0 for a topic without a pin.
    pub fn rank(&self, topic: &str, nodes: &[Node], node: i32) -> usize {
        let Some(racks) = self.0.get(topic) else { return 0 };
        let rack = nodes.iter().find(|it| it.id == node).and_then(|it| it.rack.as_ref());
        racks.iter().position(|it| Some(it) == rack).unwrap_or(racks.len())
    }

    /// `replicas` in the order of a topic's pin.
    pub fn order(&self, topic: &str, nodes: &[Node], mut replicas: Vec<i32>) -> Vec<i32> {
        replicas.sort_by_key(|node| self.rank(topic, nodes, *node));
        replicas
    }
}
