//! Finds the replica that speaks for each partition in a round, and sends one call to each shard.
//!
//! Lives on: the metadata shard, for one round.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::unclean::{candidates, lacks_majority};
use cluster::{PeerCall, Peers, SettleTransactions};
use futures_util::future::join_all;
use metadata::{Image, NodeId, PartitionId, hosting_shard};
use rpc::PeerId;
use runtime::task::yield_if_slice_used;

use super::calls::{Asked, ListOpenTransactions};
use super::plan::{Evidence, Standing};

/// A call may read whole logs of `__transaction_state`.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The partitions of one call.
const PARTITIONS_MAX: usize = 4096;

/// The replicas that a round asks.
pub(super) struct Sources {
    image: Arc<Image>,
    peers: Rc<Peers>,
    /// The shards of this node. The image may have those of its previous start.
    shards: usize,
    settling: BTreeMap<PartitionId, NodeId>,
    is_dry_run: bool,
    /// For each partition that has responded, its most complete replica.
    chosen: BTreeMap<PartitionId, (PeerId, Asked)>,
}

impl Sources {
    pub(super) fn new(
        image: Arc<Image>,
        peers: &Rc<Peers>,
        shards: usize,
        call: &SettleTransactions,
    ) -> Sources {
        let (settling, is_dry_run) = (call.replicas.iter().copied().collect(), call.is_dry_run);
        Sources {
            image,
            peers: peers.clone(),
            shards,
            settling,
            is_dry_run,
            chosen: BTreeMap::new(),
        }
    }

    /// The shard that has the partition's chosen replica.
    pub(super) fn host(&self, id: PartitionId) -> Option<PeerId> {
        self.chosen.get(&id).map(|(host, _)| *host)
    }

    /// Chooses the replicas of those partitions that are not in `evidence` yet, and adds their
    /// standings and open transactions to it.
    pub(super) async fn survey(&mut self, ids: Vec<PartitionId>, evidence: &mut Evidence) {
        let (mut asked, mut expected) = (Vec::new(), Vec::new());
        for id in ids {
            let Some((standing, nodes)) = self.locate(id) else { continue };
            if evidence.standings.insert(id, standing).is_none() {
                let must_lead = standing == Standing::Online;
                expected.extend((must_lead || !nodes.is_empty()).then_some(id));
                let live = nodes.into_iter().filter(|node| self.image.is_live(*node));
                let hosts = live.filter_map(|node| self.host_on(node, id));
                asked.extend(hosts.map(|host| (host, Asked { id, must_lead })));
            }
            yield_if_slice_used().await;
        }
        let mut ends = BTreeMap::new();
        for (host, asked, response) in self.call(asked, ListOpenTransactions).await {
            let id = asked.id;
            if let Some(listed) =
                response.filter(|it| ends.get(&id).is_none_or(|end| it.end > *end))
            {
                ends.insert(id, listed.end);
                evidence.open.insert(id, listed.open);
                self.chosen.insert(id, (host, asked));
            }
        }
        evidence.silent.extend(expected.into_iter().filter(|id| !self.chosen.contains_key(id)));
    }

    /// Sends a call to the chosen replicas of `ids`, and returns the response for each.
    pub(super) async fn ask<T, C: PeerCall<Response = Vec<Option<T>>>>(
        &self,
        ids: impl IntoIterator<Item = PartitionId>,
        call: impl Fn(Vec<Asked>) -> C,
    ) -> Vec<(PartitionId, Option<T>)> {
        let asked = ids.into_iter().filter_map(|id| self.chosen.get(&id).copied()).collect();
        let responses = self.call(asked, call).await.into_iter();
        responses.map(|(_, asked, response)| (asked.id, response)).collect()
    }

    async fn call<T, C: PeerCall<Response = Vec<Option<T>>>>(
        &self,
        asked: Vec<(PeerId, Asked)>,
        call: impl Fn(Vec<Asked>) -> C,
    ) -> Vec<(PeerId, Asked, Option<T>)> {
        let mut by_host: BTreeMap<PeerId, Vec<Asked>> = BTreeMap::new();
        asked.into_iter().for_each(|(host, asked)| by_host.entry(host).or_default().push(asked));
        let chunks =
            by_host.iter().flat_map(|(host, all)| all.chunks(PARTITIONS_MAX).map(|it| (*host, it)));
        let calls = chunks.map(|(host, chunk)| {
            let response = self.peers.call(host, call(chunk.to_vec()), CALL_TIMEOUT);
            async move {
                let mut responses = response.await.unwrap_or_default().into_iter();
                chunk.iter().map(move |asked| (host, *asked, responses.next().flatten()))
            }
        });
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// A partition's standing, and the nodes that may speak for it.
    fn locate(&self, id: PartitionId) -> Option<(Standing, Vec<NodeId>)> {
        let (image, group) = (&self.image, self.image.group_of(id)?);
        if let Some(node) = self.settling.get(&id) {
            // In a plan, a partition that begins again empty has no replica yet.
            let has_replica = !self.is_dry_run || candidates(image, id).contains(node);
            return Some((Standing::Settling, Vec::from_iter(has_replica.then_some(*node))));
        } else if let Some(node) = image.unclean.elected(id) {
            return Some((Standing::Elected, vec![node]));
        } else if !lacks_majority(image, group) {
            return Some((Standing::Online, Vec::from_iter(image.groups.get(&group)?.leader)));
        }
        let voters = image.voters(group);
        let left = voters.iter().filter(|node| !image.is_expelled(**node)).count();
        // A plan is made before the lost nodes are expelled.
        let may_return = 2 * left > voters.len() && !self.is_dry_run;
        let mut survivors = candidates(image, id);
        survivors.retain(|node| voters.contains(node));
        Some((if may_return { Standing::Offline } else { Standing::Stranded }, survivors))
    }

    fn host_on(&self, node: NodeId, id: PartitionId) -> Option<PeerId> {
        let image = &self.image;
        let copying = image.reassignment_of(id).filter(|_| image.is_adding_replica(id, node));
        let group = copying.map(|it| it.to).or(image.group_of(id))?;
        let shards = if node == image.node { self.shards } else { image.shards_of(node) };
        Some(PeerId { node: node.0, shard: hosting_shard(group, shards) })
    }
}
