//! Brings one partition in line with a metadata image: opens, reconfigures or releases it.

use std::rc::Rc;
use std::sync::Arc;

use context::ShardContext;
use metadata::{Image, PartitionId, PartitionPlacement, Topic};

use crate::apply::handover_stages::HandoverStages;
use crate::hooks::observers::Observers;
use crate::hosting::log_opener::LogOpener;
use crate::hosting::reassigned_replicas::{ReassignedReplicas, RemovedReplica};
use crate::leadership::tracker::LeaderTracker;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;

/// Applies an image to single partitions.
pub(crate) struct Adopter {
    pub shard: ShardContext,
    pub partitions: Partitions,
    pub observers: Observers,
    pub leadership: Rc<LeaderTracker>,
    pub handovers: Rc<HandoverStages>,
    pub logs: Rc<LogOpener>,
    pub reassigned: Rc<ReassignedReplicas>,
}

impl Adopter {
    /// Opens or updates a partition. Returns it if this shard no longer owns it.
    pub fn adopt(&self, image: &Image, topic: &Topic, index: i32) -> Option<RemovedReplica> {
        let placement = image.placement(topic, index)?;
        if placement.shard != self.shard.id || !placement.replicas.contains(&image.node) {
            let stays = self.stays_as_adding_replica(image, placement.id);
            return match stays || self.awaits_departure(image, &placement) {
                true => None,
                false => self.reassigned.leave(image, placement.id),
            };
        }
        if self.handovers.is_arriving(placement.id) {
            return None;
        }
        let leads = self.leadership.leads_in_image(image, placement.group)
            && !image.lags_in(placement.group, image.node);
        let Some(partition) = self.partitions.get(placement.id) else {
            let partition = self.logs.open_partition(topic, &placement, leads);
            partition.state.borrow_mut().set_sealed(image.is_sealed(placement.id));
            self.partitions.insert(partition);
            return None;
        };
        let mut state = partition.state.borrow_mut();
        if state.group() != placement.group {
            partition.wake(state.change_group(placement.group));
            partition.created_at.set(image.index);
        }
        state.set_sealed(image.is_sealed(placement.id));
        if state.config().read_only && !topic.config.read_only {
            // No later leader may accept copied batches after a producer's.
            partition.created_at.set(image.index);
        }
        let has_replicas = placement.replicas.len() > 1;
        let is_reconfigured = !Arc::ptr_eq(state.config(), &topic.config)
            || has_replicas != partition.log.config().has_replicas;
        if is_reconfigured {
            partition.log.set_config(self.logs.log_config(&topic.config, has_replicas));
            if topic.config.wants_cold_log() && !state.config().wants_cold_log() {
                // A later leader with older metadata would take the cold log for a leftover.
                partition.created_at.set(image.index);
            }
            state.reconfigure(topic.config.clone());
        }
        partition.wake(state.observe_epoch(placement.leader_epoch));
        if leads {
            let was_served = state.leads();
            state.lead(placement.leader_epoch);
            if state.leads() && !was_served {
                partition.leads_since.set(runtime::time::Instant::now());
                self.leadership.note_served(image, placement.group, placement.id);
            }
        }
        drop(state);
        if is_reconfigured {
            self.observers.notify(|it| it.config_changed(&partition));
        }
        None
    }

    /// Whether a partition that is placed elsewhere stays because it is being reassigned to this
    /// shard. A replica that was reassigned away and back is removed in between, even if one image
    /// covers both reassignments. It then behaves as on a node that saw each of them, and the copy
    /// starts empty. So does a copy that an earlier, cancelled reassignment began.
    fn stays_as_adding_replica(&self, image: &Image, id: PartitionId) -> bool {
        let began_at = image.reassignment_of(id).map_or(u64::MAX, |reassignment| reassignment.id);
        let is_adding = |partition: Rc<Partition>| {
            partition.state.borrow().is_adding() && began_at <= partition.created_at.get()
        };
        self.reassigned.is_adding_here(image, id) && self.partitions.get(id).is_none_or(is_adding)
    }

    /// Whether a partition that `image` places on another shard stays here until that shard asks
    /// for it. It then stops leading.
    fn awaits_departure(&self, image: &Image, placement: &PartitionPlacement) -> bool {
        let Some(partition) = self.partitions.get(placement.id) else { return false };
        let mut state = partition.state.borrow_mut();
        let lags = image.lagging.contains(image.node, placement.group, placement.id);
        // An adding replica that lags was complete: a later reassignment has ended without it.
        if (state.is_adding() && !lags) || !placement.replicas.contains(&image.node) {
            return false;
        }
        if state.leads() {
            // The seal has left no batch uncommitted.
            partition.wake(state.become_follower().0);
        }
        if lags && state.group() != placement.group {
            // It may have lagged in its old group too, whose entries no longer wait for a copy.
            partition.wake(state.change_group(placement.group));
            partition.created_at.set(image.index);
        }
        true
    }
}
