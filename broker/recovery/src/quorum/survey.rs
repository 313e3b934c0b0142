//! Surveys the metadata logs of the survivors, and plans a rebuild. It changes nothing.
//!
//! Lives on: the metadata shard; the others forward to it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster::lost_quorum::{self, MetadataSurvey, Surveys, keeps_majority};
use cluster::unclean::{RecoveryError, candidates, stranded};
use cluster::{ClusterShard, Directories, GivenUp, MetadataWriter, Peers, metadata_voters};
use context::{Router, ShardContext, Sharded};
use futures_util::future::{LocalBoxFuture, join_all};
use metadata::{
    Image, METADATA_GROUP, METADATA_SHARD, NodeId, PartitionId, decode_records, encode_records,
};
use raft_group::RaftIndex;
use replica::{Raft, StoredMetadata};
use rpc::CallError;
use runtime::task::compute;
use runtime::time::{Instant, sleep};
use serde_json::{Value, json};

use super::calls::{SalvageMetadata, SurveyMetadata, peer};
use crate::catch_up::PagedCalls;

/// How long a lost node has to show that it is alive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const SURVEY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the survivors may take to notice that their leader is gone.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// What a rebuild would do.
pub(super) struct QuorumPlan {
    pub lost: BTreeSet<NodeId>,
    /// The node with the most complete metadata.
    pub source: NodeId,
    pub voter: NodeId,
    /// The metadata to continue with. Its nodes are the survivors.
    pub image: Image,
    data_dirs: BTreeMap<i32, String>,
}

impl QuorumPlan {
    /// The plan as `millrace cluster recover` reads it. Offsets are not known yet: a survivor that
    /// has restarted opens its partitions only once there is a quorum.
    pub fn report(&self) -> Value {
        let image = &self.image;
        let partition = |id: PartitionId| {
            json!({
                "topic": image.topic_by_id(id.topic).map(|topic| &*topic.name),
                "partition": id.index,
                "replicas": image.group_of(id).map(|group| image.voters(group)),
                "outcome": "pending",
                "survivors": candidates(image, id),
            })
        };
        let stranded = stranded(image, &self.lost).unwrap_or_default();
        json!({
            "quorum": {
                "cluster_id": &*image.cluster_id,
                "source": self.source,
                "voter": self.voter,
                "survivors": Vec::from_iter(image.nodes.keys()),
                "data_dirs": self.data_dirs,
            },
            "partitions": Vec::from_iter(stranded.into_iter().map(partition)),
            "transactions": [],
        })
    }
}

/// The data directories with which `nodes` are or were registered.
pub(super) fn directories(image: &Image, nodes: &BTreeSet<NodeId>) -> Directories {
    let directory = |node: &NodeId| {
        let known = image.nodes.get(node).or(image.removed.get(node).map(|it| &it.node))?;
        Some((*node, known.peering.as_ref()?.directory))
    };
    nodes.iter().filter_map(directory).collect()
}

/// Plans the rebuild of the metadata quorum.
pub struct QuorumSurveyor {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    paged: Rc<PagedCalls>,
    writer: Rc<MetadataWriter>,
    given_up: Rc<GivenUp>,
}

impl QuorumSurveyor {
    pub(crate) fn new(cluster: &ClusterShard, paged: &Rc<PagedCalls>) -> Rc<QuorumSurveyor> {
        let ClusterShard { replicas, peers, metadata_writer: writer, given_up, .. } = cluster;
        let (shard, raft) = (&replicas.shard, &replicas.raft);
        let part = context::part!(QuorumSurveyor: shard, raft, peers, paged, writer, given_up);
        let part = shard.router.register(part);
        if shard.id == METADATA_SHARD {
            peers.register(&part, async |SurveyMetadata(lost), part| part.describe(lost).await);
            peers.register(&part, async |SalvageMetadata, part| {
                let image = part.salvage();
                compute(move || (image.index, encode_records(&image.to_records()))).await
            });
        }
        part
    }

    /// The plan of a rebuild, unless the quorum has a majority without `lost`.
    ///
    /// # Errors
    /// [`RecoveryError`] if the quorum must not be rebuilt now.
    pub fn report(
        self: &Rc<Self>,
        lost: BTreeSet<NodeId>,
    ) -> LocalBoxFuture<'_, Result<Option<Value>, RecoveryError>> {
        Box::pin(self.on(METADATA_SHARD, |there| async move {
            let Some(plan) = there.plan(&lost).await? else { return Ok(None) };
            Ok(Some(compute(move || plan.report()).await))
        }))
    }

    pub(super) async fn plan(
        &self,
        lost: &BTreeSet<NodeId>,
    ) -> Result<Option<QuorumPlan>, RecoveryError> {
        let (own, voters) = (self.writer.latest(), metadata_voters(&self.raft).unwrap_or_default());
        if lost.contains(&own.node) {
            return Err(RecoveryError::Alive { node: own.node.0 });
        } else if self.writer.metadata_leader().is_some() && keeps_majority(&own, &voters, lost) {
            return Ok(None);
        }
        let (mut image, deadline) = (self.salvage(), Instant::now() + LEADER_WAIT_MAX);
        loop {
            let (surveys, data_dirs) = self.survey(&image, lost).await;
            let source = lost_quorum::most_complete(&surveys);
            let source = source.ok_or(RecoveryError::Silent { node: own.node.0 })?;
            let fetched =
                self.fetch(source).await.ok_or(RecoveryError::Silent { node: source.0 })?;
            let asked = std::mem::replace(&mut image, fetched);
            // This node's metadata may lack nodes, which may have newer metadata still.
            if image.nodes.keys().any(|node| !asked.nodes.contains_key(node)) {
                continue;
            }
            let voters = &surveys[&source].voters;
            if keeps_majority(&image, voters, lost) {
                return Ok(None);
            }
            match lost_quorum::new_voter(&image, lost, &surveys) {
                Err(RecoveryError::Led { .. }) if Instant::now() < deadline => {}
                Err(error) => return Err(error),
                Ok(voter) => {
                    let image = lost_quorum::rebuilt(&image, lost, voter, voters.len());
                    let lost = lost.clone();
                    return Ok(Some(QuorumPlan { lost, source, voter, image, data_dirs }));
                }
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// The responses of the nodes of `image` that are not lost, and their data directories.
    async fn survey(
        &self,
        image: &Image,
        lost: &BTreeSet<NodeId>,
    ) -> (Surveys, BTreeMap<i32, String>) {
        self.peers.learn_nodes_of(image);
        let ask = async |node: &NodeId| {
            let call = SurveyMetadata(directories(image, lost));
            let (survey, dir) = self.peers.call(peer(*node), call, SURVEY_TIMEOUT).await??;
            Some(((*node, survey), (node.0, dir)))
        };
        let survivors = image.nodes.keys().filter(|node| !lost.contains(node));
        join_all(survivors.map(ask)).await.into_iter().flatten().unzip()
    }

    async fn fetch(&self, source: NodeId) -> Option<Image> {
        let own = self.writer.latest();
        if source == own.node {
            return Some(self.salvage());
        }
        let (index, records) = self.paged.call(peer(source), SalvageMetadata).await.ok()?;
        let mut image = Image::empty("", own.node, own.shards, own.file_defaults().clone());
        StoredMetadata { parts: vec![(index, records)], index }.apply_to(&mut image).ok()?;
        Some(image)
    }

    async fn describe(&self, lost: Directories) -> Option<(MetadataSurvey, String)> {
        let (given_up, others): (Vec<_>, Vec<_>) =
            lost.into_iter().partition(|(node, it)| self.given_up.contains(*node, *it));
        let probes = others.into_iter().map(|(node, _)| async move {
            let call = SurveyMetadata(Directories::new());
            let response = self.peers.call_remote(peer(node), call, PROBE_TIMEOUT).await;
            // An older release responds with a failure.
            matches!(response, Ok(_) | Err(CallError::Failed(_))).then_some(node)
        });
        let reached = join_all(probes).await.into_iter().flatten().collect();
        let (node, applied) = (&self.shard.node, self.applied_index());
        let term = |index| Some(self.raft.entry_term(METADATA_GROUP, RaftIndex(index))?.0);
        let survey = MetadataSurvey {
            applied,
            terms: (applied..).map_while(term).collect(),
            voters: metadata_voters(&self.raft)?,
            leader: self.writer.metadata_leader(),
            is_controller: node.config.quorum.is_controller,
            reached,
            given_up: given_up.into_iter().map(|(node, _)| node).collect(),
        };
        Some((survey, node.drives.home().display().to_string()))
    }

    /// The creation of the group occupies index 1, which no log has as an entry.
    fn applied_index(&self) -> u64 {
        self.writer.applied_index().max(1)
    }

    /// The metadata at the end of the local log. A follower learns of a commit after the leader has
    /// acted on it, so partitions may depend on those last entries.
    fn salvage(&self) -> Image {
        let mut image = (*self.writer.latest()).clone();
        let applied = RaftIndex(self.applied_index());
        for (index, payload) in self.raft.control_entries_after(METADATA_GROUP, applied) {
            let mut next = image.clone();
            next.index = index.0;
            // A snapshot that is not installed yet may contradict the log.
            if !decode_records(&payload).is_ok_and(|records| next.apply_all(&records).is_ok()) {
                break;
            }
            image = next;
        }
        image
    }
}

impl Sharded for QuorumSurveyor {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
