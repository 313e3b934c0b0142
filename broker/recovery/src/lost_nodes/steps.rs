//! Plans a recovery, and executes it.
//!
//! Lives on: the metadata shard; the others forward to it.
//!
//! The lost voters are removed first, because a node's id must not be free while it has a vote. One
//! change of the metadata then does all that is irreversible, and records what remains to be done.
//! The caller commits that change, so that a client's is audited. Every step can be repeated.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use cluster::unclean::{RecoveryError, recover, stranded};
use cluster::{
    Change, Choice, ClusterShard, QuorumMonitor, RecoveryPlan, Stored, Surveyor, Survivor,
    Vacancies,
};
use context::{Images, Router, ShardContext, Sharded};
use futures_util::future::LocalBoxFuture;
use metadata::{
    FormatVersion, Image, METADATA_SHARD, MetadataRecord, NodeId, RedundancyRecord, UncleanRecord,
};
use runtime::task::compute;
use runtime::time::wall_clock_ms;
use serde::Deserialize;
use serde_json::{Value, json};

use super::report::{add_progress, report};
use crate::quorum::QuorumSurveyor;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// What an operator has asked for.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct RecoveryOptions {
    /// The nodes to expel.
    pub lost_nodes: BTreeSet<NodeId>,
    /// Partitions of which nothing survives begin again, empty.
    #[serde(default)]
    pub recreates_empty: bool,
    /// Partitions continue from their replicas even if the object store cannot be read.
    #[serde(default)]
    pub is_without_store: bool,
}

/// A plan, with the metadata for which it was made.
#[derive(Clone)]
pub struct PreparedRecovery {
    image: Arc<Image>,
    plan: Arc<RecoveryPlan>,
    lost: BTreeSet<NodeId>,
    /// Later restore points lack the groups of a recreated coordinator. `None` without a store.
    until_ms: Option<i64>,
    /// From before the removals, two of which look like a reduction of the quorum.
    voters_intended: usize,
}

impl PreparedRecovery {
    /// The change that expels the nodes, and begins the elections.
    pub fn change(
        &self,
    ) -> impl FnOnce(&Image) -> Change<Result<usize, RecoveryError>> + Send + use<> {
        let this = self.clone();
        move |image| {
            let mut change = recover(image, &this.lost, &this.plan.elections);
            if change.response.is_ok() && this.voters_intended > image.redundancy.voters() {
                let count = u16::try_from(this.voters_intended).unwrap_or(u16::MAX);
                change.records.push(MetadataRecord::Redundancy(RedundancyRecord::Voters { count }));
            }
            if change.response.is_ok() && image.format_version() >= FormatVersion::V14 {
                let lost = this.lost_offsets(image).into_iter();
                change.records.extend(lost.map(MetadataRecord::Unclean));
            }
            change
        }
    }

    /// The records that a restore of lost group offsets needs.
    fn lost_offsets(&self, image: &Image) -> Vec<UncleanRecord> {
        let Some(until_ms) = self.until_ms else { return Vec::new() };
        let elected = BTreeSet::from_iter(self.plan.elections.iter().map(|it| it.id));
        let (mut lost, mut ends) = (Vec::new(), Vec::new());
        for &Choice { id, from, survivor } in &self.plan.stranded {
            // Another operator's recovery may have ended since the plan.
            let topic = image.topic_by_id(id.topic).filter(|_| image.group_of(id) == Some(from));
            let Some(topic) = topic else { continue };
            if *topic.name == *OFFSETS_TOPIC && survivor == Survivor::None {
                lost.push(UncleanRecord::OffsetsLost { index: id.index, until_ms });
            } else if !topic.internal && elected.contains(&id) {
                let end = match (survivor, self.plan.stored.get(&id)) {
                    (Survivor::Replica(_, survey), _) => survey.high_watermark,
                    (_, Some(Stored::Until(end))) => *end,
                    _ => 0,
                };
                ends.push(UncleanRecord::Recovered { partition: id, end });
            }
        }
        if !lost.is_empty() || !image.unclean.lost_offsets.is_empty() {
            lost.extend(ends);
        }
        lost
    }
}

/// Gives up lost nodes.
pub struct LostNodes {
    /// Plans the rebuild of the quorum, which must come first if it has lost its majority.
    pub quorum: Rc<QuorumSurveyor>,
    shard: ShardContext,
    images: Images,
    monitor: Rc<QuorumMonitor>,
    surveyor: Rc<Surveyor>,
    vacancies: Rc<Vacancies>,
}

impl LostNodes {
    pub(crate) fn new(cluster: &ClusterShard, quorum: &Rc<QuorumSurveyor>) -> Rc<LostNodes> {
        let ClusterShard { replicas, quorum: monitor, surveyor, vacancies, .. } = cluster;
        let (shard, images) = (&replicas.shard, &replicas.images);
        let part = context::part!(LostNodes: quorum, shard, images, monitor, surveyor, vacancies);
        shard.router.register(part)
    }

    /// Plans the recovery. If it `executes`, this also removes the lost voters, and the caller commits
    /// [`PreparedRecovery::change`] next.
    ///
    /// # Errors
    /// [`RecoveryError`]; no record is lost yet.
    pub fn prepare(
        self: &Rc<Self>,
        options: RecoveryOptions,
        executes: bool,
    ) -> LocalBoxFuture<'_, Result<PreparedRecovery, RecoveryError>> {
        let RecoveryOptions { lost_nodes: lost, recreates_empty, is_without_store } = options;
        Box::pin(self.on(METADATA_SHARD, move |there| async move {
            let quorum = there.monitor.describe_quorum().await.ok_or(RecoveryError::NoQuorum)?;
            let (image, voters_intended) = (there.images.current(), there.vacancies.intended());
            stranded(&image, &lost)?;
            let plan = there.surveyor.plan(&lost, recreates_empty, is_without_store).await?;
            let has_points =
                image.remote_directory.is_some() && image.format_version() >= FormatVersion::V12;
            let until_ms = has_points.then(wall_clock_ms);
            if executes {
                // A fenced node cannot become a voter again before the change is committed.
                there.vacancies.vacate(&quorum, &lost).await?;
            }
            Ok(PreparedRecovery { image, plan: Arc::new(plan), lost, until_ms, voters_intended })
        }))
    }

    /// The report. If the recovery `was_executed`, other nodes first get the vacant votes.
    pub fn conclude(
        self: &Rc<Self>,
        prepared: PreparedRecovery,
        was_executed: bool,
    ) -> LocalBoxFuture<'_, Value> {
        let PreparedRecovery { image, plan, until_ms, voters_intended, .. } = prepared;
        Box::pin(self.on(METADATA_SHARD, move |there| async move {
            if was_executed {
                there.vacancies.fill(voters_intended).await;
            }
            there.with_progress(compute(move || report(&image, &plan, until_ms)).await).await
        }))
    }

    /// A report with only the progress.
    pub fn progress(self: &Rc<Self>) -> LocalBoxFuture<'_, Value> {
        Box::pin(
            self.on(METADATA_SHARD, |there| async move { there.with_progress(json!({})).await }),
        )
    }

    async fn with_progress(&self, mut report: Value) -> Value {
        let (voters, intended) = (self.vacancies.current(), self.vacancies.intended());
        let now = self.images.current();
        report["seed"] = self.vacancies.missing_seed().into();
        compute(move || {
            add_progress(&mut report, &now, &voters, intended);
            report
        })
        .await
    }
}

impl Sharded for LostNodes {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
