//! The replica lists that automatic placement uses.
//!
//! For a replication factor, each live node leads one list, and `racks.rs` chooses the further nodes.
//! A list gets a fenced node only if there are too few live ones, or if the live ones would put a
//! majority into one rack. Fenced nodes come last, and live nodes are a majority, or the group could
//! not commit. Maintenance and pins change no list; they select among the lists, and pins also
//! reorder them.

use std::collections::BTreeMap;

use super::racks::Racks;
use crate::ids::NodeId;
use crate::image::Image;

/// The replica lists of `replicas` nodes, one starting with each live node; none if there are too
/// few nodes. Among equal nodes, the next around the ring is chosen.
pub fn replica_lists(image: &Image, replicas: usize) -> Vec<Vec<NodeId>> {
    let live = ring(image, false);
    let fenced = ring(image, true);
    let fenced_max = fenced.len().min(replicas.saturating_sub(1) / 2);
    if replicas == 0 || replicas > live.len() + fenced_max {
        return Vec::new();
    }

    let racks = Racks::of(image);
    let list_from = |first: usize| {
        let mut list = vec![live[first]];
        while list.len() < replicas {
            let choose = |ring: &[NodeId]| {
                let around = (0..ring.len()).map(|step| ring[(first + step) % ring.len()]);
                racks.choose(&list, around, |_| ())
            };
            let may_be_fenced = list.iter().filter(|it| image.is_fenced(**it)).count() < fenced_max;
            let candidates = [choose(&live), choose(&fenced).filter(|_| may_be_fenced)];
            let breaks_rule = |node: &NodeId| racks.breaks_rule(*node, &list, replicas);
            let next = candidates.into_iter().flatten().min_by_key(breaks_rule);
            list.push(next.expect("there are enough nodes"));
        }
        list.sort_by_key(|node| image.is_fenced(*node));
        list
    };
    (0..live.len()).map(list_from).collect()
}

/// Those of the automatic `lists` that suit a new partition whose leader is pinned to `racks`, in
/// the order of the pin. They keep a majority when the nodes in maintenance stop, if any list does.
pub(super) fn suitable_lists<'a>(
    image: &Image,
    lists: impl Iterator<Item = &'a [NodeId]>,
    racks: &[String],
) -> Vec<Vec<NodeId>> {
    let order = |list: &[NodeId]| {
        let mut list = image.in_pinned_order(racks, list);
        list.sort_by_key(|node| image.is_fenced(*node));
        list
    };
    let mut lists: Vec<Vec<NodeId>> = lists.map(order).collect();
    let drawbacks = |list: &Vec<NodeId>| {
        let stays = |node: &&NodeId| image.is_live(**node) && !image.is_in_maintenance(**node);
        (2 * list.iter().filter(stays).count() <= list.len(), image.rack_rank(racks, list[0]))
    };
    let least = lists.iter().map(drawbacks).min();
    lists.retain(|list| Some(drawbacks(list)) == least);
    lists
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
