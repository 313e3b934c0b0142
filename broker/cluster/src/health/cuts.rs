//! Tells a broken connection between two running nodes, a *cut*, from a node that is down. No I/O.
//!
//! A node has a cut to a peer that it cannot connect to while a third node hears from that peer.

use std::collections::{BTreeMap, BTreeSet};

use metadata::NodeId;
use serde::{Deserialize, Serialize};

/// One round may see a node that is just stopping or starting.
const ROUNDS_MIN: u32 = 2;

/// What a node knows about its connections. This type is part of the peer protocol.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Connectivity {
    /// Of the nodes that the caller cannot reach, those that this node hears from.
    pub heard: Vec<NodeId>,
    /// [`Cuts::outbound`].
    pub cuts: Vec<NodeId>,
    /// The live brokers that this node has a cut to or from.
    pub brokers_cut: usize,
}

/// The result of the last round.
#[derive(Default)]
pub(super) struct Cuts {
    /// The nodes that this one cannot reach, and for how many rounds others have heard from them.
    unreachable: BTreeMap<NodeId, u32>,
    pub reports: BTreeMap<NodeId, Connectivity>,
}

impl Cuts {
    pub fn end_round(&mut self, unreachable: &[NodeId], reports: BTreeMap<NodeId, Connectivity>) {
        let rounds = |node| match reports.values().any(|it| it.heard.contains(node)) {
            true => self.unreachable.get(node).map_or(1, |rounds| rounds.saturating_add(1)),
            false => 0,
        };
        let unreachable = unreachable.iter().map(|node| (*node, rounds(node))).collect();
        *self = Cuts { unreachable, reports };
    }

    pub fn unreachable(&self) -> Vec<NodeId> {
        self.unreachable.keys().copied().collect()
    }

    /// The running nodes that this one cannot reach.
    pub fn outbound(&self) -> Vec<NodeId> {
        self.unreachable
            .iter()
            .filter(|(_, it)| **it >= ROUNDS_MIN)
            .map(|(node, _)| *node)
            .collect()
    }

    /// The cuts that the neighbours report, each from one node to another.
    pub fn reported(&self) -> impl Iterator<Item = [NodeId; 2]> {
        self.reports.iter().flat_map(|(from, it)| it.cuts.iter().map(move |to| [*from, *to]))
    }

    /// The nodes that this one, `me`, has a cut to or from.
    pub fn other_ends(&self, me: NodeId) -> BTreeSet<NodeId> {
        let inbound = self.reported().filter_map(|[from, to]| (to == me).then_some(from));
        inbound.chain(self.outbound()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    #[test]
    fn an_unreachable_node_is_cut_only_while_a_third_keeps_hearing_from_it() {
        let mut cuts = Cuts::default();
        let mut round = |unreachable: &[NodeId], is_heard: bool| {
            let heard = Vec::from_iter(is_heard.then_some(PEER));
            let report = Connectivity { heard, ..Connectivity::default() };
            cuts.end_round(unreachable, [(NodeId(3), report)].into());
            cuts.outbound() == [PEER]
        };
        let found = [true, false, false, true, true].map(|is_heard| round(&[PEER], is_heard));
        assert_eq!(found, [false, false, false, false, true]);
        assert!(!round(&[], true));
    }

    #[test]
    fn a_cut_in_one_direction_counts_at_both_ends() {
        let mut cuts = Cuts::default();
        let report = Connectivity { cuts: vec![NodeId(1)], ..Connectivity::default() };
        cuts.end_round(&[], [(PEER, report)].into());
        assert_eq!((cuts.outbound(), cuts.other_ends(NodeId(1))), (vec![], [PEER].into()));
        assert!(cuts.other_ends(NodeId(3)).is_empty());
    }
}
