//! The faults and their descriptions.
//!
//! Nodes are numbered from 1. `Cluster::inject` applies a fault and `Cluster::heal` removes it.

use crate::disk::Spared;
use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// No fault, as a baseline.
    Calm,
    /// `kill -9`; data already handed to the kernel survives.
    Kill {
        node: usize,
    },
    KillAll,
    /// The machine loses power, and the disk loses its write cache.
    PowerCut {
        node: usize,
        spared: Spared,
    },
    PowerCutAll {
        spared: Spared,
    },
    /// All machines lose power, and this one runs without a drive until the fault is healed.
    PowerCutDrive {
        node: usize,
        drive: usize,
    },
    /// SIGSTOP: the process exists but does nothing.
    Pause {
        node: usize,
    },
    /// SIGSTOP, so that other nodes take over this node's leaderships, followed by a preferred
    /// leader election.
    Lead {
        node: usize,
    },
    /// The node is cut off in both directions from all nodes and clients.
    Isolate {
        node: usize,
    },
    /// These nodes are partitioned from the others; clients reach all nodes.
    Split {
        side: Vec<usize>,
    },
    /// The node receives nothing from the `from` nodes, which still receive its packets.
    OneWay {
        node: usize,
        from: Vec<usize>,
    },
    /// Two sides that cannot reach each other, but both reach the node between them.
    Bridge {
        between: usize,
        left: Vec<usize>,
        right: Vec<usize>,
    },
    /// The disk is full except for `left` bytes.
    FullDisk {
        node: usize,
        left: u64,
    },
    /// Every request to the disk takes this much longer.
    SlowDisk {
        node: usize,
        delay_ms: u64,
    },
    /// Flushes fail; the node must exit, and its disk loses unflushed data.
    DiskError {
        node: usize,
    },
    /// SIGTERM and restart, one node after another.
    RollingRestart,
    /// Every partition is reassigned, some to fewer replicas, and then back to three replicas.
    Move,
    /// The node is removed from the metadata voters and added back.
    Vote {
        node: usize,
    },
    /// The node dies permanently: its replicas are reassigned, and an empty node replaces it.
    Replace {
        node: usize,
    },
    /// Two faults at once.
    Both(Box<Fault>, Box<Fault>),
}

impl Fault {
    pub fn name(&self) -> &'static str {
        match self {
            Fault::Calm => "calm",
            Fault::Kill { .. } => "kill",
            Fault::KillAll => "kill-all",
            Fault::PowerCut { .. } => "power-cut",
            Fault::PowerCutAll { .. } => "power-cut-all",
            Fault::PowerCutDrive { .. } => "power-cut-drive",
            Fault::Pause { .. } => "pause",
            Fault::Lead { .. } => "lead",
            Fault::Isolate { .. } => "isolate",
            Fault::Split { .. } => "split",
            Fault::OneWay { .. } => "one-way",
            Fault::Bridge { .. } => "bridge",
            Fault::FullDisk { .. } => "full-disk",
            Fault::SlowDisk { .. } => "slow-disk",
            Fault::DiskError { .. } => "disk-error",
            Fault::RollingRestart => "rolling-restart",
            Fault::Move => "move",
            Fault::Vote { .. } => "vote",
            Fault::Replace { .. } => "replace",
            Fault::Both(..) => "both",
        }
    }

    /// The (receiver, sender) pairs whose traffic is dropped; sender 0 stands for the clients.
    pub fn cuts(&self, nodes: usize) -> Vec<(usize, usize)> {
        let both_ways = |left: &[usize], right: &[usize]| -> Vec<(usize, usize)> {
            let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (*a, *b)));
            pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
        };
        let others = |side: &[usize]| -> Vec<usize> {
            (1..=nodes).filter(|node| !side.contains(node)).collect()
        };
        match self {
            Fault::Isolate { node } => {
                let mut cuts = both_ways(&[*node], &others(&[*node]));
                cuts.push((*node, 0));
                cuts
            }
            Fault::Split { side } => both_ways(side, &others(side)),
            Fault::OneWay { node, from } => from.iter().map(|from| (*node, *from)).collect(),
            Fault::Bridge { left, right, .. } => both_ways(left, right),
            _ => Vec::new(),
        }
    }

    /// Nodes that may exit or stop serving because of this fault.
    pub fn nodes(&self, nodes: usize) -> Vec<usize> {
        match self {
            Fault::Kill { node }
            | Fault::PowerCut { node, .. }
            | Fault::Pause { node }
            | Fault::Lead { node }
            | Fault::Replace { node }
            | Fault::DiskError { node } => vec![*node],
            Fault::KillAll
            | Fault::PowerCutAll { .. }
            | Fault::PowerCutDrive { .. }
            | Fault::RollingRestart => (1..=nodes).collect(),
            Fault::Both(one, other) => [one.nodes(nodes), other.nodes(nodes)].concat(),
            _ => Vec::new(),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spared = |spared: &Spared| match spared {
            Spared::Nothing => "all of its write cache lost",
            Spared::Some => "any sectors of its write cache lost",
            Spared::Everything => "its write cache intact",
        };
        match self {
            Fault::Calm => write!(f, "nothing"),
            Fault::Kill { node } => write!(f, "kill -9 of node {node}"),
            Fault::KillAll => write!(f, "kill -9 of all nodes at once"),
            Fault::PowerCut { node, spared: what } => {
                write!(f, "power cut of node {node}, {}", spared(what))
            }
            Fault::PowerCutAll { spared: what } => {
                write!(f, "power cut of all nodes at once, {}", spared(what))
            }
            Fault::PowerCutDrive { node, drive } => {
                write!(f, "power cut of all nodes, node {node} starts without drive {drive}")
            }
            Fault::Pause { node } => write!(f, "pause of node {node}"),
            Fault::Lead { node } => {
                write!(f, "pause of node {node}, then preferred leader election")
            }
            Fault::Isolate { node } => write!(f, "node {node} cut off from all nodes and clients"),
            Fault::Split { side } => write!(f, "nodes {side:?} cut off from the others"),
            Fault::OneWay { node, from } => {
                write!(f, "node {node} drops packets from nodes {from:?} (one-way)")
            }
            Fault::Bridge { between, left, right } => {
                write!(f, "nodes {left:?} and {right:?} cut off, node {between} reaches both")
            }
            Fault::FullDisk { node, left } => {
                write!(f, "disk of node {node} full except for {} KiB", left >> 10)
            }
            Fault::SlowDisk { node, delay_ms } => {
                write!(f, "disk of node {node} slower by {delay_ms} ms per request")
            }
            Fault::DiskError { node } => write!(f, "disk of node {node} fails to flush"),
            Fault::RollingRestart => write!(f, "rolling restart"),
            Fault::Move => write!(f, "reassignment of all partitions"),
            Fault::Vote { node } => write!(f, "node {node} is removed as a voter and added back"),
            Fault::Replace { node } => write!(f, "node {node} is replaced by an empty one"),
            Fault::Both(one, other) => write!(f, "{one}; and {other}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Fault;

    #[test]
    fn a_split_cuts_both_ways_and_leaves_the_clients_alone() {
        let split = Fault::Split { side: vec![2] };
        let mut cuts = split.cuts(3);
        cuts.sort_unstable();
        assert_eq!(cuts, [(1, 2), (2, 1), (2, 3), (3, 2)]);
    }

    #[test]
    fn an_isolated_node_is_also_cut_off_from_clients() {
        assert!(Fault::Isolate { node: 1 }.cuts(3).contains(&(1, 0)));
    }

    #[test]
    fn a_bridge_reaches_both_sides() {
        let bridge = Fault::Bridge { between: 2, left: vec![1], right: vec![3] };
        assert!(bridge.cuts(3).iter().all(|(a, b)| *a != 2 && *b != 2));
        assert_eq!(bridge.cuts(3).len(), 2);
    }

    #[test]
    fn a_one_way_cut_has_one_direction() {
        assert_eq!(Fault::OneWay { node: 1, from: vec![3] }.cuts(3), [(1, 3)]);
    }
}
