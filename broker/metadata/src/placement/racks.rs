//! The rule of placement: no rack holds a majority of a partition's replicas, wherever the racks allow
//! that. A partition needs its majority, so it would go offline with that rack.
//!
//! Every path that chooses a replica, in the broker and in the commands, calls [`Racks::choose`]. A
//! broker without `broker.rack` is a rack of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::ids::NodeId;
use crate::image::Image;

/// The racks of all registered brokers, including those that are away.
#[derive(Clone, Debug, Default)]
pub struct Racks {
    rack_of: BTreeMap<NodeId, Arc<str>>,
    /// The number of brokers in each rack.
    sizes: BTreeMap<Arc<str>, usize>,
    without_rack: usize,
}

impl FromIterator<(NodeId, Option<Arc<str>>)> for Racks {
    fn from_iter<T: IntoIterator<Item = (NodeId, Option<Arc<str>>)>>(brokers: T) -> Racks {
        let mut racks = Racks::default();
        for (node, rack) in brokers {
            match rack {
                Some(rack) => {
                    *racks.sizes.entry(rack.clone()).or_default() += 1;
                    racks.rack_of.insert(node, rack);
                }
                None => racks.without_rack += 1,
            }
        }
        racks
    }
}

impl Racks {
    /// The racks of the brokers of `image`.
    pub fn of(image: &Image) -> Racks {
        image.brokers().map(|(id, node)| (*id, node.rack.clone())).collect()
    }

    /// The best of the `candidates` for a replica beside `replicas`: one from the rack that has the
    /// fewest of them. `preference` decides among those, the lowest first.
    pub fn choose<K: Ord>(
        &self,
        replicas: &[NodeId],
        candidates: impl IntoIterator<Item = NodeId>,
        preference: impl Fn(NodeId) -> K,
    ) -> Option<NodeId> {
        let others = candidates.into_iter().filter(|node| !replicas.contains(node));
        others.min_by_key(|node| (self.count_beside(*node, replicas), preference(*node)))
    }

    /// How many of `replicas` are on the other nodes of `node`'s rack.
    pub fn count_beside(&self, node: NodeId, replicas: &[NodeId]) -> usize {
        let Some(rack) = self.rack_of.get(&node) else { return 0 };
        let is_beside = |other: &&NodeId| **other != node && self.rack_of.get(other) == Some(rack);
        replicas.iter().filter(is_beside).count()
    }

    /// Whether a replica on `node` beside `replicas` breaks the rule, in a partition that has
    /// `factor` replicas in the end.
    pub fn breaks_rule(&self, node: NodeId, replicas: &[NodeId], factor: usize) -> bool {
        let per_rack_max = factor / 2;
        let room = || self.sizes.values().map(|size| per_rack_max.min(*size)).sum::<usize>();
        per_rack_max > 0
            && self.count_beside(node, replicas) >= per_rack_max
            && room() + self.without_rack >= factor
    }

    /// The rack in which `replicas` break the rule.
    pub fn majority_rack(&self, replicas: &[NodeId]) -> Option<&str> {
        let breaks = |node: &&NodeId| self.breaks_rule(**node, replicas, replicas.len());
        self.rack_of.get(replicas.iter().find(breaks)?).map(|rack| &**rack)
    }
}
