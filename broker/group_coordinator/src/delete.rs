//! DeleteGroups, OffsetDelete, and the removal of a deleted topic's offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::appends::Undo;
use crate::group::Group;
use crate::record::RecordWriter;
use crate::{
    CommittedOffset, GroupChange, GroupCoordinator, GroupError, GroupState, GroupType,
    OffsetDeleteRequest, OffsetDeleteResponse, Record, RequestToken, Response, TopicResult,
};

/// An append is sealed once its keys reach this size. Each append must fit in one batch, however
/// small the topic's batch limit is; the runtime combines many appends into a batch.
const TOMBSTONES_BYTES: usize = 512;

/// The tombstones and undo entries of a sweep over many groups, split into small appends.
#[derive(Default)]
pub(crate) struct Tombstones {
    writer: RecordWriter,
    bytes: usize,
    undo: Vec<Undo>,
    full: Vec<(Vec<Record>, Vec<Undo>)>,
}

impl Tombstones {
    pub(crate) fn offset(&mut self, group: &str, topic: &str, partition: i32, undo: Undo) {
        self.writer.offset_tombstone(group, topic, partition);
        self.push(undo);
    }

    pub(crate) fn group(&mut self, group: Group) {
        self.writer.group_tombstone(&group.classic.id);
        self.push(Undo::GroupRemoved(Box::new(group)));
    }

    fn push(&mut self, undo: Undo) {
        self.undo.push(undo);
        self.bytes += self.writer.records.last().map_or(0, |record| record.key.len());
        if self.bytes >= TOMBSTONES_BYTES {
            self.seal();
        }
    }

    fn seal(&mut self) {
        self.bytes = 0;
        if !self.writer.records.is_empty() {
            let records = std::mem::take(&mut self.writer.records);
            self.full.push((records, std::mem::take(&mut self.undo)));
        }
    }
}

impl GroupCoordinator {
    pub(crate) fn delete_groups(&mut self, token: RequestToken, group_ids: Vec<Arc<str>>) {
        let mut tombstones = Tombstones::default();
        let mut results = Vec::with_capacity(group_ids.len());
        for id in group_ids {
            let outcome = match self.groups.get(&id).map(Group::state) {
                None => Err(GroupError::GroupIdNotFound),
                Some(GroupState::Empty) => {
                    self.remove_group(&id, &mut tombstones);
                    Ok(())
                }
                Some(_) => Err(GroupError::NonEmptyGroup),
            };
            results.push((id, outcome.err()));
        }
        self.append_tombstones(tombstones);
        self.respond_committed(token, Response::DeleteGroups(results));
    }

    pub(crate) fn delete_offsets(&mut self, token: RequestToken, request: OffsetDeleteRequest) {
        let id = &request.group_id;
        let rejection = match self.groups.get(id) {
            _ if id.is_empty() => Some(GroupError::InvalidGroupId),
            None => Some(GroupError::GroupIdNotFound),
            Some(group) if group.group_type() == GroupType::Share => {
                Some(GroupError::GroupIdNotFound)
            }
            Some(Group { classic, .. }) => {
                let is_in_use = classic.state != GroupState::Empty;
                (is_in_use && !classic.uses_consumer_protocol())
                    .then_some(GroupError::NonEmptyGroup)
            }
        };
        if rejection.is_some() {
            let failed = OffsetDeleteResponse { error: rejection, topics: Vec::new() };
            return self.respond(token, Response::OffsetDelete(failed));
        }
        let mut tombstones = Tombstones::default();
        let mut topics = Vec::with_capacity(request.topics.len());
        for (name, partitions) in request.topics {
            let is_subscribed =
                self.groups.get(id).is_some_and(|group| group.is_subscribed_to(&name));
            let error = is_subscribed.then_some(GroupError::GroupSubscribedToTopic);
            if !is_subscribed {
                for partition in &partitions {
                    if let Some(undo) = self.take_offset(id, &name, *partition) {
                        tombstones.offset(id, &name, *partition, undo);
                    }
                }
            }
            let partitions = partitions.into_iter().map(|partition| (partition, error)).collect();
            topics.push(TopicResult { name, partitions });
        }
        self.append_tombstones(tombstones);
        let response = OffsetDeleteResponse { error: None, topics };
        self.respond_committed(token, Response::OffsetDelete(response));
    }

    pub(crate) fn delete_topics(&mut self, topics: &[(Arc<str>, [u8; 16])]) {
        let mut deleted: BTreeMap<&str, Vec<&[u8; 16]>> = BTreeMap::new();
        for (topic, topic_id) in topics {
            deleted.entry(topic).or_default().push(topic_id);
        }
        let mut deleted_offsets = Vec::new();
        for (name, topic_ids) in &deleted {
            for (topic, id) in self.groups_by_topic.of(name) {
                let committed = self.groups.get(id).and_then(|group| group.offsets.topic(topic));
                let Some(committed) = committed else { continue };
                let is_deleted = |offset: &CommittedOffset| {
                    topic_ids.iter().any(|topic_id| offset.is_of_topic(topic_id))
                };
                let partitions = committed.iter().filter(|(_, offset)| is_deleted(offset));
                deleted_offsets
                    .extend(partitions.map(|(index, _)| (id.clone(), topic.clone(), *index)));
            }
        }
        for (key, pending) in self.pending_offsets.iter() {
            let mut topic_ids = deleted.get(&*key.1).into_iter().flatten();
            if topic_ids.any(|id| pending.iter().all(|(_, offset)| offset.is_of_topic(id))) {
                deleted_offsets.push(key.clone());
            }
        }
        let mut tombstones = Tombstones::default();
        for (id, topic, partition) in deleted_offsets {
            if let Some(undo) = self.take_offset(&id, &topic, partition) {
                tombstones.offset(&id, &topic, partition, undo);
            }
        }
        self.append_tombstones(tombstones);
    }

    /// Removes an empty group with all its offsets.
    pub(crate) fn remove_group(&mut self, id: &Arc<str>, tombstones: &mut Tombstones) {
        let Some(group) = self.groups.get(id) else {
            return;
        };
        let offsets: Vec<(Arc<str>, i32)> = group
            .offsets
            .topics()
            .flat_map(|(topic, offsets)| offsets.keys().map(|p| (topic.clone(), *p)))
            .chain(self.pending_offsets.keys_of_group(id).map(|key| (key.1.clone(), key.2)))
            .collect();
        for (topic, partition) in offsets {
            if let Some(undo) = self.take_offset(id, &topic, partition) {
                tombstones.offset(id, &topic, partition, undo);
            }
        }
        self.with_group(id, |group, cx| {
            group.classic.clear_timers(cx.deadlines);
            group.remove_modern(cx);
        });
        if let Some(group) = self.groups.remove(id) {
            self.notices.push(GroupChange::Deleted, &group);
            tombstones.group(group);
        }
    }

    pub(crate) fn append_tombstones(&mut self, mut tombstones: Tombstones) {
        tombstones.seal();
        for (records, undo) in tombstones.full {
            self.append(records, undo);
        }
    }
}
