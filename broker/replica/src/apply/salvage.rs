//! Applies, for an unclean election, the batches that a Raft log holds beyond its commit index.
//!
//! Lives on: the shard that owns the partition. A follower learns of a commit after the producer
//! does, so those batches may have been acknowledged. So may those of a dropped tail, whose lost runs
//! are applied like stubs.
//!
//! Invariant: batches are applied only while the group is frozen on this node. Its log then cannot
//! change, also across restarts, so a later attempt finds the same batches and a replay meets none
//! that contradict them. Uncommitted deletions and uploads are left out: nothing proves them.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use context::Images;
use local_store::log::LeaderEpochs;
use metadata::{FormatVersion, PartitionId, RaftGroupId};
use raft_group::{EpochBase, Leadership};
use record::BatchHeader;
use runtime::Mutant;

use crate::apply::applier::Applier;
use crate::apply::lost_run::uncommitted_payloads;
use crate::extents::follower::Follower;
use crate::extents::queue::ExtentQueues;
use crate::format::entry::{self, ItemKind, Run};
use crate::handles::backlog::Backlog;
use crate::handles::raft::Raft;
use crate::leadership::tracker::LeaderTracker;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;

/// Completes the replicas that unclean elections have chosen.
pub struct Salvager {
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) raft: Rc<Raft>,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) leadership: Rc<LeaderTracker>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) follower: Rc<Follower>,
    pub(crate) applier: Rc<Applier>,
}

impl Salvager {
    /// For each partition of a group, the batches in its Raft log that continue it after its high
    /// watermark. Changes nothing.
    pub fn uncommitted(&self, group: RaftGroupId) -> BTreeMap<PartitionId, Vec<Bytes>> {
        self.continuing_batches(group, &self.payloads(group))
    }

    /// Without blank batches, a partition ends before its first lost run.
    fn payloads(&self, group: RaftGroupId) -> Vec<Bytes> {
        if Mutant::SalvageSkipsDroppedTail.is_on() && self.raft.first_dropped(group).is_some() {
            return Vec::new();
        }
        let with_blanks = self.images.current().format_version() >= FormatVersion::V13;
        let mut payloads = self.leadership.held_payloads(group);
        payloads.extend(uncommitted_payloads(&self.raft, group, with_blanks));
        payloads
    }

    fn continuing_batches(
        &self,
        group: RaftGroupId,
        payloads: &[Bytes],
    ) -> BTreeMap<PartitionId, Vec<Bytes>> {
        let mut found: BTreeMap<PartitionId, Vec<Bytes>> = BTreeMap::new();
        for payload in payloads {
            for item in entry::items(payload).flatten().filter(|it| it.kind == ItemKind::Batch) {
                found.entry(item.partition).or_default().push(item.body);
            }
        }
        found.retain(|id, batches| {
            let Some(partition) = self.partitions.get(*id) else { return false };
            let state = partition.state.borrow();
            *batches = continuing(batches, state.high_watermark(), state.epochs());
            state.group() == group && !batches.is_empty()
        });
        found
    }

    /// Whether this shard has applied all that it knows to be committed in `group`.
    fn has_applied(&self, group: RaftGroupId) -> bool {
        self.raft.status(group).is_some_and(|status| {
            let applied = self.backlog.applied(group).unwrap_or_default().max(status.log_start);
            applied >= status.committed && !self.leadership.is_held(group)
        })
    }

    /// Whether [`Salvager::uncommitted`] has all that `group` would add to its partitions. A group in
    /// which this node lags defers its entries until an election freezes it.
    pub fn knows_tail(&self, group: RaftGroupId) -> bool {
        let image = self.images.current();
        self.has_applied(group) || image.lags_in(group, image.node)
    }

    /// Whether nothing but this part can change the partition: it is elected here, and its Raft
    /// group has come to rest.
    pub fn is_frozen(&self, partition: &Partition) -> bool {
        let (image, state) = (self.images.current(), partition.state.borrow());
        let group = state.group();
        // A leader that gets no messages steps down within an election timeout.
        let follows = || {
            let status = self.raft.status(group);
            status.is_some_and(|it| matches!(it.leadership.leadership, Leadership::Following(_)))
        };
        let is_at_rest = || {
            follows()
                && !state.leads()
                && !self.follower.has_waiting(group)
                && self.has_applied(group)
        };
        image.unclean.elected(partition.id) == Some(image.node)
            && partition.files.are_usable()
            && (state.is_adding() || is_at_rest())
    }

    /// Applies the uncommitted batches and claims of frozen partitions. They are durable with the next
    /// checkpoint.
    pub fn salvage(&self, frozen: &[Rc<Partition>]) {
        let groups = BTreeSet::from_iter(frozen.iter().map(|it| it.state.borrow().group()));
        let mut batches = BTreeMap::new();
        let mut runs: BTreeMap<PartitionId, Vec<Run>> = BTreeMap::new();
        for group in groups.into_iter().filter(|_| !Mutant::UncommittedNotSalvaged.is_on()) {
            let payloads = self.payloads(group);
            batches.append(&mut self.continuing_batches(group, &payloads));
            for run in payloads.iter().filter_map(Run::of) {
                runs.entry(run.partition).or_default().push(run);
            }
            salvage_claims(frozen, group, &payloads);
        }
        for partition in frozen {
            assert!(self.is_frozen(partition), "{:?} is not frozen", partition.id);
            let group = partition.state.borrow().group();
            let runs = runs.remove(&partition.id).unwrap_or_default();
            for batch in batches.remove(&partition.id).unwrap_or_default() {
                let end = partition.state.borrow().high_watermark();
                let begins_here =
                    |run: &&Run| run.base_offset == end && run.batches.starts_with(&batch);
                if let Some(run) = runs.iter().find(begins_here) {
                    self.extent_queues.run_committed(group, run);
                }
                self.applier.apply_outside_raft(partition, batch);
            }
            partition.log.discard_uncommitted_extents();
        }
    }

    /// Appends a batch of the broker's own, such as a transaction marker, to a partition that was
    /// salvaged. It is durable with the next checkpoint. Returns false unless the partition is frozen.
    pub fn append(&self, partition: &Rc<Partition>, mut batch: Vec<u8>) -> bool {
        if !partition.is_owned.get() || !self.is_frozen(partition) {
            return false;
        }
        // After a restart, the caller's earlier salvage may not have happened here.
        self.salvage(std::slice::from_ref(partition));
        let end = partition.state.borrow().high_watermark();
        record::stamp(&mut batch, end, self.leader_epoch(partition));
        self.applier.apply_outside_raft(partition, batch.into());
        true
    }

    /// A leader epoch above all that the old group can have given to the partition.
    pub fn leader_epoch(&self, partition: &Partition) -> i32 {
        let (image, state) = (self.images.current(), partition.state.borrow());
        let topic = image.topic_by_id(partition.id.topic);
        let record = topic.and_then(|topic| topic.partitions.get(partition.id.index as usize));
        let own = record.zip(self.raft.status(state.group()));
        let own = own.and_then(|(it, status)| EpochBase(it.epoch_base).leader_epoch(status.term));
        let skipped =
            state.known_epoch().max(own.unwrap_or(0)).saturating_add(EpochBase::EPOCHS_SKIPPED);
        skipped.max(state.epochs().latest().map_or(0, |latest| latest.epoch))
    }
}

/// A lost leader may have reported these claims as committed.
fn salvage_claims(frozen: &[Rc<Partition>], group: RaftGroupId, payloads: &[Bytes]) {
    let items = payloads.iter().flat_map(|payload| entry::items(payload).flatten());
    for item in items.filter(|item| item.kind == ItemKind::Claim) {
        let partition = frozen.iter().find(|it| it.id == item.partition);
        if let Some(partition) = partition.filter(|it| it.state().group() == group)
            && let Some(claim) = partition::Claim::decode(&item.body)
        {
            partition.wake(partition.state.borrow_mut().commit_claim(claim));
        }
    }
}

/// Those of `batches` that continue a log which ends at `end`. A catch-up may have filled the log
/// from a later leader, and the batches are then the stale tail of another history.
fn continuing(batches: &[Bytes], mut end: i64, epochs: &LeaderEpochs) -> Vec<Bytes> {
    let latest = epochs.latest().map_or(0, |latest| latest.epoch);
    let mut kept = Vec::new();
    for batch in batches {
        let Ok(header) = BatchHeader::parse(batch) else { break };
        let (epoch, next) = (header.partition_leader_epoch, header.next_offset());
        if next < end || (next == end && epochs.epoch_of(end - 1).is_none_or(|own| own == epoch)) {
            continue;
        }
        if header.base_offset != end || epoch < latest {
            break;
        }
        end = next;
        kept.push(batch.clone());
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::without_records;

    /// The base offsets that continue a log of offsets 0 to 9 in epoch 3, from batches of five.
    fn kept(tail: &[(i64, i32)]) -> Vec<i64> {
        let mut epochs = LeaderEpochs::default();
        epochs.assign(3, 0);
        let batches = tail.iter().map(|&(offset, epoch)| without_records(offset, 5, epoch));
        let kept = continuing(&Vec::from_iter(batches.map(|it| it.to_vec().into())), 10, &epochs);
        kept.iter().map(|batch| BatchHeader::parse(batch).unwrap().base_offset).collect()
    }

    #[test]
    fn a_tail_continues_after_the_batches_that_are_applied_already() {
        assert_eq!(kept(&[(0, 3), (5, 3), (10, 3), (15, 4)]), [10, 15]);
        assert_eq!(kept(&[(10, 4), (20, 4)]), [10], "nothing follows a gap");
    }

    #[test]
    fn a_tail_of_another_history_is_left_out() {
        assert_eq!(kept(&[(10, 2)]), [0; 0], "a later leader has replaced it");
        assert_eq!(kept(&[(5, 4), (10, 4)]), [0; 0], "it follows another batch");
        assert_eq!(kept(&[(8, 3), (13, 3)]), [0; 0], "it overlaps the log");
    }
}
