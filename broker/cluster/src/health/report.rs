//! Collects the problems and warnings of the nodes, for `millrace cluster health` and the console.
//!
//! Lives on: the metadata shard of the node that is asked. It calls every node that is not fenced,
//! so the report is the same through any node that is not cut off itself.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use context::{Images, Problem, ShardContext, pools};
use controller::QuorumSize;
use futures_util::future::join_all;
use metadata::{FormatVersion, Image, METADATA_SHARD, NodeId, Redundancy, staleness};
use replica::Raft;
use serde::{Deserialize, Serialize};

use super::probes::{Prober, peer};
use crate::metadata_writer::MetadataWriter;
use crate::methods::Method;
use crate::peers::{Extended, PeerCall, Peers};
use crate::redundancy::quorum_size;
use crate::upgrade::FormatUpgrades;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Topics that a message names; the problem lists all partitions.
const EXAMPLES_MAX: usize = 10;

/// The result of `protocol::health::Query::Report`.
#[derive(Debug, Serialize)]
pub struct HealthReport {
    problems: Vec<Problem>,
    warnings: Vec<Problem>,
    /// Nodes that are not fenced, but did not respond or may have an outdated view.
    stale_nodes: Vec<i32>,
    voters_intended: usize,
    /// Nodes with the controller role that could replace a voter, if they are not voters already.
    voter_candidates: Vec<i32>,
}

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

/// The extension has the node's warnings.
type NodeResponse = Extended<Option<NodeReport>, Vec<Problem>>;

const NO_RESPONSE: NodeResponse = Extended(None, None);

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
}

impl Health {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        upgrades: &Rc<FormatUpgrades>,
        prober: &Rc<Prober>,
    ) -> Rc<Health> {
        let part = Rc::new(Health {
            shard: shard.clone(),
            images: images.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            upgrades: upgrades.clone(),
            prober: prober.clone(),
        });
        peers.register(&part, async |_: NodeHealth, it: Rc<Self>| {
            let warnings = it.shard.node.warnings.list_with_each_of(pools::WARNING_KIND);
            Extended(it.report(), Some(warnings))
        });
        peers.register(&part, async |RelayHealth(node), it: Rc<Self>| it.ask(node, node).await);
        part
    }

    async fn ask(&self, node: NodeId, through: NodeId) -> NodeResponse {
        let response = match through == node {
            true => self.peers.call(peer(node), NodeHealth, CALL_TIMEOUT).await,
            false => self.peers.call(peer(through), RelayHealth(node), CALL_TIMEOUT).await,
        };
        response.unwrap_or(NO_RESPONSE)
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

    /// The problems of the cluster; on the metadata shard. Without a metadata leader it asks no other
    /// node, and it leaves out those whose build is older than the call.
    pub async fn collect(&self) -> HealthReport {
        let image = self.images.current();
        let asks_others = !staleness::lacks_metadata_leader(&image);
        let is_asked = |node: &NodeId| *node == image.node || asks_others && image.is_live(*node);
        let calls = image.nodes.keys().copied().filter(is_asked).map(async |node| {
            let knows_call = match image.format_version() >= FormatVersion::V7 {
                true => Some(true),
                false => self.upgrades.supports(node, FormatVersion::V7).await,
            };
            match knows_call {
                Some(true) => Some((node, self.ask(node, self.prober.route_to(node)).await)),
                Some(false) => None,
                None => Some((node, NO_RESPONSE)),
            }
        });
        let reports = join_all(calls).await.into_iter().flatten().collect();
        combine(&self.images.current(), self.quorum_size(), reports)
    }
}

fn combine(
    image: &Image,
    mut size: QuorumSize,
    reports: Vec<(NodeId, NodeResponse)>,
) -> HealthReport {
    let (mut of_nodes, mut stale_nodes, mut voter_candidates) = (vec![], vec![], vec![]);
    let mut warnings = Vec::new();
    for (node, Extended(report, its_warnings)) in reports {
        if report.as_ref().is_none_or(|report| report.may_be_stale) {
            stale_nodes.push(node.0);
        }
        let Some(report) = report else { continue };
        if report.is_controller && !report.may_be_stale && !image.is_drained(node) {
            voter_candidates.push(node.0);
        }
        size.intended = size.intended.max(report.voters_intended);
        let name =
            |it: Problem| Problem { message: format!("node {}: {}", node.0, it.message), ..it };
        of_nodes.extend(report.problems.into_iter().map(name));
        warnings.extend(its_warnings.into_iter().flatten().map(name));
    }
    let of_cluster = [too_few_voters(size), too_few_replicas(image), unknown_leader_racks(image)];
    let problems = of_cluster.into_iter().flatten().chain(of_nodes);
    let voters_intended = size.intended;
    HealthReport {
        problems: problems.collect(),
        warnings,
        stale_nodes,
        voters_intended,
        voter_candidates,
    }
}

fn too_few_voters(size: QuorumSize) -> Option<Problem> {
    let QuorumSize { voters, intended } = size;
    let message = format!(
        "the metadata quorum has {voters} of {intended} voters, and tolerates {} failed voters \
         instead of {}; add a voter, or shorten controller.quorum.voters if fewer are intended",
        voters.saturating_sub(1) / 2,
        intended / 2
    );
    let (kind, affected) = ("too-few-voters".to_owned(), Vec::new());
    (size.missing() > 0).then_some(Problem { kind, message, affected })
}

fn too_few_replicas(image: &Image) -> Option<Problem> {
    let (mut topics, mut affected) = (BTreeMap::new(), Vec::new());
    for id in Redundancy::all_lacking(image) {
        let name = &*image.topic_by_id(id.topic)?.name;
        topics.insert(name, image.redundancy.factor(id.topic)?);
        affected.push(format!("{name}-{}", id.index));
    }
    affected.sort();
    let examples = topics.iter().take(EXAMPLES_MAX).map(|(name, it)| format!("{name} needs {it}"));
    let message = format!(
        "partitions with fewer replicas than before the recovery ({}): {}{}; they regain them once \
         there are enough nodes, or set a lower factor with `millrace topic alter --replication`",
        affected.len(),
        examples.collect::<Vec<_>>().join(", "),
        if topics.len() > EXAMPLES_MAX { ", ..." } else { "" }
    );
    let kind = "too-few-replicas".to_owned();
    (!affected.is_empty()).then_some(Problem { kind, message, affected })
}

/// A pin is accepted before its rack has a node, so only this reveals a misspelt rack.
fn unknown_leader_racks(image: &Image) -> Option<Problem> {
    let known: BTreeSet<&str> = image.brokers().filter_map(|(_, it)| it.rack.as_deref()).collect();
    let is_unknown = |rack: &&String| !known.contains(rack.as_str());
    let (topic, rack) = image.pinned_topics().find_map(|topic| {
        Some((&topic.name, topic.config.leader_racks.iter().find(is_unknown)?))
    })?;
    let message = format!(
        "the leaders of topic {topic} are pinned to the rack {rack}, which no broker has; correct \
         millrace.leader.racks or broker.rack"
    );
    Some(Problem { kind: "unknown-leader-rack".to_owned(), message, affected: vec![rack.clone()] })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::messages::encode;

    fn report(voters_intended: usize, may_be_stale: bool) -> NodeReport {
        let (kind, message) = ("k".to_owned(), "m".to_owned());
        let problems = vec![Problem { kind, message, affected: vec!["a".to_owned()] }];
        NodeReport { problems, may_be_stale, is_controller: true, voters_intended }
    }

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        assert!(encode(&NodeHealth).is_empty());
        assert_eq!(encode(&RelayHealth(NodeId(3)))[..], [6]);
        assert_eq!(encode(&Some(report(3, false)))[..], *b"\x01\x01\x01k\x01m\x01\x01a\0\x01\x03");
    }

    #[test]
    fn the_largest_intent_counts_and_a_silent_or_stale_node_is_named_and_is_no_candidate() {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let reports = [Some(report(1, false)), Some(report(3, true)), None];
        let reports = reports.map(|it| Extended(it, Some(report(1, false).problems)));
        let reports = (1..).map(NodeId).zip(reports).collect();
        let health = combine(&image, QuorumSize { voters: 2, intended: 1 }, reports);
        assert_eq!((health.stale_nodes, health.voter_candidates), (vec![2, 3], vec![1]));
        let messages = Vec::from_iter(health.problems.iter().map(|it| it.message.as_str()));
        assert!(messages[0].contains("has 2 of 3 voters, and tolerates 0"), "{messages:?}");
        assert_eq!(messages[1..], ["node 1: m", "node 2: m"]);
        assert_eq!(health.warnings, health.problems[1..]);
    }
}
