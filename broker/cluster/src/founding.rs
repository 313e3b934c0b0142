//! The first start of a node whose file has `controller.quorum.voters`.
//!
//! An empty directory cannot tell a new cluster from an existing one whose file now names more
//! voters. A majority of empty voters must therefore not begin the metadata log: the voter that is
//! missing may hold a cluster. The log begins only once every voter has confirmed that it has no
//! log, or one that began with the same voters. Afterwards a majority is enough, as always.

use std::time::Duration;

use config::{NodeConfig, Voter};
use futures_util::future::join_all;
use metadata::NodeId;
use rpc::{CallError, Rejection};
use runtime::time::{Instant, sleep};

use crate::discovery::{ClusterView, FindLeader, MetadataLog};
use crate::peers::{Extended, Peers};
use crate::registration::{Registration, StartError};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
const FIRST_WARNING_AFTER: Duration = Duration::from_secs(3);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How an empty node begins its metadata log.
pub(crate) enum Beginning {
    /// The cluster exists, and its log began with these voters.
    Join(Vec<NodeId>),
    /// The voters of the file begin a cluster.
    Found(Vec<NodeId>),
}

#[derive(PartialEq, Eq)]
enum Poll {
    Agrees,
    /// No response, or it holds a cluster that it cannot describe yet.
    Pending,
    OtherCluster,
}

/// Waits until the cluster is found or may be founded.
pub(crate) async fn find_or_found(
    config: &NodeConfig,
    peers: &Peers,
    registration: &Registration,
) -> Result<Beginning, StartError> {
    let voters: Vec<NodeId> = config.quorum.voters.iter().map(|it| NodeId(it.node_id)).collect();
    let others: Vec<&Voter> =
        config.quorum.voters.iter().filter(|voter| voter.node_id != config.node_id).collect();
    let mut warn_at = Instant::now() + FIRST_WARNING_AFTER;
    loop {
        if let Some(first_voters) = registration.find_formed_cluster().await? {
            return Ok(Beginning::Join(first_voters));
        }
        let polls = join_all(others.iter().map(|voter| poll(peers, voter, &voters))).await;
        let with = |outcome: Poll| -> Vec<String> {
            let matching = others.iter().zip(&polls).filter(|(_, poll)| **poll == outcome);
            matching.map(|(voter, _)| format!("{}@{}", voter.node_id, voter.address)).collect()
        };
        let (pending, foreign) = (with(Poll::Pending), with(Poll::OtherCluster));
        if 2 * foreign.len() > others.len() {
            return Err(StartError::Metadata(format!(
                "{} belongs to another cluster than {}; name the voters of its own cluster, or keep \
                 this directory and use a new one",
                config.data_dir.display(),
                foreign.join(",")
            )));
        }
        // A node that is not a voter begins nothing, so it needs no confirmation.
        let is_voter = others.len() < voters.len();
        if !is_voter || config.quorum.bootstraps_with_majority || pending.len() + foreign.len() == 0
        {
            return Ok(Beginning::Found(voters));
        }
        if Instant::now() >= warn_at {
            warn_at = Instant::now() + WARNING_INTERVAL;
            tracing::warn!(
                voters = [pending, foreign].concat().join(","),
                "waiting for these voters: a new cluster needs all of controller.quorum.voters at \
                 its first start, because a missing one may hold an existing cluster; start them, \
                 name a node of that cluster in controller.quorum.bootstrap.servers, or, if none of \
                 them has ever run, set millrace.quorum.found.with.majority=true"
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn poll(peers: &Peers, voter: &Voter, voters: &[NodeId]) -> Poll {
    let (host, port) = (voter.address.host.as_str(), voter.address.port);
    match peers.call_address(host, port, FindLeader, POLL_TIMEOUT).await {
        Ok((peer, Extended(known, log)))
            if peer.node == voter.node_id && agrees(&known, log.as_ref(), voters) =>
        {
            Poll::Agrees
        }
        Err(CallError::Rejected(Rejection::ForeignCluster)) => Poll::OtherCluster,
        _ => Poll::Pending,
    }
}

/// Whether a voter that responds so may found a cluster of `voters`. Nodes of format version 1 do
/// not report their log.
fn agrees(known: &ClusterView, log: Option<&MetadataLog>, voters: &[NodeId]) -> bool {
    known.first_voters.is_empty()
        && match log {
            None | Some(MetadataLog::Absent) => true,
            Some(MetadataLog::Recovering) => false,
            Some(MetadataLog::Voters(its)) => its == voters,
        }
}

/// The voters with which the empty node `me` begins the log of the cluster that a peer has described.
///
/// If a first voter with this id has left the quorum since, the log removes it anyway. The node
/// leaves it out from the beginning, or two such nodes could elect each other with their empty logs.
pub(crate) fn first_voters_for(
    me: NodeId,
    known: &ClusterView,
    log: Option<&MetadataLog>,
) -> Option<Vec<NodeId>> {
    let mut voters = known.first_voters.clone();
    match log {
        _ if voters.is_empty() => return None,
        // The peer cannot tell yet.
        Some(MetadataLog::Recovering) if voters.contains(&me) => return None,
        Some(MetadataLog::Voters(now)) if !now.contains(&me) => voters.retain(|it| *it != me),
        Some(_) | None => {}
    }
    Some(voters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_reuses_the_id_of_a_first_voter_begins_without_a_vote() {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        let known =
            ClusterView { leader: None, first_voters: vec![one, two, three], nodes: Vec::new() };
        let begin = |log: MetadataLog| first_voters_for(three, &known, Some(&log));
        assert_eq!(begin(MetadataLog::Voters(vec![one, two])), Some(vec![one, two]));
        assert_eq!(begin(MetadataLog::Voters(vec![one, three])), Some(vec![one, two, three]));
        assert_eq!(begin(MetadataLog::Recovering), None);
    }

    #[test]
    fn a_voter_with_a_log_of_its_own_prevents_a_new_cluster_even_before_it_has_applied_the_log() {
        let voters = [1, 2, 3].map(NodeId);
        let mut known = ClusterView { leader: None, first_voters: Vec::new(), nodes: Vec::new() };
        for (log, expected) in [
            (MetadataLog::Absent, true),
            (MetadataLog::Voters(voters.to_vec()), true),
            (MetadataLog::Voters(vec![NodeId(1)]), false),
            (MetadataLog::Recovering, false),
        ] {
            assert_eq!(agrees(&known, Some(&log), &voters), expected, "{log:?}");
        }
        known.first_voters = vec![NodeId(1)];
        assert!(!agrees(&known, None, &voters));
    }
}
