//! Turns an image and the responses of the nodes into the health report.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Image, NodeId, RaftGroupId};

use super::availability::{Availability, Replicas, WAITING_GROUPS, supply_lost_runs};
use super::drives::{DrivesByNode, FAILED_DISKS, FULL_DISKS, SLOW_DISKS, STALLED_DISKS, drives_of};
use super::intent;
use super::names::Hosts;
use super::report::{Finding, Report, Step};
use crate::QuorumSize;

/// What a node knows besides its image. A node that was not asked counts as the image has it.
#[derive(Debug, Default)]
pub struct Survey {
    /// Whether a majority of the voters confirms a metadata leader.
    pub has_majority: bool,
    pub voters: Vec<NodeId>,
    /// The nodes that follow the metadata log without a vote.
    pub observers: Vec<NodeId>,
    pub responses: BTreeMap<NodeId, NodeState>,
    /// Nodes that were asked, and show no sign of life.
    pub silent: BTreeSet<NodeId>,
    /// A data directory of the node that makes the report.
    pub data_dir: Option<String>,
    /// The address that an empty node needs, because no node in its configuration survives.
    pub missing_seed: Option<String>,
}

/// What is known about a running node.
#[derive(Debug, Default)]
pub struct NodeState {
    pub problems: Vec<Finding>,
    pub warnings: Vec<Finding>,
    pub may_be_stale: bool,
    /// See [`metadata::staleness::groups_in_doubt`]. Older releases report none.
    pub groups_in_doubt: Vec<RaftGroupId>,
    pub is_controller: bool,
    pub voters_intended: usize,
}

impl NodeState {
    /// Whether a drive of the node hangs, or the node has withdrawn.
    pub fn has_stalled_disk(&self) -> bool {
        self.problems.iter().any(|it| it.kind == STALLED_DISKS)
    }
}

/// The health of the cluster. Visits every partition, so call it off the shard.
pub fn assess(image: &Image, mut size: QuorumSize, mut survey: Survey) -> Report {
    discount_waiting_groups(&mut survey);
    let availability = availability(image, &survey);
    let (mut of_nodes, mut warnings, mut candidates) = (Vec::new(), Vec::new(), Vec::new());
    for (node, state) in survey.responses {
        let is_fit = !state.may_be_stale && !state.has_stalled_disk();
        if state.is_controller && is_fit && !image.is_drained(node) {
            candidates.push(node);
        }
        size.intended = size.intended.max(state.voters_intended);
        let label = availability.hosts.label(node);
        let name = |it: Finding| {
            let message = format!("node {label}: {}", it.message);
            Finding { message, node: Some(node.0), ..it }
        };
        let is_listed =
            |it: &Finding| [STALLED_DISKS, FAILED_DISKS, FULL_DISKS].contains(&&*it.kind);
        let problems = state.problems.into_iter().filter(|it| !is_listed(it));
        of_nodes.extend(problems.map(name).map(with_step));
        let with_drives = |it: Finding| match it.kind == SLOW_DISKS {
            true => Finding { drives: drives_of(node, &it.affected), ..it },
            false => it,
        };
        warnings.extend(state.warnings.into_iter().map(name).map(with_drives));
    }
    warnings.extend(intent::unfinished_restores(image));
    warnings.extend(intent::pending_classes(image));
    warnings.extend(intent::two_replicas(image));
    warnings.extend(intent::rack_majorities(image));
    let spares = candidates.iter().copied().filter(|node| !survey.voters.contains(node));
    let spare = spares.min_by_key(|node| image.is_in_maintenance(*node));
    let reinstall = intent::reinstall(image, survey.missing_seed);
    let of_cluster = [
        intent::too_few_voters(image, size, spare, reinstall.clone()),
        intent::too_few_replicas(image, reinstall),
        intent::lost_group_offsets(image),
        intent::unknown_leader_racks(image),
    ];
    let stale = availability.cut_off.union(&availability.silent).filter(|it| image.is_live(**it));
    Report {
        availability: Some(availability.summary()),
        problems: of_cluster.into_iter().flatten().chain(of_nodes).collect(),
        warnings,
        stale_nodes: stale.map(|node| node.0).collect(),
        voters_intended: size.intended,
        voter_candidates: candidates.iter().map(|node| node.0).collect(),
    }
}

/// A group that waits for lost records is silent on every node, which is no fault of the network.
fn discount_waiting_groups(survey: &mut Survey) {
    let problems = survey.responses.values().flat_map(|state| &state.problems);
    let ids = problems.filter(|it| it.kind == WAITING_GROUPS).flat_map(|it| &it.affected);
    let waiting = BTreeSet::from_iter(ids.filter_map(|id| id.parse().ok().map(RaftGroupId)));
    for state in survey.responses.values_mut().filter(|it| !it.groups_in_doubt.is_empty()) {
        state.may_be_stale = state.groups_in_doubt.iter().any(|group| !waiting.contains(group));
    }
}

fn availability(image: &Image, survey: &Survey) -> Availability {
    let reporting = |condition: fn(&NodeState) -> bool| {
        survey.responses.iter().filter(|(_, it)| condition(it)).map(|(node, _)| *node).collect()
    };
    let drives = |kind: &str| {
        let mut drives = DrivesByNode::default();
        for (node, state) in &survey.responses {
            state.problems.iter().filter(|it| it.kind == kind).for_each(|it| drives.add(*node, it));
        }
        drives
    };
    let brokers: BTreeSet<NodeId> = image.brokers().map(|(node, _)| *node).collect();
    let voters: BTreeSet<NodeId> = survey.voters.iter().copied().collect();
    // A removed node follows the log until it learns of its removal.
    let joining = survey.observers.iter().filter(|node| !image.removed.contains_key(*node));
    let unregistered = joining.chain(&voters).filter(|node| !image.nodes.contains_key(*node));
    // Nothing depends on a dedicated controller without a vote.
    let fenced =
        brokers.union(&voters).filter(|id| image.nodes.get(*id).is_some_and(|it| it.fenced));
    let mut availability = Availability {
        has_majority: survey.has_majority,
        controllers: &voters - &brokers,
        unregistered: unregistered.copied().collect(),
        fenced: fenced.copied().collect(),
        brokers,
        silent: survey.silent.clone(),
        cut_off: reporting(|it| it.may_be_stale),
        stalled_disks: drives(STALLED_DISKS),
        failed_disks: drives(FAILED_DISKS),
        full_disks: drives(FULL_DISKS),
        with_lost_runs: reporting(|it| it.problems.iter().any(|it| it.kind == WAITING_GROUPS)),
        maintenance: image.nodes_in_maintenance().collect(),
        hosts: Hosts::of(image),
        survivor: survey.data_dir.clone().map(|dir| (image.node, dir)),
        partitions: Default::default(),
    };
    for topic in image.topics() {
        for placement in (0..).map_while(|index| image.placement(topic, index)) {
            let (replicas, offline) =
                (Replicas::of(image, &placement), image.offline_replicas(&placement));
            availability.add_partition(&topic.name, placement.id.index, &replicas, &offline);
        }
    }
    availability
}

/// Adds the step to a problem that a node has reported. The message has the details, and any
/// command that gives up records.
fn with_step(problem: Finding) -> Finding {
    let step = match problem.kind.as_str() {
        WAITING_GROUPS => supply_lost_runs(),
        "store-failing" => Step::wait_after("make the object store available again"),
        "store-not-configured" => Step::wait_after("restart the node with an object store"),
        "missing-objects" => Step::wait_after("put the missing objects back"),
        "incomplete-uploads" => Step::wait_after("put an intact copy of the segment back"),
        "unknown-objects" => Step::new(
            "restore the unknown records that you need before you clean the store; list them with",
            "store clean --dry-run",
        ),
        _ => return problem,
    };
    problem.with(&step)
}
