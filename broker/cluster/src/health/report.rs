//! Asks the nodes for their state, from which `controller::health` makes the health report.
//!
//! Lives on: the metadata shard of the node that is asked. It calls every node that may be running,
//! so the report is the same through any node that is not cut off itself.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::{Images, Problem, ShardContext, pools};
use controller::QuorumSize;
use controller::health::{FULL_DISKS, Finding, NodeState, Report, SLOW_DISKS, Survey, assess};
use futures_util::future::{LocalBoxFuture, join_all};
use metadata::{FormatVersion, METADATA_SHARD, NodeId, RaftGroupId, staleness};
use replica::{DiskReport, DiskState, Raft, ReplicaShard};
use rpc::CallFailure;
use runtime::Mutant;
use runtime::task::compute;
use runtime::time::timeout;
use serde::{Deserialize, Serialize};

use super::probes::{Prober, peer};
use crate::discovery::metadata_voters;
use crate::messages::decode_call;
use crate::metadata_writer::MetadataWriter;
use crate::methods::Method;
use crate::peers::{Payload, PeerCall, Peers};
use crate::quorum::{QuorumMonitor, QuorumReport};
use crate::redundancy::{missing_seed, quorum_size};
use crate::upgrade::FormatUpgrades;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Outlasts an election, and keeps the console responsive in an outage.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(2);
/// A leader whose followers' disks hang may never be confirmed.
const CONFIRMATION_WAIT_MAX: Duration = Duration::from_secs(6);

/// Asks a node for its own state.
#[derive(Serialize, Deserialize)]
struct NodeHealth;

#[derive(Serialize, Deserialize)]
struct NodeReport {
    problems: Vec<Problem>,
    may_be_stale: bool,
    is_controller: bool,
    voters_intended: usize,
}

/// The response of an older release ends after the report, or after the warnings.
#[derive(Default)]
struct NodeResponse {
    report: Option<NodeReport>,
    warnings: Vec<Problem>,
    groups_in_doubt: Vec<u64>,
}

impl Payload for NodeResponse {
    fn encode(self) -> Vec<Bytes> {
        (self.report, self.warnings, self.groups_in_doubt).encode()
    }

    fn decode(body: Bytes) -> Result<NodeResponse, CallFailure> {
        // A zero byte is an empty list, and a reader ignores trailing bytes.
        let (report, warnings, groups_in_doubt) = decode_call(&[&body[..], &[0, 0]].concat())?;
        Ok(NodeResponse { report, warnings, groups_in_doubt })
    }
}

impl PeerCall for NodeHealth {
    const METHOD: Method = Method::NodeHealth;
    type Response = NodeResponse;
}

/// Asks for the state of a node that the caller cannot reach.
#[derive(Serialize, Deserialize)]
struct RelayHealth(NodeId);

impl PeerCall for RelayHealth {
    const METHOD: Method = Method::RelayHealth;
    type Response = NodeResponse;
}

/// Reports the problems of this node, and collects those of all.
pub struct Health {
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    upgrades: Rc<FormatUpgrades>,
    prober: Rc<Prober>,
    quorum: Rc<QuorumMonitor>,
    disk: Rc<DiskState>,
}

impl Health {
    pub(crate) fn new(
        replicas: &ReplicaShard,
        quorum: &Rc<QuorumMonitor>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        upgrades: &Rc<FormatUpgrades>,
        prober: &Rc<Prober>,
    ) -> Rc<Health> {
        let part = Rc::new(Health {
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            raft: replicas.raft.clone(),
            disk: replicas.disk.clone(),
            quorum: quorum.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            upgrades: upgrades.clone(),
            prober: prober.clone(),
        });
        peers.register(&part, async |_: NodeHealth, it: Rc<Self>| {
            let kinds = [pools::WARNING_KIND, pools::LIMIT_REACHED_KIND, SLOW_DISKS];
            let warnings = it.shard.node.warnings.list_with_each_of(&kinds);
            let in_doubt = staleness::groups_in_doubt(&it.images.current()).into_iter();
            let in_doubt = in_doubt.filter(|_| !Mutant::LostRunBlamesNetwork.is_on());
            let groups_in_doubt = in_doubt.map(|group| group.0).collect();
            NodeResponse { report: it.report(), warnings, groups_in_doubt }
        });
        peers.register(&part, async |RelayHealth(node), it: Rc<Self>| it.ask(node, node).await);
        part
    }

    async fn ask(&self, node: NodeId, through: NodeId) -> NodeResponse {
        let response = match through == node {
            true => self.peers.call(peer(node), NodeHealth, CALL_TIMEOUT).await,
            false => self.peers.call(peer(through), RelayHealth(node), CALL_TIMEOUT).await,
        };
        response.unwrap_or_default()
    }

    fn report(&self) -> Option<NodeReport> {
        (self.shard.id == METADATA_SHARD).then(|| NodeReport {
            problems: self.shard.node.problems.list(),
            may_be_stale: staleness::may_be_stale(&self.images.current()),
            is_controller: self.shard.node.config.quorum.is_controller,
            voters_intended: self.quorum_size().intended,
        })
    }

    fn quorum_size(&self) -> QuorumSize {
        quorum_size(&self.shard, &self.raft, &self.writer)
    }

    /// The health of the cluster; on the metadata shard.
    pub fn collect(&self) -> LocalBoxFuture<'_, Report> {
        Box::pin(async {
            let survey = self.survey().await;
            let (image, size) = (self.images.current(), self.quorum_size());
            compute(move || assess(&image, size, survey)).await
        })
    }

    async fn survey(&self) -> Survey {
        let limit = match staleness::lacks_metadata_leader(&self.images.current()) {
            true => ELECTION_WAIT_MAX,
            false => CONFIRMATION_WAIT_MAX,
        };
        let quorum = timeout(limit, self.quorum.describe_quorum()).await.ok().flatten();
        let (image, has_majority) = (self.images.current(), quorum.is_some());
        let mut survey = Survey {
            has_majority,
            voters: metadata_voters(&self.raft).unwrap_or_default(),
            observers: quorum.iter().flat_map(QuorumReport::responding_observers).collect(),
            missing_seed: missing_seed(&self.shard, &image),
            data_dir: Some(self.shard.node.drives.home().display().to_string()),
            ..Survey::default()
        };
        // Without a majority, a node that has returned stays fenced.
        let may_run = |node: NodeId| node == image.node || !has_majority || image.is_live(node);
        // So does one that has withdrawn. A neighbour that is silent is not worth a timeout.
        let neighbours = self.prober.neighbours(&image);
        let may_hang = |node: NodeId| self.prober.hears(node) || !neighbours.contains(&node);
        let asked = image.nodes.keys().copied().filter(|it| may_run(*it) || may_hang(*it));
        for (node, state) in join_all(asked.map(async |it| (it, self.state_of(it).await))).await {
            match state {
                Some(state) if may_run(node) || state.has_stalled_disk() => {
                    survey.responses.extend([(node, state)]);
                }
                None if may_run(node) => survey.silent.extend([node]),
                Some(_) | None => {}
            }
        }
        survey
    }

    /// `None` if the node shows no sign of life.
    async fn state_of(&self, node: NodeId) -> Option<NodeState> {
        let knows_call = match self.images.current().format_version() >= FormatVersion::V7 {
            true => Some(true),
            false => self.upgrades.supports(node, FormatVersion::V7).await,
        };
        let NodeResponse { report, warnings, groups_in_doubt } = match knows_call {
            Some(true) => self.ask(node, self.prober.route_to(node)).await,
            Some(false) => return Some(NodeState::default()),
            None => NodeResponse::default(),
        };
        let Some(NodeReport { problems, may_be_stale, is_controller, voters_intended }) = report
        else {
            let is_cut_off = self.prober.is_running(node).await;
            return is_cut_off.then(|| NodeState { may_be_stale: true, ..NodeState::default() });
        };
        // Before release 0.4, a node does not list a full disk among its problems.
        let is_full = self.disk.report_of(node).is_some_and(|it| it.best_drive == DiskReport::Full);
        let full = is_full.then(|| Finding::new(FULL_DISKS, String::new(), Vec::new()));
        let problems = problems.into_iter().map(finding).chain(full).collect();
        let warnings = warnings.into_iter().map(finding).collect();
        let groups_in_doubt = groups_in_doubt.into_iter().map(RaftGroupId).collect();
        Some(NodeState {
            problems,
            warnings,
            may_be_stale,
            groups_in_doubt,
            is_controller,
            voters_intended,
        })
    }
}

fn finding(Problem { kind, message, affected }: Problem) -> Finding {
    Finding::of_node(kind, message, affected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::encode;

    fn report(voters_intended: usize, may_be_stale: bool) -> NodeReport {
        let (kind, message) = ("k".to_owned(), "m".to_owned());
        let problems = vec![Problem { kind, message, affected: vec!["a".to_owned()] }];
        NodeReport { problems, may_be_stale, is_controller: true, voters_intended }
    }

    #[test]
    fn the_shorter_responses_of_older_releases_are_read() {
        let (warnings, report) = (report(3, true).problems, Some(report(3, true)));
        let bodies = [encode(&report), encode(&(&report, &warnings))];
        let newest = NodeResponse { report, warnings, groups_in_doubt: vec![7] }.encode().concat();
        assert_eq!(newest, [&bodies[1][..], &[1, 7]].concat());
        let lists = |body| {
            let read = NodeResponse::decode(body).unwrap();
            (read.report.unwrap().problems.len(), read.warnings.len(), read.groups_in_doubt.len())
        };
        assert_eq!((bodies.map(lists), lists(newest.into())), ([(1, 0, 0), (1, 1, 0)], (1, 1, 1)));
    }

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        assert!(encode(&NodeHealth).is_empty());
        assert_eq!(encode(&RelayHealth(NodeId(3)))[..], [6]);
        assert_eq!(encode(&Some(report(3, false)))[..], *b"\x01\x01\x01k\x01m\x01\x01a\0\x01\x03");
    }
}
