//! The steps of a heartbeat that are specific to streams groups, and their in-memory state.

use std::sync::Arc;

use coordinator_core::ClusterMetadata;

use super::layout::Layout;
use super::{Subtopology, Topology};
use crate::modern::operation::Operation;
use crate::modern::{
    Change, CurrentAssignment, GroupEpoch, GroupHeartbeatRequest, JOIN_EPOCH, MemberMetadata,
    ModernGroup, STATIC_LEAVE_EPOCH, Source, StreamsMember, StreamsResponse, StreamsStatus, Units,
    target,
};
use crate::{GroupError, Rejection};

/// The state of a streams group that is not stored.
#[derive(Debug, Default)]
pub(in crate::modern) struct StreamsState {
    /// The layout at `ModernGroup::checked_version`.
    pub(super) layout: Layout,
    /// The monotonic time at which the initial rebalance delay ends.
    delay_deadline: i64,
    /// The member that asked the whole application to shut down.
    shutdown_by: Option<Arc<str>>,
    /// `None` after a change of members or assignments.
    pub(in crate::modern) endpoints_epoch: Option<i32>,
}

impl StreamsState {
    /// The number of tasks of the topology.
    pub(in crate::modern) fn tasks(&self) -> usize {
        self.layout.tasks.iter().map(|tasks| *tasks as usize).sum()
    }

    pub(in crate::modern) fn note_shutdown(&mut self, request: &GroupHeartbeatRequest) {
        if request.streams.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| request.member_id.clone());
        }
    }
}

/// A member's streams metadata with the fields of a heartbeat.
pub(in crate::modern) fn updated_member(
    old: Option<Arc<StreamsMember>>,
    request: &GroupHeartbeatRequest,
) -> Arc<StreamsMember> {
    let old = old.unwrap_or_default();
    let old_endpoint = old.endpoint.as_ref().filter(|_| request.member_epoch != JOIN_EPOCH);
    let request = &request.streams;
    Arc::new(StreamsMember {
        topology_epoch: request.topology.as_ref().map_or(old.topology_epoch, |new| new.epoch),
        process_id: request.process_id.as_ref().unwrap_or(&old.process_id).clone(),
        endpoint: request.endpoint.as_ref().or(old_endpoint).cloned(),
        tags: request.tags.as_ref().unwrap_or(&old.tags).clone(),
    })
}

/// Whether a static member has changed only what a restart may change without a rebalance.
pub(in crate::modern) fn is_same_instance(old: &MemberMetadata, new: &MemberMetadata) -> bool {
    let (Some(before), Some(after)) = (&old.streams, &new.streams) else { return false };
    new.instance_id.is_some()
        && (&old.rack_id, &before.process_id) == (&new.rack_id, &after.process_id)
        && (before.topology_epoch, &before.tags) == (after.topology_epoch, &after.tags)
}

/// Adjusts what a joining static member has inherited, before its metadata is updated.
pub(in crate::modern) fn resume_static_member(
    operation: &mut Operation<'_, '_>,
    request: &GroupHeartbeatRequest,
) {
    let (group, id) = (&mut *operation.group, &request.member_id);
    let member = group.members.get(id).filter(|_| request.instance_id.is_some());
    let Some(old) = member.and_then(|member| member.streams.clone()) else { return };
    // The group never becomes empty, so a shutdown would otherwise stop every restart too.
    let mut others = group.currents.iter().filter(|(other, _)| *other != id);
    group.streams.shutdown_by.take_if(|_| others.all(|(_, it)| it.epoch == STATIC_LEAVE_EPOCH));
    // Another thread of the new process may run the same tasks, so the member acquires them again.
    if request.streams.process_id.as_ref().is_some_and(|new| *new != old.process_id) {
        operation.write(Change::Current(id.clone(), Some(CurrentAssignment::default())));
    }
}

/// Stores the topology of the first member. Later members must have the same one, or an older one.
pub(in crate::modern) fn update_topology(
    operation: &mut Operation<'_, '_>,
    request: &GroupHeartbeatRequest,
) -> Result<(), Rejection> {
    match (&operation.group.topology, &request.streams.topology) {
        (None, Some(new)) => {
            operation.write(Change::Topology(Some(new.clone())));
            operation.group.checked_version = None;
        }
        (Some(stored), Some(new)) if new.epoch >= stored.epoch && new != stored => {
            let message = "The topology differs from the group's. Delete the group to change it.";
            return Err(GroupError::InvalidRequest.because(message));
        }
        _ => {}
    }
    Ok(())
}

/// Updates the group epoch and the target assignment, and reports the group's conditions.
pub(in crate::modern) fn update_target(
    operation: &mut Operation<'_, '_>,
    request: &GroupHeartbeatRequest,
    is_member_changed: bool,
) -> Result<StreamsResponse, Rejection> {
    let (group, cx) = (&mut *operation.group, &*operation.cx);
    // Without a topology, which only lost records can cause, the member rejoins and sends it.
    let topology = group.topology.clone().ok_or(GroupError::FencedMemberEpoch)?;
    let config = cx.config(group);
    let mut next = GroupEpoch { standby_replicas: Some(config.standby_replicas), ..group.epoch() };
    if group.checked_version != Some(cx.topics_version) {
        group.streams.layout = Layout::new(&topology, cx.metadata)?;
        group.checked_version = Some(cx.topics_version);
        let topics = topology.subtopologies.iter().flat_map(Subtopology::topics);
        next.metadata_hash = target::metadata_hash(topics, cx.metadata);
    }
    let state = &mut group.streams;
    next.validated_topology_epoch =
        if state.layout.problem.is_none() { topology.epoch } else { -1 };
    let is_first = request.member_epoch == JOIN_EPOCH && group.currents.is_empty();
    if is_first {
        state.delay_deadline = cx.clock.after(config.initial_rebalance_delay_ms);
        state.shutdown_by = None;
    }
    let is_waiting = cx.clock.monotonic_ms < state.delay_deadline;
    if is_member_changed || next != group.epoch() {
        operation.bump_epoch(next);
    } else if let (None, Some(owned)) = (&group.streams.layout.problem, &request.owned) {
        validate_tasks(&topology, &group.streams.layout, owned)?;
    }
    let mut statuses = Vec::new();
    let member = operation.group.member(&request.member_id)?.streams.as_ref();
    if let Some(stale) = member.map(|it| it.topology_epoch).filter(|it| *it < topology.epoch) {
        let detail = format!("The group's topology epoch is {}, not {stale}.", topology.epoch);
        statuses.push((StreamsStatus::StaleTopology, detail));
    }
    if is_waiting || !target::update_target(operation) {
        let reason = if is_waiting { "initial rebalance delay" } else { "assignment interval" };
        statuses.push((StreamsStatus::AssignmentDelayed, format!("Waiting for the {reason}.")));
    }
    let state = &mut operation.group.streams;
    statuses.extend(state.layout.problem.clone());
    state.note_shutdown(request);
    if let Some(member_id) = &state.shutdown_by {
        let detail = format!("Member {member_id} asked the whole application to shut down.");
        statuses.push((StreamsStatus::ShutdownApplication, detail));
    }
    let missing_topics = state.layout.missing_topics.clone();
    Ok(StreamsResponse { statuses, missing_topics, ..StreamsResponse::default() })
}

/// Rejects tasks that the topology does not have.
fn validate_tasks(topology: &Topology, layout: &Layout, owned: &Units) -> Result<(), Rejection> {
    for unit in owned {
        let Source::Tasks(_, id) = &unit.source else { continue };
        let tasks = topology.position(id).map_or(0, |position| layout.tasks[position]);
        if !(0..tasks).contains(&unit.partition) {
            let message = format!("The topology has no task {id}_{}.", unit.partition);
            return Err(GroupError::InvalidRequest.because(message));
        }
    }
    Ok(())
}

/// The group's topology, with the partition counts of its internal topics once they all exist.
pub(in crate::modern) fn describe_topology(
    group: &ModernGroup,
    metadata: &dyn ClusterMetadata,
) -> Option<Topology> {
    let mut topology = Topology::clone(group.topology.as_ref()?);
    if let Ok(Layout { partitions, problem: None, .. }) = Layout::new(&topology, metadata) {
        for subtopology in &mut topology.subtopologies {
            let Subtopology { repartition_sources, changelog_topics, .. } = subtopology;
            for topic in repartition_sources.iter_mut().chain(changelog_topics) {
                topic.partitions = partitions[&topic.name];
            }
        }
    }
    Some(topology)
}
