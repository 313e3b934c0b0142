//! OffsetCommit, the coordinator's most frequent request.

use coordinator_core::{AppendKind, Producer};

use crate::appends::{Completion, Undo};
use crate::group::Group;
use crate::record::RecordWriter;
use crate::request::is_too_long;
use crate::{
    CommittedOffset, GroupCoordinator, GroupError, GroupState, OffsetCommitPartition,
    OffsetCommitRequest, RequestToken, Response, TopicResult,
};

/// Maximum offsets per request. They are stored in one batch, and no batch holds more.
const OFFSETS_MAX: usize = 50_000;

/// Version 1 records store the metadata length as an `i16`, whatever the configuration allows.
const METADATA_BYTES_MAX: usize = i16::MAX as usize;

impl GroupCoordinator {
    /// Commits offsets, or adds them to the verified transaction of `producer`.
    pub(crate) fn commit_offsets(
        &mut self,
        token: RequestToken,
        request: OffsetCommitRequest,
        producer: Option<Producer>,
    ) {
        if let Err(error) = self.validate_commit(&request, producer.is_some()) {
            return self.respond(token, Response::OffsetCommit(all_failed(request, error)));
        }
        let partitions: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        if partitions > OFFSETS_MAX {
            let error = GroupError::InvalidCommitOffsetSize;
            return self.respond(token, Response::OffsetCommit(all_failed(request, error)));
        }
        self.with_group(&request.group_id, |group, cx| {
            // A commit counts as a heartbeat.
            let classic = &mut group.classic;
            if matches!(classic.state, GroupState::Stable | GroupState::PreparingRebalance) {
                classic.refresh_session(&request.member_id, cx);
            }
        });
        let now_ms = self.clock.wall_ms;
        let expire_timestamp_ms =
            request.retention_time_ms.map(|retention_ms| now_ms.saturating_add(retention_ms));
        let mut writer = RecordWriter::with_capacity(partitions, partitions * 192);
        let mut undo = Vec::with_capacity(partitions);
        let mut results = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut outcomes = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let index = partition.partition;
                if self.is_metadata_too_large(partition) {
                    outcomes.push((index, Some(GroupError::OffsetMetadataTooLarge)));
                    continue;
                }
                let offset = CommittedOffset {
                    offset: partition.offset,
                    leader_epoch: partition.leader_epoch,
                    metadata: partition.metadata.clone().filter(|text| !text.is_empty()),
                    commit_timestamp_ms: now_ms,
                    expire_timestamp_ms,
                    topic_id: topic.topic_id,
                };
                if !self.has_room_for_offset(
                    &request.group_id,
                    &topic.name,
                    index,
                    &offset,
                    producer.is_some(),
                ) {
                    outcomes.push((index, Some(GroupError::InvalidCommitOffsetSize)));
                    continue;
                }
                outcomes.push((index, None));
                writer.offset(&request.group_id, &topic.name, index, &offset);
                if let Some(producer) = producer {
                    let key = (request.group_id.clone(), topic.name.clone(), index);
                    let pending = self.put_pending_offset(key.clone(), producer.id, offset);
                    undo.push(Undo::Pending(key, pending));
                    continue;
                }
                let previous = self.put_offset(&request.group_id, &topic.name, index, offset);
                undo.push(Undo::Offset {
                    group: request.group_id.clone(),
                    topic: topic.name.clone(),
                    partition: index,
                    previous,
                    pending: self.pending_offsets.take(&request.group_id, &topic.name, index),
                });
            }
            results.push(TopicResult { name: topic.name.clone(), partitions: outcomes });
        }
        if !writer.records.is_empty() {
            let effects = &mut self.effects;
            let kind = producer.map_or(AppendKind::Plain, AppendKind::Transactional);
            self.appends.push_as(kind, writer.records, Completion::Nothing, undo, effects);
        }
        self.respond_committed(token, Response::OffsetCommit(results));
    }

    /// Members of the current generation may commit; non-members only while the group is empty.
    fn validate_commit(
        &self,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), GroupError> {
        match self.groups.get(&request.group_id) {
            _ if is_too_long(&request.group_id) => Err(GroupError::InvalidGroupId),
            Some(group) => group.validate_commit(request, is_transactional),
            None if request.generation < 0 => Ok(()),
            None if request.supports_member_epochs => Err(GroupError::GroupIdNotFound),
            None => Err(GroupError::IllegalGeneration),
        }
    }

    /// Checks the limits on offsets, which Kafka does not have. An existing offset can always be
    /// updated as long as its metadata does not grow.
    fn has_room_for_offset(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
        new: &CommittedOffset,
        is_transactional: bool,
    ) -> bool {
        let known = self.groups.get(group);
        let old = known.and_then(|known| known.offsets.topic(topic)?.get(&partition));
        // Known offsets can always be committed, in a transaction too.
        let more = new.bytes().saturating_sub(old.map_or(0, CommittedOffset::bytes));
        let pending_bytes = self.pending_offsets.bytes + new.bytes();
        (more == 0 || self.may_store(group, more))
            && (!is_transactional || pending_bytes <= self.settings.pending_offsets_bytes_max)
    }

    fn is_metadata_too_large(&self, partition: &OffsetCommitPartition) -> bool {
        let Some(metadata) = partition.metadata.as_deref() else {
            return false;
        };
        let max = self.settings.offset_metadata_max;
        // A string has no more UTF-16 units than bytes, so counting units is rarely needed.
        metadata.len() > METADATA_BYTES_MAX
            || (metadata.len() > max && metadata.encode_utf16().count() > max)
    }
}

impl Group {
    pub(crate) fn validate_commit(
        &self,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), GroupError> {
        if let Some(modern) = &self.modern {
            return modern.validate_commit(request, is_transactional);
        }
        let classic = &self.classic;
        let is_non_member =
            request.generation < 0 && request.member_id.is_empty() && request.instance_id.is_none();
        if classic.state == GroupState::Empty && request.generation < 0 {
            return Ok(());
        }
        if is_non_member {
            // Producers before KIP-447 name no member.
            return if is_transactional { Ok(()) } else { Err(GroupError::UnknownMemberId) };
        }
        classic.validate_member(&request.member_id, request.instance_id.as_deref())?;
        if request.generation != classic.generation {
            return Err(GroupError::IllegalGeneration);
        }
        match classic.state {
            // The member knows its generation but has no assignment yet.
            GroupState::CompletingRebalance if !is_transactional => {
                Err(GroupError::RebalanceInProgress)
            }
            _ => Ok(()),
        }
    }
}

pub(crate) fn all_failed(request: OffsetCommitRequest, error: GroupError) -> Vec<TopicResult> {
    let failed = |topic: crate::OffsetCommitTopic| TopicResult {
        partitions: topic.partitions.iter().map(|p| (p.partition, Some(error))).collect(),
        name: topic.name,
    };
    request.topics.into_iter().map(failed).collect()
}
