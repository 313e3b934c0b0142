//! Takes the topics that are being deleted through their last uploads, and then deletes them.
//!
//! Lives on: the metadata shard of every node; only the steward acts. If two nodes act at once, the
//! first `DeleteTopic` decides.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Change, ChangeError, MetadataWriter, Peers};
use config::DeletionStage;
use context::Images;
use futures_util::future::join_all;
use metadata::{DeletionLoss, Image, MetadataRecord, PartitionId, RemoteRecord, Topic, TopicId};
use remote_log::Manifest;
use runtime::task::yield_if_needed;
use runtime::time::{Instant, sleep, timeout};

use super::leader::FinishUploads;
use super::progress::{Progress, Step};
use crate::catalog::{CatalogWriter, Steward};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than a metadata barrier may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
const CALL_PARTITIONS_MAX: usize = if cfg!(simulation) { 4 } else { 4096 };
/// How long a deletion tries to write its manifest, and the pause between two attempts.
const MANIFEST_TIMEOUT: Duration = Duration::from_secs(10);
const MANIFEST_BACKOFF: Duration = Duration::from_millis(500);
/// Topics that one entry of the metadata log deletes.
const DELETIONS_MAX: usize = 1_000;

type Deletions = BTreeMap<TopicId, Progress>;

pub(crate) struct Deleter {
    pub images: Images,
    pub peers: Rc<Peers>,
    pub steward: Rc<Steward>,
}

impl Deleter {
    pub async fn run_loop(&self, catalog: &CatalogWriter) {
        let mut deletions = Deletions::new();
        loop {
            while self.images.current().deleting_topics().next().is_none() {
                deletions.clear();
                self.images.next().await;
            }
            match self.steward.is_here() {
                true => Box::pin(self.run_round(catalog, &mut deletions)).await,
                false => deletions.clear(),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn run_round(&self, catalog: &CatalogWriter, deletions: &mut Deletions) {
        let image = self.images.current();
        deletions.retain(|id, _| image.topic_by_id(*id).is_some());
        self.poll_leaders(&image, deletions).await;
        let (now, mut ended, mut may_retry) = (Instant::now(), Vec::new(), false);
        for topic in image.deleting_topics() {
            yield_if_needed().await;
            let (Some(progress), Some(stage)) = (deletions.get_mut(&topic.id), topic.deletion)
            else {
                continue;
            };
            match progress.step(topic.partitions.len(), stage, now) {
                Step::Wait => {}
                Step::AbortTransactions => {
                    self.abort_transactions(topic.id).await;
                    progress.note_abort(Instant::now());
                }
                step @ (Step::Finish | Step::GiveUp) => {
                    may_retry |= step == Step::Finish;
                    ended.push(&**topic);
                }
            }
        }
        ended.truncate(DELETIONS_MAX);
        if !ended.is_empty() {
            self.finish(catalog, &ended, deletions, may_retry).await;
        }
    }

    async fn poll_leaders(&self, image: &Image, deletions: &mut Deletions) {
        let (mut by_leader, mut reassigned) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for topic in image.deleting_topics() {
            let progress =
                deletions.entry(topic.id).or_insert_with(|| Progress::new(Instant::now()));
            for placement in (0..).map_while(|index| image.placement(topic, index)) {
                yield_if_needed().await;
                reassigned.extend(Some(placement.id).filter(|id| is_cancellable(image, *id)));
                if !progress.is_done(placement.id.index)
                    && let Some(leader) = self.peers.leader_of(&placement)
                {
                    by_leader.entry(leader).or_default().push(placement.id);
                }
            }
        }
        if !reassigned.is_empty() {
            self.cancel_reassignments(reassigned).await;
        }
        let call = async |leader, ids: &[PartitionId]| {
            let reports = self.peers.call(leader, FinishUploads(ids.to_vec()), CALL_TIMEOUT).await;
            (reports.unwrap_or_default(), Instant::now())
        };
        let pages = by_leader.iter().flat_map(|(leader, ids)| {
            ids.chunks(CALL_PARTITIONS_MAX).map(move |ids| (*leader, ids))
        });
        for (reports, at) in join_all(pages.map(|(leader, ids)| call(leader, ids))).await {
            yield_if_needed().await;
            for (id, report) in reports {
                deletions.entry(id.topic).and_modify(|it| it.observe(id.index, report, at));
            }
        }
    }

    /// A partition cannot begin a backup during a reassignment, or report while it is sealed. The
    /// next round repeats this after a failure.
    async fn cancel_reassignments(&self, mut ids: Vec<PartitionId>) {
        let cancel = move |image: &Image| {
            ids.retain(|id| is_cancellable(image, *id));
            let record =
                |PartitionId { topic, index }| MetadataRecord::CancelReassignment { topic, index };
            Change { records: ids.into_iter().map(record).collect(), response: () }
        };
        let _ = self.steward.writer.change_here(cancel).await;
    }

    /// The record makes the abort part of the loss that a later steward reports. The next round
    /// repeats this after a failure.
    async fn abort_transactions(&self, topic: TopicId) {
        let abort = move |image: &Image| {
            let record = MetadataRecord::Remote(RemoteRecord::AbortTransactions(topic));
            let records = Vec::from_iter(image.topic_by_id(topic).map(|_| record));
            Change { records, response: () }
        };
        let _ = self.steward.writer.change_here(abort).await;
    }

    /// Records the final offsets of the topics and of their groups, and deletes the topics.
    async fn finish(
        &self,
        catalog: &CatalogWriter,
        topics: &[&Topic],
        deletions: &Deletions,
        may_retry: bool,
    ) {
        let is_empty = |topic: &Topic| deletions[&topic.id].is_empty(topic.partitions.len());
        let is_recorded = |manifest: &Option<Arc<Manifest>>, topic: &Topic| {
            let entries = manifest.as_ref().and_then(|it| it.partitions.get(&topic.id.0));
            is_empty(topic) || entries.is_some_and(|all| all.values().all(|it| it.is_confirmed))
        };
        let mut manifest = None;
        let write = async {
            while !topics.iter().all(|it| is_recorded(&manifest, it)) && self.steward.is_here() {
                manifest = catalog.write_checked_manifest().await.ok();
                if !may_retry || topics.iter().all(|it| is_recorded(&manifest, it)) {
                    break;
                }
                sleep(MANIFEST_BACKOFF).await;
            }
        };
        let _ = timeout(MANIFEST_TIMEOUT, write).await;
        // The next steward may do better.
        if !self.steward.is_here() {
            return;
        }
        let ending = |topic: &&Topic| {
            let stage = topic.deletion.unwrap_or(DeletionStage::Uploading);
            let has_groups = is_recorded(&manifest, topic);
            let loss = deletions[&topic.id].loss(topic.partitions.len(), stage, has_groups);
            let name = topic.name.to_string();
            let loss = loss.map(|description| DeletionLoss { topic: topic.id, name, description });
            (topic.id, stage, loss)
        };
        let endings = Vec::from_iter(topics.iter().map(ending));
        let delete = move |image: &Image| {
            let mut records = Vec::new();
            for (topic, stage, loss) in endings {
                // Another steward may have deleted the topic, or aborted its transactions.
                if image.topic_by_id(topic).is_some_and(|it| it.deletion == Some(stage)) {
                    records
                        .extend(loss.map(RemoteRecord::DeletionLoss).map(MetadataRecord::Remote));
                    records.push(MetadataRecord::DeleteTopic { topic });
                }
            }
            Change { records, response: () }
        };
        let _ = self.steward.writer.change_here(delete).await;
    }
}

/// Deletes the topic of this name at once, if it is being deleted.
pub(crate) async fn end_deletion(
    writer: &Rc<MetadataWriter>,
    name: String,
) -> Result<(), ChangeError> {
    let delete = move |image: &Image| {
        let topic = image.topic(&name).filter(|it| !it.is_visible());
        let records = Vec::from_iter(topic.map(|it| MetadataRecord::DeleteTopic { topic: it.id }));
        Change { records, response: () }
    };
    writer.change_here(delete).await
}

/// An unclean election is a reassignment too, but may bring the partition back.
fn is_cancellable(image: &Image, id: PartitionId) -> bool {
    image.reassignment_of(id).is_some() && image.unclean.elected(id).is_none()
}
