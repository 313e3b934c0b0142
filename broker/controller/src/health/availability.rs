//! The nodes and partitions that are down, and the step that brings them back.
//!
//! A step names first the remedy that loses nothing. These rules need no image, so that the CLI can
//! apply them to the Metadata response of a node whose release does not.

use std::collections::{BTreeMap, BTreeSet};

use metadata::staleness::{lacks_metadata_leader, working_leader};
use metadata::{Image, NodeId, PartitionPlacement};

use super::drives::{DrivesByNode, FAILED_DISKS, FULL_DISKS, STALLED_DISKS};
use super::names::Hosts;
use super::report::{Finding, Step, Summary, ids, named};
use super::service::{TopicService, Topics};
use crate::has_majority;

/// The kind under which a node reports the ids of the Raft groups that wait for records it has lost.
pub const WAITING_GROUPS: &str = "waiting-groups";
/// The kind under which a node warns that it cannot connect to nodes that others hear from.
pub const CUT_CONNECTIONS: &str = "cut-connections";

/// Whether a partition serves, and with all its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionHealth {
    InSync,
    UnderReplicated,
    /// It has no leader with a majority.
    Offline,
}

impl PartitionHealth {
    /// The health of a partition as far as the image shows it.
    pub fn of(image: &Image, placement: &PartitionPlacement) -> PartitionHealth {
        // Without a metadata leader, a node that has returned stays fenced.
        Replicas::of(image, placement)
            .health(|it| image.is_live(it) || lacks_metadata_leader(image))
    }
}

/// The replicas of one partition.
pub struct Replicas<'a> {
    pub leader: Option<NodeId>,
    /// As in Kafka, a replica that a reassignment is still adding does not count.
    pub assigned: &'a [NodeId],
    pub in_sync: &'a [NodeId],
    /// `min.insync.replicas`.
    pub in_sync_min: usize,
}

impl Replicas<'_> {
    pub(super) fn of<'a>(image: &Image, placement: &'a PartitionPlacement) -> Replicas<'a> {
        let leader = working_leader(image, placement);
        let configured = image.topic_by_id(placement.id.topic).map(|it| &it.config);
        let in_sync_min = configured.map_or(1, |it| it.min_insync_replicas as usize);
        Replicas { leader, assigned: &placement.replicas, in_sync: &placement.in_sync, in_sync_min }
    }

    fn lacks_min_in_sync(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        let in_sync = self.in_sync.iter().filter(|node| is_up(**node)).count();
        self.in_sync_min > 1 && in_sync < self.in_sync_min.min(self.assigned.len())
    }

    fn health(&self, is_up: impl Fn(NodeId) -> bool) -> PartitionHealth {
        // A leader that has just lost its majority has not stepped down yet, but commits nothing.
        if !self.leader.is_some_and(&is_up) || !has_majority(self.assigned, &is_up) {
            PartitionHealth::Offline
        } else if self.in_sync.iter().filter(|node| is_up(**node)).count() < self.assigned.len() {
            PartitionHealth::UnderReplicated
        } else {
            PartitionHealth::InSync
        }
    }
}

/// The state of the nodes. Set it before adding the partitions.
#[derive(Debug, Default)]
pub struct Availability {
    /// Whether a majority of the voters confirms a metadata leader.
    pub has_majority: bool,
    pub brokers: BTreeSet<NodeId>,
    /// Metadata voters that are no brokers.
    pub controllers: BTreeSet<NodeId>,
    /// Voters and joining nodes that the metadata does not have yet.
    pub unregistered: BTreeSet<NodeId>,
    pub fenced: BTreeSet<NodeId>,
    /// Nodes that do not respond.
    pub silent: BTreeSet<NodeId>,
    /// Nodes that run, but lack a connection to or from others.
    pub cut_off: BTreeSet<NodeId>,
    /// These nodes run, even if they are fenced.
    pub stalled_disks: DrivesByNode,
    pub failed_disks: DrivesByNode,
    pub full_disks: DrivesByNode,
    /// Nodes that report [`WAITING_GROUPS`].
    pub with_lost_runs: BTreeSet<NodeId>,
    pub maintenance: BTreeSet<NodeId>,
    pub hosts: Hosts,
    /// A running node and its data directory, through which the quorum can be rebuilt.
    pub survivor: Option<(NodeId, String)>,
    pub partitions: Partitions,
}

/// The partitions that [`Availability::add_partition`] has counted.
#[derive(Debug, Default)]
pub struct Partitions {
    count: usize,
    topics: BTreeMap<String, TopicService>,
    offline: Impaired,
    under_replicated: Impaired,
    offline_replicas: Impaired,
    /// Nodes that have left the cluster, and are still assigned replicas.
    removed_nodes: BTreeSet<NodeId>,
    /// Running nodes with offline replicas.
    nodes_with_failed_files: BTreeSet<NodeId>,
}

/// Partitions or replicas with the same problem.
#[derive(Debug, Default)]
struct Impaired {
    names: Vec<String>,
    /// The cause to resolve first; `None` if they only wait for an election or a catch-up.
    cause: Option<Cause>,
}

impl Impaired {
    fn add(&mut self, name: String, cause: Option<Cause>) {
        self.names.push(name);
        self.cause = self.cause.max(cause);
    }
}

/// Why a replica does not serve; the most urgent comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    LostRun,
    CutOff,
    FullDisk,
    NodeRemoved,
    FailedFiles,
    HungDisk,
    NodeDown,
}

impl Availability {
    /// Counts a partition. `offline` are its replicas whose node is fenced or whose files have failed.
    pub fn add_partition(
        &mut self,
        topic: &str,
        index: i32,
        replicas: &Replicas<'_>,
        offline: &[NodeId],
    ) {
        self.partitions.count += 1;
        for node in offline {
            let cause = self.cause_on(*node, offline);
            let all = &mut self.partitions;
            all.offline_replicas.add(format!("{topic}-{index} on node {}", node.0), cause);
            all.removed_nodes.extend((cause == Some(Cause::NodeRemoved)).then_some(node));
            all.nodes_with_failed_files.extend((cause == Some(Cause::FailedFiles)).then_some(node));
        }
        let is_up = |node| !self.is_down(node) && !self.is_removed(node, offline);
        let cause = || replicas.assigned.iter().filter_map(|it| self.cause_on(*it, offline)).max();
        let (health, lacks_min) = (replicas.health(is_up), replicas.lacks_min_in_sync(is_up));
        let cause = if health == PartitionHealth::InSync { None } else { cause() };
        let counts = self.partitions.topics.entry(topic.to_owned());
        let counts = counts.or_insert_with(|| TopicService::named(topic));
        counts.partitions += 1;
        let impaired = match health {
            PartitionHealth::InSync => return,
            PartitionHealth::UnderReplicated => {
                counts.read_only += usize::from(lacks_min);
                &mut self.partitions.under_replicated
            }
            PartitionHealth::Offline => {
                counts.offline += 1;
                &mut self.partitions.offline
            }
        };
        impaired.add(format!("{topic}-{index}"), cause);
    }

    /// Without a majority, a node that has returned stays fenced.
    fn is_down(&self, node: NodeId) -> bool {
        self.silent.contains(&node) || self.has_majority && self.fenced.contains(&node)
    }

    fn is_removed(&self, node: NodeId, offline: &[NodeId]) -> bool {
        offline.contains(&node) && !self.brokers.contains(&node)
    }

    fn nodes_down(&self) -> BTreeSet<NodeId> {
        self.silent.union(&self.fenced).copied().filter(|node| self.is_down(*node)).collect()
    }

    fn cause_on(&self, node: NodeId, offline: &[NodeId]) -> Option<Cause> {
        if self.stalled_disks.contains(node) {
            Some(Cause::HungDisk)
        } else if self.silent.contains(&node) || self.fenced.contains(&node) {
            Some(Cause::NodeDown)
        } else if self.is_removed(node, offline) {
            Some(Cause::NodeRemoved)
        } else if self.full_disks.contains(node) {
            Some(Cause::FullDisk)
        } else if offline.contains(&node) {
            Some(Cause::FailedFiles)
        } else if self.has_majority && self.cut_off.contains(&node) {
            Some(Cause::CutOff)
        } else {
            self.with_lost_runs.contains(&node).then_some(Cause::LostRun)
        }
    }

    /// The problems, causes before their effects.
    pub fn summary(&self) -> Summary {
        let Partitions { offline, under_replicated, offline_replicas, .. } = &self.partitions;
        let fenced_brokers = &self.fenced & &self.brokers;
        let unreachable = &self.nodes_down() - &fenced_brokers;
        let of_nodes = |kind, title, nodes: &BTreeSet<NodeId>, cause| {
            Some(self.hosts.listing(kind, title, nodes)?.with(&self.step(Some(cause))))
        };
        let of_nodes_down = |kind, title, nodes: &BTreeSet<NodeId>| {
            let cause = nodes.iter().filter_map(|node| self.cause_on(*node, &[])).max()?;
            of_nodes(kind, title, nodes, cause)
        };
        let of_drives = |kind, title, drives: &DrivesByNode, step: Step| {
            Some(drives.listing(kind, title, &self.hosts)?.with(&step))
        };
        let stalled = of_drives(
            STALLED_DISKS,
            "nodes whose disk hangs",
            &self.stalled_disks,
            self.step(Some(Cause::HungDisk)),
        );
        // The clients of a fenced node have moved to other nodes.
        let stalls_clients = !self.stalled_disks.nodes().is_subset(&self.fenced);
        let replace_drives = Step::wait_after(&format!(
            "mount the failed drive of {} again, or replace it (see Disks in the manual)",
            named(&self.failed_disks.nodes())
        ));
        let of_partitions = |kind, title, Impaired { names, cause }: &Impaired| {
            Some(Finding::of_partitions(kind, title, names.clone())?.with(&self.step(*cause)))
        };
        let critical = |finding| Finding { critical: true, ..finding };
        let cut_off = "nodes that are cut off from other nodes";
        let problems = [
            stalled.map(|it| Finding { critical: stalls_clients, ..it }),
            self.lost_majority().map(critical),
            of_nodes_down("fenced-nodes", "fenced nodes", &fenced_brokers),
            of_nodes_down("unreachable-nodes", "nodes that do not respond", &unreachable),
            self.unregistered_nodes(),
            of_nodes("stale-nodes", cut_off, &self.nodes_cut_off(), Cause::CutOff),
            of_drives(
                FAILED_DISKS,
                "nodes with a failed drive",
                &self.failed_disks,
                replace_drives,
            ),
            of_drives(
                FULL_DISKS,
                "nodes whose disk is nearly full",
                &self.full_disks,
                self.step(Some(Cause::FullDisk)),
            )
            .map(critical),
            of_partitions("offline-partitions", "partitions without a working leader", offline)
                .map(critical),
            of_partitions(
                "under-replicated-partitions",
                "under-replicated partitions",
                under_replicated,
            ),
            of_partitions("offline-replicas", "offline replicas", offline_replicas),
        ];
        Summary {
            nodes: self.brokers.len() + self.controllers.len(),
            partitions: self.partitions.count,
            offline_partitions: offline.names.len(),
            under_replicated_partitions: under_replicated.names.len(),
            nodes_down: self.nodes_down().iter().map(|node| node.0).collect(),
            maintenance: self.maintenance.iter().map(|node| node.0).collect(),
            hosts: self.hosts.clone(),
            topics: Some(Topics::of(&self.partitions.topics)),
            problems: problems.into_iter().flatten().collect(),
        }
    }

    /// Without a majority every node is stale. A node that is down or hangs is named as such.
    fn nodes_cut_off(&self) -> BTreeSet<NodeId> {
        let is_named = |node| self.is_down(node) || self.stalled_disks.contains(node);
        self.cut_off.iter().copied().filter(|it| self.has_majority && !is_named(*it)).collect()
    }

    fn lost_majority(&self) -> Option<Finding> {
        let message = "no majority of the metadata voters responds; other findings may be stale, \
                       because this node cannot know whether the others are down or have continued \
                       without it";
        (!self.has_majority).then(|| {
            Finding::new("no-metadata-majority", message.to_owned(), Vec::new())
                .with(&self.step_for_nodes_down())
        })
    }

    fn unregistered_nodes(&self) -> Option<Finding> {
        let (title, nodes) = ("nodes that have not registered yet", &self.unregistered);
        let step = Step::wait_after(&format!("let {} start", named(nodes)));
        Some(Finding::listing("unregistered-nodes", title, ids(nodes))?.with(&step))
    }

    fn step(&self, cause: Option<Cause>) -> Step {
        let Partitions { removed_nodes, nodes_with_failed_files, .. } = &self.partitions;
        match cause {
            None => Step::wait_after("let the replicas elect their leaders and catch up"),
            Some(Cause::LostRun) => supply_lost_runs(),
            Some(Cause::CutOff) => Step::wait_after(&format!(
                "repair the network between {} and the other nodes",
                named(&self.nodes_cut_off())
            )),
            Some(Cause::FullDisk) => Step::new(
                format!(
                    "grow the full volume of {}, or move replicas off it; find the drive with",
                    named(&self.full_disks.nodes())
                ),
                "drive list",
            ),
            Some(Cause::FailedFiles) => Step::new(
                format!(
                    "fix the cause that the line `replica is offline` names in the log of {}; the \
                     only replica of a partition needs its old drive back, even if that is replaced \
                     (see Disks in the manual); find a failed drive with",
                    named(nodes_with_failed_files)
                ),
                "drive list",
            ),
            Some(Cause::NodeRemoved) => recover(
                format!(
                    "start a new broker if too few are left to take the replicas of {}, and run",
                    named(removed_nodes)
                ),
                removed_nodes,
            ),
            Some(Cause::HungDisk) => Step::wait_after(&format!(
                "repair the storage that hangs on {} (see the kernel log there)",
                named(&self.stalled_disks.nodes())
            )),
            Some(Cause::NodeDown) => self.step_for_nodes_down(),
        }
    }

    fn step_for_nodes_down(&self) -> Step {
        // A restart would hang too, and the node returns by itself with its records.
        let stalled = self.stalled_disks.nodes();
        let down = &self.nodes_down() - &stalled;
        if down.is_empty() && !stalled.is_empty() {
            return self.step(Some(Cause::HungDisk));
        }
        if down.is_empty() {
            return Step::wait_after(
                "start the metadata voters or repair the network between them",
            );
        }
        // A node in maintenance is meant to return, and one that is not fenced cannot be given up.
        // Without a majority, neither state can change.
        let is_early = !down.is_subset(&self.fenced) || !down.is_disjoint(&self.maintenance);
        let start = format!("start or reconnect {}", named(&down));
        if self.has_majority && is_early {
            return Step::wait_after(&start);
        }
        let lost = if down.len() == 1 { "it is" } else { "they are" };
        let run = format!("{start}; only if {lost} lost for good and switched off, run");
        match &self.survivor {
            _ if self.has_majority => recover(run, &down),
            None => recover(format!("{run} on the host of a surviving node"), &down),
            Some((node, dir)) => recover(format!("{run} on the host of node {}", node.0), &down)
                .with_option("--data-dir", dir),
        }
    }
}

pub(super) fn supply_lost_runs() -> Step {
    Step::wait_after("bring back the files or the nodes that the Raft groups wait for")
}

/// The command shows its plan, and asks before it loses a record.
fn recover(preparation: String, nodes: &BTreeSet<NodeId>) -> Step {
    Step::new(preparation, format!("cluster recover --lost-nodes {}", ids(nodes).join(",")))
}
