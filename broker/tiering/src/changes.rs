//! Proposes changes of a partition's remote log on its leader, and applies them on every replica.

use std::rc::Rc;
use std::time::Duration;

use context::Images;
use metadata::FormatVersion;
use partition::PartitionState;
use remote_log::RemoteChange;
use replica::{ItemKind, LogStartProposer, Observers, Obsolete, Partition};
use runtime::time::sleep;

use crate::state::{RemoteState, change_remote};

/// How often a leader checks whether its proposal is decided.
const POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(simulation) { 50 } else { 2 });

/// The offset before which a committed change of the remote log has released the local records.
struct InColdLog(i64);

impl Obsolete for InColdLog {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

/// Proposes and applies the changes of remote logs.
pub(crate) struct Changes {
    pub images: Images,
    pub observers: Observers,
    pub log_start: Rc<LogStartProposer>,
}

impl Changes {
    /// Applies the body of a committed item.
    pub fn apply(&self, partition: &Rc<Partition>, body: &[u8]) {
        let change = postcard::from_bytes(body)
            .unwrap_or_else(|e| panic!("remote change of {:?}: {e}", partition.id));
        let released = change_remote(partition, |remote| remote.apply(change));
        if let Some(offset) = released {
            self.release_local(partition, &InColdLog(offset));
        }
    }

    /// Does nothing, unless a mutant releases an upload before it is committed.
    pub fn note_uploaded(&self, partition: &Partition, end_offset: i64) {
        if runtime::Mutant::DeleteBeforeUploadCommits.is_on() {
            self.release_local(partition, &InColdLog(end_offset));
        }
    }

    /// Gives up local records; the retention task deletes their segments.
    fn release_local(&self, partition: &Partition, proof: &InColdLog) {
        if partition.delete_records(proof) {
            self.observers.notify(|it| it.log_start_advanced(partition.id));
        }
    }

    /// Appends a change to the Raft log. Returns false if that is not possible now.
    fn propose(&self, partition: &Rc<Partition>, change: RemoteChange) -> bool {
        let body = postcard::to_vec(&change).expect("a change has serializable types");
        self.log_start.propose_item(partition, ItemKind::ColdLog, &body) == Ok(true)
    }

    /// Proposes the change that `make` builds from the next version and the log start offset, and
    /// returns whether it was committed. The result is false if the leader epoch has ended, even
    /// though the next leader may commit the change.
    ///
    /// There is no timeout: until the proposal is decided, its objects must not be collected.
    pub async fn commit(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        make: impl Fn(u64, i64) -> RemoteChange,
    ) -> bool {
        let mut proposed = None;
        while partition.leads_in(leader_epoch) {
            let (version, log_start) = {
                let state = partition.state();
                // A deletion that is ahead of this change in the Raft log is not applied yet.
                (state.remote_version(), state.earliest_offset().max(state.proposed_log_start()))
            };
            match proposed {
                Some(proposed) if version >= proposed => return true,
                Some(_) => {}
                None if self.propose(partition, make(version + 1, log_start)) => {
                    proposed = Some(version + 1);
                }
                None => {}
            }
            sleep(POLL_INTERVAL).await;
        }
        false
    }

    /// Gives up the local records before `offset` on every replica. Returns once that is applied
    /// here, or the leader epoch has ended.
    pub async fn commit_local_start(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        offset: i64,
    ) {
        let is_applied = |state: &PartitionState| state.log_start_offset() >= offset;
        let change = RemoteChange::LocalStart(offset);
        self.commit_unversioned(partition, leader_epoch, change, is_applied).await;
    }

    /// Permits uploads up to `end`. The caller has marked the segments of other histories. Returns
    /// false if the leader epoch has ended.
    pub async fn commit_begin(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        end: i64,
    ) -> bool {
        // One entry covers a whole backlog.
        let change = RemoteChange::Begin(partition.state().high_watermark().max(end));
        let is_applied = |state: &PartitionState| state.begun_end() >= Some(end);
        self.images.current().format_version() < FormatVersion::V7
            || self.commit_unversioned(partition, leader_epoch, change, is_applied).await
    }

    async fn commit_unversioned(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        change: RemoteChange,
        is_applied: impl Fn(&PartitionState) -> bool,
    ) -> bool {
        let mut is_proposed = false;
        while partition.leads_in(leader_epoch) {
            if is_applied(&partition.state()) {
                return true;
            }
            is_proposed = is_proposed || self.propose(partition, change);
            sleep(POLL_INTERVAL).await;
        }
        false
    }
}
