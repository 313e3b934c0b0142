//! Drives unclean elections, which only an operator begins.
//!
//! Lives on: the metadata shard of every node; acts where that node leads the metadata group.
//!
//! 1. **Survey** (`survey.rs`): the live replicas report how far they reach, and the most complete
//!    one is chosen.
//! 2. **Begin**: one metadata record seals the partition and reassigns it to a group whose only
//!    voter is that replica. The replica's node takes no message of the old group until the
//!    election ends, so its Raft log stays as it is.
//! 3. **Salvage**: after lost nodes, the replica first takes what only the object store has. It
//!    then applies the partition's batches from that log, committed or not,
//!    and writes a checkpoint (`broker/replica/src/apply/salvage.rs`).
//! 4. **Settle**: the transactions in doubt are ended, before any client or coordinator can reach
//!    the partition.
//! 5. **Adopt**, as in any reassignment, with a leader epoch far above the old group's. Replicas
//!    are then added like any that a topic lacks (`redundancy.rs`).
//!
//! Every step can be repeated, and none times out: there is no way back from step 3. The old
//! group's other partitions are untouched, and continue if its majority returns. Its replicas
//! then skip this partition's entries, and keep its files as strays.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use context::{Images, ShardContext};
use controller::reassignment::{Decision, End, Step, commit};
use metadata::{Image, METADATA_SHARD, NodeId, PartitionId};
use runtime::time::sleep;

use super::calls::{Host, ReassignmentRef, ask_all, host_of};
use super::unclean_calls::{SalvageReplicas, SettleTransactions};
use crate::metadata_writer::MetadataWriter;
use crate::peers::Peers;

/// The pause after a round that finished no election.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
const SALVAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The elections of one shard in one round. They share a checkpoint.
const ELECTIONS_MAX: usize = 4096;

/// Finishes unclean elections; on the leader of the metadata group.
pub(crate) struct UncleanElector {
    shard: ShardContext,
    images: Images,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
}

impl UncleanElector {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
    ) -> Rc<UncleanElector> {
        Rc::new(UncleanElector {
            shard: shard.clone(),
            images: images.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
        })
    }

    /// Runs as long as the metadata shard.
    pub(super) async fn run_election_loop(self: Rc<Self>) {
        let mut skipped = 0;
        loop {
            let image = self.writer.latest();
            let count = image.unclean.running().len();
            if count == 0 {
                self.images.next().await;
            } else if !self.writer.leads_metadata()
                || !self.run_round(&image, skipped % count).await
            {
                // Elections that are stuck must not starve the others.
                skipped = skipped % count + ELECTIONS_MAX;
                sleep(ROUND_INTERVAL).await;
            }
        }
    }

    /// Returns whether any election has finished.
    async fn run_round(&self, image: &Image, skipped: usize) -> bool {
        let ends = self.salvage(image, skipped).await;
        let replicas = ends.keys().filter_map(|id| Some((*id, image.unclean.elected(*id)?)));
        let settled = self.settle(replicas.collect()).await;
        let latest = self.writer.latest();
        let finish = |(id, end): (PartitionId, End)| {
            let of = *image.reassignment_of(id)?;
            // The new leader epoch is counted from the new group's term.
            let is_led = latest.groups.get(&of.to)?.leader.is_some();
            (is_led && settled.contains(&id)).then_some((id, of, Step::Finish(end)))
        };
        let steps: Vec<Decision> = ends.into_iter().filter_map(finish).collect();
        if steps.is_empty() {
            return false;
        }
        let partitions = steps.len();
        match self.writer.change_metadata(move |image: &Image| commit(image, &steps)).await {
            Ok(true) => tracing::warn!(partitions, "partitions continue after unclean elections"),
            Ok(false) => return false,
            Err(error) => {
                tracing::debug!(%error, "failed to finish unclean elections; will retry");
                return false;
            }
        }
        self.shard.metrics.unclean_elections.add(partitions as u64);
        true
    }

    /// The ends of the elected replicas that are complete and durable.
    async fn salvage(&self, image: &Image, skipped: usize) -> BTreeMap<PartitionId, End> {
        let mut by_host: BTreeMap<Host, Vec<ReassignmentRef>> = BTreeMap::new();
        let running = || image.unclean.running();
        for (id, node) in running().skip(skipped).chain(running().take(skipped)) {
            let of = &image.reassignments[&id];
            let is_adding = image.is_adding_replica(id, node);
            let holder = image.group_of(id).filter(|_| !is_adding).unwrap_or(of.to);
            if let Some(host) = host_of(image, node, holder).filter(|_| image.is_live(node))
                && let asked = by_host.entry(host).or_default()
                && asked.len() < ELECTIONS_MAX
            {
                asked.push(ReassignmentRef::new(id, of));
            }
        }
        let asked = by_host.clone().into_iter().collect();
        let responses =
            ask_all(&self.peers, &self.shard, SalvageReplicas, asked, SALVAGE_TIMEOUT).await;
        let ends = by_host.into_values().zip(responses);
        let ends = ends.flat_map(|(asked, ends)| asked.into_iter().zip(ends.unwrap_or_default()));
        ends.filter_map(|(asked, at)| {
            at.map(|at| (asked.partition(), End { offset: at.end, leader_epoch: at.leader_epoch }))
        })
        .collect()
    }

    /// Those of the partitions that have no transaction in doubt any longer.
    async fn settle(&self, replicas: Vec<(PartitionId, NodeId)>) -> BTreeSet<PartitionId> {
        if replicas.is_empty() {
            return BTreeSet::new();
        }
        let call = SettleTransactions { replicas, is_dry_run: false };
        let settlement = self.peers.call_local(METADATA_SHARD, call).await;
        settlement.map(|it| it.settled.into_iter().collect()).unwrap_or_default()
    }
}
