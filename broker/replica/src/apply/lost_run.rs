//! A run in a dropped tail, whose batches are gathered from wherever they still are.
//!
//! Lives on: the shard that hosts the run's group. Invariant: a batch counts only if its checksum is
//! valid and its header is the one in the reference. A leader assigns an offset once, so the source
//! does not matter.

use std::ops::Range;

use bytes::Bytes;
use local_store::log::LostRange;
use local_store::wal::WalError;
use metadata::{Image, PartitionId, RaftGroupId};
use raft_group::{EntryId, EntryKind, HeldEntry};
use record::BatchView;
use runtime::Mutant;

use crate::apply::run_replay::{barrier_for, read};
use crate::format::entry::Run;
use crate::format::run_ref::RunRef;
use crate::handles::raft::Raft;
use crate::partitions::partition::Partition;

/// A run that a replica cannot read back, and those of its batches that were found.
pub struct LostRun {
    /// The group whose log has the run.
    pub group: RaftGroupId,
    /// The run's entry.
    pub entry: EntryId,
    /// What that replica's WAL stores in the run's place.
    pub reference: Bytes,
    decoded: RunRef,
    /// One slot for each header.
    found: Vec<Option<Bytes>>,
}

impl LostRun {
    /// `None` if `reference` does not describe a run.
    pub fn new(group: RaftGroupId, entry: EntryId, reference: Bytes) -> Option<LostRun> {
        let decoded = RunRef::decode_received(&reference)?;
        let found = vec![None; decoded.extent.headers.len()];
        Some(LostRun { group, entry, reference, decoded, found })
    }

    /// The first lost run of this replica of a group.
    pub fn first(raft: &Raft, group: RaftGroupId) -> Option<LostRun> {
        let (entry, reference) = raft.first_dropped(group)?;
        Some(LostRun::new(group, entry, reference).expect("this node has written the reference"))
    }

    /// The partition of the batches.
    pub fn partition(&self) -> PartitionId {
        self.decoded.extent.partition
    }

    /// The offsets of the batches.
    pub fn offsets(&self) -> Range<i64> {
        self.decoded.extent.headers[0].0.base_offset..self.decoded.extent.end_offset()
    }

    /// The first batch from `offset` on that was not found.
    pub fn missing_from(&self, offset: i64) -> Option<LostRange> {
        let mut slots = self.decoded.extent.headers.iter().map(|it| &it.0).zip(&self.found);
        let slot = slots.find(|(header, found)| found.is_none() && header.base_offset >= offset);
        slot.map(|(header, _)| LostRange::of(header))
    }

    /// Whether every batch was found.
    pub fn is_complete(&self) -> bool {
        self.found.iter().all(Option::is_some)
    }

    /// The batches that were found, in order.
    pub fn found(&self) -> Vec<Bytes> {
        self.found.iter().flatten().cloned().collect()
    }

    /// Keeps those of some consecutive batches that belong to the run.
    pub fn take(&mut self, mut batches: Bytes) {
        let headers = &self.decoded.extent.headers;
        while let Ok(batch) = BatchView::parse(&batches) {
            let header = batch.header;
            let slot = headers.binary_search_by_key(&header.base_offset, |it| it.0.base_offset);
            let slot =
                slot.ok().filter(|it| headers[*it].0 == header && batch.verify_crc().is_ok());
            let bytes = batches.split_to(header.size);
            if let Some(slot) = slot {
                self.found[slot] = Some(bytes);
            }
        }
    }

    /// Takes the batches from this replica's own entry, or from the file that the entry refers to.
    pub async fn take_held(&mut self, held: HeldEntry, partition: &Partition) {
        let payload = match held {
            HeldEntry::Whole(EntryKind::Inline, payload) => payload,
            HeldEntry::Whole(..) => return,
            HeldEntry::Reference(own) => read(&partition.drive(), &RunRef::stored(&own)).await.0,
        };
        if let Some(run) = Run::of(&payload) {
            self.take(run.batches);
        }
    }

    /// Returns the entry to the Raft log as a barrier, if its partition has left the group.
    pub fn skip_if_obsolete(&self, raft: &Raft, image: &Image) -> bool {
        barrier_for(self.partition(), self.group, image)
            .is_some_and(|it| raft.restore(self.group, self.entry, EntryKind::Control, it))
    }

    /// Returns the run to the Raft log, if it is complete and still dropped.
    pub fn restore(&self, raft: &Raft) -> bool {
        self.is_complete() && {
            let payload = self.decoded.run_of(self.found());
            raft.restore(self.group, self.entry, EntryKind::Inline, payload)
        }
    }

    /// Returns the entry to the Raft log as a stub, if it is still dropped.
    pub fn give_up(&self, raft: &Raft) -> bool {
        raft.restore(self.group, self.entry, EntryKind::Stub, self.reference.clone())
    }
}

/// Makes the Raft log independent of the runs past the end of a partition's log. Waits only for the
/// WAL: a commit never comes without a majority.
///
/// # Errors
/// The WAL has failed, which stops the node.
pub async fn move_runs_into_wal(raft: &Raft, partition: &Partition) -> Result<(), WalError> {
    let group = partition.state().group();
    let is_own =
        |payload: &Bytes| Run::of(payload).is_some_and(|run| run.partition == partition.id);
    if !Mutant::ReopenDropsUnappliedRun.is_on() && raft.seal_stored(group, is_own) {
        raft.all_durable().await?;
    }
    Ok(())
}

/// The payloads with batches that this replica does not know to be committed, those of a dropped tail
/// included. Stubs and lost runs are left out, or get blank batches.
pub fn uncommitted_payloads(raft: &Raft, group: RaftGroupId, with_blanks: bool) -> Vec<Bytes> {
    let Some(status) = raft.status(group) else { return Vec::new() };
    let payload = |held| match held {
        HeldEntry::Whole(EntryKind::Inline, payload) => Some(payload),
        HeldEntry::Whole(EntryKind::Stub, reference) | HeldEntry::Reference(reference) => {
            with_blanks.then(|| RunRef::stored(&reference).blank_run())
        }
        HeldEntry::Whole(..) => None,
    };
    raft.held_after(group, status.committed).into_iter().filter_map(payload).collect()
}

#[cfg(test)]
mod tests {
    use local_store::log::SegmentPosition;
    use metadata::TopicId;

    use super::*;
    use crate::format::extent_ref::ExtentRef;

    fn batch(offset: i64, epoch: i32) -> Bytes {
        let mut batch = record::BatchBuilder::new().base_offset(offset).leader_epoch(epoch);
        batch.push(1_000, None, Some(b"value"), &[]).unwrap();
        Bytes::copy_from_slice(batch.finish().unwrap())
    }

    #[test]
    fn a_run_is_pieced_together_from_valid_batches_of_its_own_leader_epoch() {
        let id = PartitionId { topic: TopicId([1; 16]), index: 0 };
        let batches = [5, 6, 7].map(|offset| batch(offset, 3));
        let extent = ExtentRef::encode(id, SegmentPosition { segment: 0, position: 0 }, &batches);
        let reference = [&[0, 0][..], &extent].concat().into();
        let mut run = LostRun::new(RaftGroupId(1), EntryId::default(), reference).unwrap();
        run.take(Run::of(&run.decoded.blank_run()).unwrap().batches);
        run.take([batch(4, 3), batch(5, 2), batch(6, 3)].concat().into());
        let missing = [0, 6, 8].map(|from| run.missing_from(from).map(|it| it.base_offset));
        assert_eq!((missing, run.is_complete()), ([Some(5), Some(7), None], false));
        run.take([batch(5, 3), batch(7, 3)].concat().into());
        assert_eq!((run.found(), run.is_complete()), (batches.to_vec(), true));
    }
}
