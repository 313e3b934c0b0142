//! The drives that the nodes report as hung, failed or full.
//!
//! The subjects of such a report are paths. A node names itself instead if it knows no single drive,
//! as do releases before 0.5.

use std::collections::{BTreeMap, BTreeSet};

use metadata::NodeId;

use super::names::Hosts;
use super::report::{AffectedDrive, Finding, ids};

/// The kind under which a node reports drives that complete no writes, or that it has withdrawn.
pub const STALLED_DISKS: &str = "stalled-disks";
/// The kind under which a node reports drives that are offline or return errors.
pub const FAILED_DISKS: &str = "failed-disks";
/// The kind under which a node reports drives that are below their reserve.
pub const FULL_DISKS: &str = "full-disks";
/// The kind under which a node warns of drives that take long to sync a small write.
pub const SLOW_DISKS: &str = "slow-disks";

/// The nodes that have one kind of problem, with the paths of their drives.
#[derive(Debug, Default)]
pub struct DrivesByNode(BTreeMap<NodeId, BTreeSet<String>>);

impl DrivesByNode {
    pub(super) fn add(&mut self, node: NodeId, reported: &Finding) {
        let paths = reported.affected.iter().filter(|it| **it != node.0.to_string());
        self.0.entry(node).or_default().extend(paths.cloned());
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    pub(super) fn nodes(&self) -> BTreeSet<NodeId> {
        self.0.keys().copied().collect()
    }

    /// A finding that names every node and drive, if there is any.
    pub(super) fn listing(&self, kind: &str, title: &str, hosts: &Hosts) -> Option<Finding> {
        let name = |(node, paths): (&NodeId, &BTreeSet<String>)| {
            hosts.label_with(*node, &Vec::from_iter(paths.iter().cloned()).join(", "))
        };
        let names = Vec::from_iter(self.0.iter().map(name));
        let message = format!("{title} ({}): {}", names.len(), names.join(", "));
        let drives = self.0.iter().flat_map(|(node, paths)| drives_of(*node, paths)).collect();
        let finding = Finding { drives, ..Finding::new(kind, message, ids(self.0.keys())) };
        (!names.is_empty()).then_some(finding)
    }
}

/// For nodes whose drives are not known.
impl FromIterator<NodeId> for DrivesByNode {
    fn from_iter<T: IntoIterator<Item = NodeId>>(nodes: T) -> DrivesByNode {
        DrivesByNode(nodes.into_iter().map(|node| (node, BTreeSet::new())).collect())
    }
}

pub(super) fn drives_of<'a>(
    node: NodeId,
    paths: impl IntoIterator<Item = &'a String>,
) -> Vec<AffectedDrive> {
    paths.into_iter().map(|path| AffectedDrive { node: node.0, path: path.clone() }).collect()
}
