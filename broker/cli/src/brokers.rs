//! The brokers among which a plan chooses replicas, by the rule of [`Racks`].

use std::ops::Deref;

use client::{Client, ClientError, Node};
use metadata::{NodeId, Racks};

use crate::plan::Step;

/// The live nodes, with the racks of all registered brokers: a replica that is away still counts for
/// its rack.
#[derive(Clone, Debug)]
pub struct Brokers {
    pub live: Vec<Node>,
    pub racks: Racks,
}

impl Deref for Brokers {
    type Target = [Node];

    fn deref(&self) -> &[Node] {
        &self.live
    }
}

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

impl Brokers {
    pub(crate) fn fetch(client: &mut Client) -> Result<Brokers, ClientError> {
        let live = client.live_nodes()?;
        let racks = client.broker_racks()?.into_iter();
        let racks = racks.map(|(id, rack)| (NodeId(id), rack.map(Into::into))).collect();
        Ok(Brokers { live, racks })
    }

    pub(crate) fn is_live(&self, id: i32) -> bool {
        self.live.iter().any(|node| node.id == id)
    }

    /// The best live node for a replica beside `replicas`, other than those of `but`.
    pub(crate) fn choose<K: Ord>(
        &self,
        replicas: &[i32],
        but: &[i32],
        preference: impl Fn(i32) -> K,
    ) -> Option<i32> {
        let candidates =
            self.live.iter().filter(|it| !but.contains(&it.id)).map(|it| NodeId(it.id));
        self.racks.choose(&ids(replicas), candidates, |node| preference(node.0)).map(|node| node.0)
    }

    /// How many of `replicas` are on the other nodes of `node`'s rack.
    pub(crate) fn count_beside(&self, node: i32, replicas: &[i32]) -> usize {
        self.racks.count_beside(NodeId(node), &ids(replicas))
    }

    /// Whether `node` puts a majority into its rack, as one of `factor` replicas beside `replicas`.
    pub(crate) fn breaks_rule(&self, node: i32, replicas: &[i32], factor: usize) -> bool {
        self.racks.breaks_rule(NodeId(node), &ids(replicas), factor)
    }

    /// A warning about the steps that leave a majority of their replicas in one rack.
    pub(crate) fn rack_warning(&self, steps: &[Step]) -> Option<String> {
        let mut exposed =
            steps.iter().filter_map(|it| Some((it, self.racks.majority_rack(&ids(&it.to))?)));
        let (Step { topic, partition, .. }, rack) = exposed.next()?;
        let others = match exposed.count() {
            0 => String::new(),
            count => format!(" (like {count} more)"),
        };
        Some(format!(
            "warning: {topic}-{partition}{others} will have a majority of its replicas in rack \
             {rack:?}, and go offline with it; `millrace cluster balance` repairs that once enough \
             racks have a running node"
        ))
    }
}

#[cfg(test)]
mod tests;
