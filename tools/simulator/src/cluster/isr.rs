//! Check: the ISR that a leader reports is true. Replicas' disks are the evidence.
//!
//! - A replica that joins the ISR has every record that was acknowledged while it was out.
//! - A member of the ISR has every record older than `replica.lag.time.max.ms`.
//! - After healing, every replica returns to the ISR.
//!
//! Corruption excuses a missing batch in two cases. A fault destroyed that batch on that node,
//! which cannot know before it reads it. Or the node has a placeholder for it, and a fault hit its
//! segment on some node: a copy skips what no available replica can supply.
//!
//! The monitor sees a join only at its next poll, and a drive may be destroyed in between. A
//! running node may also join before its probe has found the drive missing. The batches that were
//! on the drive count for such a join, but not for a later one or for staying in the ISR.

use super::client::Client;
use super::partition_view::{LATEST, PartitionView};
use super::plan::REPLICA_LAG_MAX;
use super::{Cluster, TopicPartition, stored};
use runtime::time::{Instant, sleep, timeout};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How old the leader's view may be: it compares two samples that are 500 ms apart and publishes
/// the result as often, on timers that may run 30 % slow.
const STALENESS: Duration = Duration::from_millis(2_500);
/// A leader that resumes after a pause reports its old ISR at first. It has corrected it after
/// this many polls.
const POLLS_TO_CORRECT: u32 = 10;
const REJOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// What the monitor knows of one replica.
#[derive(Default)]
struct Replica {
    /// When the replica was last reported outside the ISR, unless it has joined since.
    out_at: Option<Instant>,
    /// Consecutive polls at which it was in the ISR and lagged too far.
    lagging_polls: u32,
    /// Its disk is known to have the records before this offset.
    verified_offset: i64,
}

struct Monitor {
    cluster: Rc<Cluster>,
    at: TopicPartition,
    replicas: BTreeMap<usize, Replica>,
}

/// Polls the partition's leaders until the task is dropped.
pub async fn monitor(cluster: Rc<Cluster>, at: TopicPartition) {
    let mut client = Client::new(&cluster);
    let mut monitor = Monitor { cluster, at, replicas: BTreeMap::new() };
    let mut epoch = -1;
    loop {
        sleep(POLL_INTERVAL).await;
        let requested = Instant::now();
        let view = PartitionView::from_leader(&mut client, &monitor.at).await;
        // An isolated node still names itself in Metadata, but rejects ListOffsets.
        let leads = view.offset(&mut client, &monitor.at, LATEST).await.is_some();
        if !leads || view.leader_epoch < epoch {
            client.forget_leaders();
            continue;
        }
        epoch = view.leader_epoch;
        if let Err(violation) = monitor.check(&view, requested) {
            return monitor.cluster.violation(violation);
        }
    }
}

impl Monitor {
    fn check(&mut self, view: &PartitionView, requested: Instant) -> Result<(), String> {
        self.replicas.retain(|node, _| view.replicas.contains(node));
        for &node in &view.replicas {
            let mut replica = self.replicas.remove(&node).unwrap_or_default();
            if view.isr.contains(&node) {
                self.check_member(node, &mut replica, requested)?;
            } else {
                replica = Replica { out_at: Some(requested), ..Replica::default() };
            }
            self.replicas.insert(node, replica);
        }
        Ok(())
    }

    fn check_member(&self, node: usize, replica: &mut Replica, now: Instant) -> Result<(), String> {
        let at = &self.at;
        if let Some(out_at) = replica.out_at.take() {
            self.cluster.mark("a replica rejoined the ISR");
            if let Some(offset) = self.missing(node, replica, out_at, STALENESS)
                && !self.is_lost_with_drive(node, offset, out_at)
            {
                return Err(format!(
                    "node {node} joined the ISR of {at:?} without offset {offset}"
                ));
            }
        }
        let Some(offset) = self.missing(node, replica, now, REPLICA_LAG_MAX + STALENESS) else {
            replica.lagging_polls = 0;
            return Ok(());
        };
        replica.lagging_polls += 1;
        if replica.lagging_polls > POLLS_TO_CORRECT {
            return Err(format!("node {node} stays in the ISR of {at:?} without offset {offset}"));
        }
        Ok(())
    }

    /// The offset of the last batch acknowledged `age` before `time`, if the node lacks it.
    fn missing(
        &self,
        node: usize,
        replica: &mut Replica,
        time: Instant,
        age: Duration,
    ) -> Option<i64> {
        let (cluster, at) = (&self.cluster, &self.at);
        let since_start = (time - Instant::from_nanos(0)).checked_sub(age)?;
        let ledger = cluster.ledger.borrow();
        let batch = ledger.get(at)?.newest_at(Instant::from_nanos(0) + since_start)?;
        let deleted = cluster.deletions.borrow().get(at).map_or(0, |deletion| deletion.requested);
        if batch.next_offset() <= replica.verified_offset.max(deleted) {
            return None;
        }
        // Erasure rewrites the batch in which the log begins.
        let has_rest = || {
            let stored = stored::Stored::read(&cluster.nodes[node], at);
            (deleted..batch.next_offset()).all(|offset| stored.values.contains_key(&offset))
        };
        let is_stored = stored::contains(&cluster.nodes[node], at, batch.fingerprint())
            || (batch.base_offset < deleted && has_rest());
        if !is_stored {
            return (!self.is_lost_to_corruption(node, batch.base_offset))
                .then_some(batch.base_offset);
        }
        replica.verified_offset = batch.next_offset();
        None
    }

    /// Whether the node lost the batch at `offset` with a drive, and could not know at `out_at`.
    fn is_lost_with_drive(&self, node: usize, offset: i64, out_at: Instant) -> bool {
        let drive = self.cluster.destroyed_drive.borrow();
        let is_lost = drive.as_ref().is_some_and(|it| it.excuses(&self.at, node, offset, out_at));
        if is_lost {
            self.cluster.mark("a drive was destroyed as its replica joined the ISR");
        }
        is_lost
    }

    /// Whether injected corruption explains why the node lacks the batch at `offset`.
    fn is_lost_to_corruption(&self, node: usize, offset: i64) -> bool {
        let (cluster, at) = (&self.cluster, &self.at);
        if cluster.corrupt_batches.contains(at, node, offset) {
            cluster.mark("a member of the ISR had a batch until a fault destroyed it");
            return true;
        }
        let awaits_repair = cluster.corrupt_batches.is_in_corrupt_segment(at, offset)
            && stored::has_placeholder(&cluster.nodes[node], at, offset);
        if awaits_repair {
            cluster.mark("a member of the ISR had a placeholder for a corrupt batch");
        }
        awaits_repair
    }
}

/// Waits until every replica of every partition is in the ISR.
pub async fn wait_until_full(cluster: &Rc<Cluster>) -> Result<(), String> {
    let mut client = Client::new(cluster);
    let partitions = cluster.partitions.borrow().clone();
    let full = async {
        for at in partitions {
            loop {
                let view = PartitionView::from_leader(&mut client, &at).await;
                if view.isr.len() == view.replicas.len() && view.offline.is_empty() {
                    break;
                }
                *cluster.last_missing.borrow_mut() = format!("{at:?} is {view:?}");
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    timeout(REJOIN_TIMEOUT, full).await.map_err(|_| {
        let state = cluster.last_missing.take();
        format!("an ISR is incomplete {REJOIN_TIMEOUT:?} after healing: {state}")
    })
}
