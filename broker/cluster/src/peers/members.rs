//! Which data directory each node id has, by the newest metadata that this shard has heard of.
//!
//! The shard's image may be older than its metadata log, or than what a peer reports. Each such fact
//! is kept with its metadata index until the image reaches that index.
//!
//! Invariant: a view of a node never replaces one with a higher index.

use std::collections::BTreeMap;
use std::rc::Rc;

use context::ImageSubscriber;
use metadata::{Image, ImageDelta, NodeId, Peering};
use rpc::NodeAddress;

use super::Peers;

/// A node's registration as of a metadata index.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    pub index: u64,
    /// Absent if the node was removed.
    pub address: Option<NodeAddress>,
}

impl Peers {
    /// Takes a view of a node, unless a newer one is known.
    pub(crate) fn learn(&self, node: NodeId, sighting: Sighting) {
        let mut sightings = self.sightings.borrow_mut();
        let known = sightings.get(&node).map_or(0, |it| it.index);
        if sighting.index < known.max(self.images.borrow().index) {
            return;
        }

        if let (Some(connections), Some(address)) = (self.connections(), &sighting.address)
            && node != self.shard.node.node_id()
        {
            // With the same directory, the connection may have a newer address from a join request.
            let state = connections.node_state(node.0);
            if state.is_none_or(|it| {
                it.address.directory.is_some_and(|it| Some(it) != address.directory)
            }) {
                connections.set_node(node.0, address.clone());
            }
        }
        sightings.insert(node, sighting);
    }

    /// Takes the nodes of an image that is not published.
    pub fn learn_nodes_of(&self, image: &Image) {
        let index = image.index;
        for id in image.removed.keys() {
            self.learn(*id, Sighting { index, address: None });
        }
        for (id, node) in &image.nodes {
            self.learn(*id, Sighting { index, address: node.peering.as_ref().map(address_of) });
        }
    }

    /// The nodes that have been learnt, and that no later image has covered.
    pub(crate) fn learnt_nodes(&self) -> BTreeMap<NodeId, NodeAddress> {
        let sightings = self.sightings.borrow();
        sightings.iter().filter_map(|(id, it)| Some((*id, it.address.clone()?))).collect()
    }

    /// Forgets the sightings that `image` covers. Returns their nodes.
    fn take_covered(&self, image: &Image) -> Vec<NodeId> {
        let mut sightings = self.sightings.borrow_mut();
        sightings.extract_if(.., |_, it| it.index <= image.index).map(|(id, _)| id).collect()
    }
}

/// Follows the addresses of the nodes.
impl ImageSubscriber for Peers {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        let Some(connections) = self.connections() else { return };
        let (before, image) = (delta.before, delta.image);
        let covered = self.take_covered(image);
        if covered.is_empty() && !delta.nodes_changed() {
            return;
        }

        let is_current =
            |id: &NodeId| *id != image.node && !self.sightings.borrow().contains_key(id);
        let directory_of = |id: &NodeId| connections.node_state(id.0)?.address.directory;
        for (id, node) in image.nodes.iter().filter(|(id, _)| is_current(id)) {
            let Some(peering) = &node.peering else { continue };
            let known = before.nodes.get(id).and_then(|node| node.peering.as_ref());
            let has_changed = known
                .is_none_or(|it| (&it.peer, it.directory) != (&peering.peer, peering.directory));
            if has_changed || covered.contains(id) && directory_of(id) != Some(peering.directory.0)
            {
                connections.set_node(id.0, address_of(peering));
            }
        }

        for id in before.nodes.keys().filter(|id| is_current(id) && !image.nodes.contains_key(*id))
        {
            connections.remove_node(id.0);
        }
        // A starting node knows nodes from its checkpoint and its log that no image may show.
        for (id, removed) in image.removed.iter().filter(|(id, _)| is_current(id)) {
            let last = removed
                .node
                .peering
                .as_ref()
                .filter(|_| !before.knows_node(*id) || covered.contains(id));
            if last.is_some_and(|it| Some(it.directory.0) == directory_of(id)) {
                connections.remove_node(id.0);
            }
        }
    }
}

pub(crate) fn address_of(peering: &Peering) -> NodeAddress {
    let (host, port) = (peering.peer.0.to_string(), peering.peer.1);
    NodeAddress { host, port, directory: Some(peering.directory.0) }
}

#[cfg(test)]
mod tests;
