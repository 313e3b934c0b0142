//! The balancer's loop.
//!
//! Each round measures one interval in which no partition was being reassigned. A plan is first
//! only published. In mode `auto` the next round checks each of its moves against the new
//! measurement and begins those that are still useful, so nothing moves that was not shown, and a
//! short spike moves nothing. All moves of a plan begin in one metadata entry, whose index marks
//! them as the balancer's.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use balancer::Goal;
use config::{BalancerConfig, BalancerMode};
use context::{Images, ShardContext};
use metadata::{
    BalancerRecord, FormatVersion, Image, METADATA_SHARD, MetadataRecord, PartitionId, Placer,
};
use rpc::PeerId;
use runtime::sync::Semaphore;
use runtime::task::compute;
use runtime::time::{Instant, sleep, timeout, wall_clock_ms};

use super::measurement::{LoadMeter, Measurement};
use super::report::{BalancerReport, DescribeBalancer};
use super::survey::{PlannedMove, Survey, is_healthy, obstacle};
use crate::metadata_writer::{Change, MetadataWriter};
use crate::peers::Peers;

/// How often a cancellation is attempted while no image arrives.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The window of a measurement on request.
const WINDOW: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Plans and begins the moves that even out the load.
pub struct Balancer {
    shard: ShardContext,
    images: Images,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    meter: Rc<LoadMeter>,
    /// The current plan of the loop, and when it was made; on the controller.
    published: RefCell<Option<(Instant, BalancerReport)>>,
    /// The last report that was measured for a request, which concurrent requests share.
    requested: RefCell<Option<(Instant, BalancerReport)>>,
    requesting: Semaphore,
}

impl Balancer {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        meter: &Rc<LoadMeter>,
    ) -> Rc<Balancer> {
        let part = Rc::new(Balancer {
            shard: shard.clone(),
            images: images.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            meter: meter.clone(),
            published: RefCell::default(),
            requested: RefCell::default(),
            requesting: Semaphore::new(1),
        });
        peers.register(&part, async |_: DescribeBalancer, it: Rc<Self>| it.report().await);
        part
    }

    /// Runs as long as the metadata shard. It has no timer while the balancer is off.
    pub(crate) async fn run_balancer_loop(self: Rc<Self>) {
        let mut measurement = None;
        loop {
            self.cancel_unwanted_moves().await;
            if !self.is_active() {
                measurement = None;
                self.set_imbalance(|_| 0);
            }
            if !self.images.current().reassignments.is_empty() {
                let _ = timeout(RETRY_AFTER, self.images.next()).await;
            } else if self.is_active() {
                measurement = self.run_rounds(measurement).await;
                self.published.take();
                self.shard.metrics.balancer_planned_moves.set(0);
            } else {
                self.images.next().await;
            }
        }
    }

    fn is_active(&self) -> bool {
        let image = self.images.current();
        self.writer.leads_metadata()
            && image.format_version() >= FormatVersion::V5
            && BalancerConfig::of(image.defaults()).mode != BalancerMode::Off
    }

    /// Plans until a reassignment begins or the balancer stops here. Returns the last measurement.
    async fn run_rounds(&self, mut measurement: Option<Measurement>) -> Option<Measurement> {
        // Starts the first window.
        self.meter.measure(None).await;
        let mut published: Vec<PlannedMove> = Vec::new();
        while self.passes_quiet_interval().await {
            let mut survey = self.survey(self.meter.measure(measurement.take()).await).await;
            if BalancerConfig::of(survey.image.defaults()).mode == BalancerMode::Auto {
                survey.confirm(&published);
                if !survey.planner.moves().is_empty() {
                    self.begin_moves(survey.moves()).await;
                    return Some(survey.measurement);
                }
            }
            let (survey, report) = complete_plan(survey).await;
            let moves = survey.moves();
            let ids = |moves: &[PlannedMove]| moves.iter().map(|it| it.id).collect::<Vec<_>>();
            if ids(&moves) != ids(&published) {
                let copied_bytes: u64 = report.plan.iter().map(|it| it.copied_bytes).sum();
                tracing::info!(moves = moves.len(), copied_bytes, "the balancer's plan changed");
            }
            self.shard.metrics.balancer_plans.add(1);
            self.shard.metrics.balancer_planned_moves.set(moves.len() as u64);
            self.set_imbalance(|goal| super::report::percent(survey.loads.imbalance(goal)));
            self.published.replace(Some((Instant::now(), report)));
            (published, measurement) = (moves, Some(survey.measurement));
        }
        measurement
    }

    /// Builds the planner's model off the shard.
    async fn survey(&self, measurement: Measurement) -> Survey {
        let (image, now_ms) = (self.images.current(), wall_clock_ms());
        compute(move || Survey::new(image, measurement, now_ms)).await
    }

    fn set_imbalance(&self, percent: impl Fn(Goal) -> u64) {
        self.shard.metrics.balancer_leader_imbalance_percent.set(percent(Goal::Leaders));
        self.shard.metrics.balancer_traffic_imbalance_percent.set(percent(Goal::Traffic));
        self.shard.metrics.balancer_disk_imbalance_percent.set(percent(Goal::Disk));
    }

    /// Waits for one interval. Returns false as soon as a reassignment begins or the balancer stops.
    async fn passes_quiet_interval(&self) -> bool {
        let began = Instant::now();
        loop {
            let image = self.images.current();
            if !self.is_active() || !image.reassignments.is_empty() {
                return false;
            }
            let left =
                BalancerConfig::of(image.defaults()).interval.saturating_sub(began.elapsed());
            if left.is_zero() {
                return true;
            }
            let _ = timeout(left, self.images.next()).await;
        }
    }

    async fn begin_moves(&self, moves: Vec<PlannedMove>) {
        let now_ms = wall_clock_ms();
        match self.writer.change_metadata(move |image| begin(image, &moves, now_ms)).await {
            Ok(0) => {}
            Ok(moves) => {
                self.shard.metrics.balancer_moves.add(moves);
                tracing::info!(moves, "the balancer began to move partitions");
            }
            Err(error) => tracing::debug!(%error, "failed to begin the balancer's moves"),
        }
    }

    async fn cancel_unwanted_moves(&self) {
        if !self.writer.leads_metadata() || unwanted_moves(&self.images.current()).is_empty() {
            return;
        }
        let cancel = |image: &Image| {
            let records = unwanted_moves(image);
            Change { response: records.len() as u64, records }
        };
        if let Ok(moves @ 1..) = self.writer.change_metadata(cancel).await {
            self.shard.metrics.balancer_moves_cancelled.add(moves);
            tracing::info!(
                moves,
                "the balancer cancelled its moves: it was stopped, or a node is down"
            );
        }
    }

    async fn report(&self) -> Option<BalancerReport> {
        if !self.writer.leads_metadata() {
            return None;
        }
        if let Some((at, report)) = self.published.borrow().clone() {
            return Some(report.update(&self.images.current(), at, true));
        }
        let asked = Instant::now();
        let _alone = self.requesting.acquire(1).await;
        if self.requested.borrow().as_ref().is_none_or(|(at, _)| *at < asked) {
            self.meter.measure(None).await;
            sleep(WINDOW).await;
            let (_, report) =
                complete_plan(self.survey(self.meter.measure(None).await).await).await;
            self.requested.replace(Some((Instant::now(), report)));
        }
        let (at, report) = self.requested.borrow().clone()?;
        Some(report.update(&self.images.current(), at, false))
    }

    /// The controller's report; `None` if there is no controller, or if it does not respond. Format
    /// version 5 must be finalized.
    pub async fn describe(&self) -> Option<BalancerReport> {
        let image = self.images.current();
        assert!(image.format_version() >= FormatVersion::V5, "older nodes lack the call");
        let controller = if self.peers.is_clustered() { image.controller? } else { image.node };
        let to = PeerId { node: controller.0, shard: METADATA_SHARD };
        self.peers.call(to, DescribeBalancer, CALL_TIMEOUT).await?
    }
}

/// Searches off the shard, in steps between which requests get the compute thread.
async fn complete_plan(mut survey: Survey) -> (Survey, BalancerReport) {
    let mut continues = true;
    while continues {
        (continues, survey) = compute(move || (survey.planner.step(), survey)).await;
    }
    let report = BalancerReport::of(&survey);
    (survey, report)
}

/// The records that begin those moves which the newest image still allows, and their number.
fn begin(image: &Image, moves: &[PlannedMove], now_ms: i64) -> Change<u64> {
    let config = BalancerConfig::of(image.defaults());
    let may_move = config.mode == BalancerMode::Auto && obstacle(image).is_none();
    let (mut placer, mut begun, mut partitions) = (Placer::new(image), Vec::new(), Vec::new());
    for PlannedMove { id, from, replicas, slot, .. } in moves.iter().filter(|_| may_move) {
        let gets_replica = |node: &&_| !image.voters(*from).contains(node);
        if image.placement_by_id(*id).is_some_and(|now| now.group == *from && is_healthy(&now))
            && !image.balancer.is_held(*id, now_ms)
            && !replicas.iter().filter(gets_replica).any(|node| image.is_drained(*node))
            && let Some(to) = placer.place_in_slot(*from, replicas, *slot).filter(|to| to != from)
        {
            let PartitionId { topic, index } = *id;
            begun.push(MetadataRecord::BeginReassignment { topic, index, to, id: 0 });
            partitions.push(*id);
        }
    }
    let (mut records, response) = (placer.take_created(), begun.len() as u64);
    if response > 0 {
        let until_ms = now_ms.saturating_add(config.cooldown_ms);
        let own = [
            BalancerRecord::Round { id: 0, now_ms },
            BalancerRecord::Hold { partitions, until_ms },
        ];
        records.extend(own.map(MetadataRecord::Balancer));
        records.extend(begun);
    }
    Change { records, response }
}

/// The balancer's own reassignments that must not continue: the mode is no longer `auto`, or they
/// would wait for a fenced node.
fn unwanted_moves(image: &Image) -> Vec<MetadataRecord> {
    let mut own = image.reassignments.iter().filter(|(_, it)| image.balancer.owns(it)).peekable();
    let is_auto =
        own.peek().is_some() && BalancerConfig::of(image.defaults()).mode == BalancerMode::Auto;
    let unwanted = own
        .filter(|(_, it)| !is_auto || image.voters(it.to).iter().any(|node| !image.is_live(*node)));
    unwanted
        // An unclean election may have taken over the copy.
        .filter(|(id, _)| image.unclean.elected(**id).is_none())
        .map(|(id, _)| MetadataRecord::CancelReassignment { topic: id.topic, index: id.index })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use metadata::{NodeId, PartitionRecord, RaftGroupId, TopicId};

    #[test]
    fn a_planned_move_does_not_begin_once_a_replica_has_left_the_isr() {
        let properties = "node.id=1\nlog.dirs=/x\nmillrace.balancer.mode=auto";
        let (config, _) = config::NodeConfig::from_properties(properties).unwrap();
        let mut image = Image::empty("c", NodeId(1), 2, Arc::new(config.values));
        let (topic, from, replicas) =
            (TopicId([7; 16]), RaftGroupId(1), vec![NodeId(1), NodeId(2)]);
        let partitions = vec![PartitionRecord { group: from, epoch_base: 0 }];
        let records = [
            MetadataRecord::FinalizeFormat { version: FormatVersion::V5 },
            MetadataRecord::CreateRaftGroup { group: from, voters: replicas.clone() },
            MetadataRecord::CreateRaftGroup { group: RaftGroupId(2), voters: replicas.clone() },
            MetadataRecord::CreateTopic {
                topic,
                name: "t".to_owned(),
                partitions,
                configs: vec![],
            },
        ];
        records.iter().for_each(|record| image.apply(record).unwrap());
        let (id, goal) = (PartitionId { topic, index: 0 }, Goal::Leaders);
        let moves = [PlannedMove { id, from, replicas, slot: 1, goal, begins_swap: false }];
        image.groups[&from].leader = Some(NodeId(1));
        assert_eq!(begin(&image, &moves, 0).response, 1);
        image.groups[&from].isr = Some(Arc::from([NodeId(1)]));
        assert_eq!(begin(&image, &moves, 0).response, 0);
    }
}
