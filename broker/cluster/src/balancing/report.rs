//! The balancer's state, the load and the plan, as `millrace cluster balancer` shows them.
//!
//! Any node asks the controller. While the loop has no current plan, the controller measures for a
//! second and plans on the spot, so the report also works with the balancer off.

use balancer::{Goal, Load};
use config::{BalancerConfig, BalancerMode};
use metadata::{Image, NodeId, PartitionId};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use super::survey::{PlannedMove, Survey, obstacle};
use crate::methods::Method;
use crate::peers::PeerCall;

/// The field names are those of the command's JSON output.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BalancerReport {
    mode: String,
    /// What the balancer is doing, as a phrase.
    status: String,
    controller: i32,
    /// The time since the load was measured.
    age_ms: u64,
    imbalance_percent: Imbalance,
    nodes: Vec<NodeReport>,
    pub(super) plan: Vec<MoveReport>,
    /// The balancer's reassignments in progress.
    moving: Vec<MoveReport>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Imbalance {
    leaders: u64,
    traffic: u64,
    disk: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct NodeReport {
    node: i32,
    rack: Option<String>,
    is_drained: bool,
    total: LoadChange,
    shards: Vec<LoadChange>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct LoadChange {
    now: LoadReport,
    planned: LoadReport,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct LoadReport {
    leaders: u64,
    bytes_per_second: u64,
    size_bytes: u64,
}

/// A partition that moves to other nodes or to another shard.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MoveReport {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    target: Vec<i32>,
    shard: usize,
    target_shard: usize,
    /// The goal of a move in the balancer's plan.
    goal: Option<String>,
    pub(super) copied_bytes: u64,
}

impl MoveReport {
    /// The move of a partition to a slot of `target`; `None` if the partition does not exist.
    pub fn new(
        image: &Image,
        id: PartitionId,
        target: &[NodeId],
        slot: usize,
    ) -> Option<MoveReport> {
        let from = image.group_of(id)?;
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        Some(MoveReport {
            topic: image.topic_by_id(id.topic)?.name.to_string(),
            partition: id.index,
            replicas: ids(image.voters(from)),
            target: ids(target),
            shard: image.slot_of(from),
            target_shard: slot,
            goal: None,
            copied_bytes: 0,
        })
    }

    fn planned(survey: &Survey, step: &PlannedMove) -> Option<MoveReport> {
        let report = MoveReport::new(&survey.image, step.id, &step.replicas, step.slot)?;
        let copies = report.target.iter().filter(|node| !report.replicas.contains(node)).count();
        let size_bytes = survey.measurement.partitions.get(&step.id).map_or(0, |it| it.size_bytes);
        let (goal, copied_bytes) = (Some(step.goal.name().to_owned()), copies as u64 * size_bytes);
        Some(MoveReport { goal, copied_bytes, ..report })
    }
}

pub(super) fn percent(fraction: f64) -> u64 {
    (100.0 * fraction).round() as u64
}

fn load_change((now, planned): (Load, Load)) -> LoadChange {
    let report = |load: Load| {
        let [leaders, bytes_per_second, size_bytes] = load.map(|value| value.round() as u64);
        LoadReport { leaders, bytes_per_second, size_bytes }
    };
    LoadChange { now: report(now), planned: report(planned) }
}

/// Names a node that is too full for copies, if the plan is empty in spite of an imbalance.
fn lack_of_space(survey: &Survey) -> Option<String> {
    if !survey.planner.moves().is_empty() || survey.loads.cost() == 0.0 || survey.nodes.len() < 2 {
        return None;
    }
    let percent = BalancerConfig::of(survey.image.defaults()).disk_reserve_percent;
    let mut disks = survey.measurement.disks.iter();
    let (node, _) = disks.find(|(_, disk)| !disk.has_space_for(0, percent))?;
    Some(format!(
        "no move would improve the balance; node {} gets no replicas because less than {percent}% \
         of its disk is free (millrace.balancer.disk.reserve.percent)",
        node.0
    ))
}

impl BalancerReport {
    /// The load and the plan. The status is set only for what the image does not show.
    pub(super) fn of(survey: &Survey) -> BalancerReport {
        let (now, planned) = (&survey.loads, survey.planner.loads());
        let nodes =
            survey.planner.model().nodes.iter().enumerate().map(|(index, node)| NodeReport {
                node: survey.nodes[index].0,
                rack: node.rack.clone(),
                is_drained: node.is_drained,
                total: load_change((now.node(index), planned.node(index))),
                shards: now.shards(index).zip(planned.shards(index)).map(load_change).collect(),
            });
        let [leaders, traffic, disk] = Goal::ALL.map(|goal| percent(now.imbalance(goal)));
        let silent = survey.measurement.silent;
        BalancerReport {
            status: silent
                .map(|node| format!("paused: node {} does not report its load", node.0))
                .or_else(|| lack_of_space(survey))
                .unwrap_or_default(),
            controller: survey.image.node.0,
            imbalance_percent: Imbalance { leaders, traffic, disk },
            nodes: nodes.collect(),
            plan: survey.moves().iter().filter_map(|it| MoveReport::planned(survey, it)).collect(),
            ..BalancerReport::default()
        }
    }

    /// Adds what has happened since the measurement.
    pub(super) fn update(
        mut self,
        image: &Image,
        measured: Instant,
        is_published: bool,
    ) -> BalancerReport {
        let mode = BalancerConfig::of(image.defaults()).mode;
        let own = image.reassignments.iter().filter(|(_, it)| image.balancer.owns(it));
        self.moving = own
            .filter_map(|(id, it)| {
                MoveReport::new(image, *id, image.voters(it.to), image.slot_of(it.to))
            })
            .collect();
        self.status = match (obstacle(image), mode) {
            _ if !self.moving.is_empty() => format!("moving {} partitions", self.moving.len()),
            (Some(obstacle), _) => format!("paused: {obstacle}"),
            _ if !self.status.is_empty() => self.status,
            _ if self.plan.is_empty() => "no move would improve the balance".to_owned(),
            (None, BalancerMode::Auto) if is_published => "executes the plan next".to_owned(),
            (None, BalancerMode::Auto) => "measuring; the plan is a preview".to_owned(),
            (None, _) => "only mode auto executes the plan".to_owned(),
        };
        BalancerReport {
            mode: mode.name().to_owned(),
            age_ms: measured.elapsed().as_millis() as u64,
            ..self
        }
    }
}

/// Asks the controller's metadata shard for its report.
#[derive(Serialize, Deserialize)]
pub(super) struct DescribeBalancer;

impl PeerCall for DescribeBalancer {
    const METHOD: Method = Method::DescribeBalancer;
    /// `None` if the node is not the controller.
    type Response = Option<BalancerReport>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_report_are_unchanged() {
        let load = || load_change(([1.0, 2.0, 3.0], [4.0, 5.0, 6.0]));
        let step = MoveReport {
            topic: "t".to_owned(),
            partition: 1,
            replicas: vec![1],
            target: vec![2],
            shard: 3,
            target_shard: 4,
            goal: None,
            copied_bytes: 5,
        };
        let report = BalancerReport {
            mode: "m".to_owned(),
            status: "s".to_owned(),
            controller: 1,
            age_ms: 3,
            imbalance_percent: Imbalance { leaders: 4, traffic: 5, disk: 6 },
            nodes: vec![NodeReport {
                node: 1,
                rack: None,
                is_drained: true,
                total: load(),
                shards: vec![load()],
            }],
            plan: vec![step],
            moving: Vec::new(),
        };
        let golden: [&[u8]; 3] = [
            b"\x01m\x01s\x02\x03\x04\x05\x06",
            &[1, 2, 0, 1, 1, 2, 3, 4, 5, 6, 1, 1, 2, 3, 4, 5, 6],
            b"\x01\x01t\x02\x01\x02\x01\x04\x03\x04\0\x05\0",
        ];
        assert_eq!(postcard::to_vec(&report).unwrap(), golden.concat());
    }
}
