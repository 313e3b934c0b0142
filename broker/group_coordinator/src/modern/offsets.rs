//! Member epochs in OffsetCommit, TxnOffsetCommit and OffsetFetch.
//!
//! A commit can race with a heartbeat that advances the member's epoch. An older epoch is therefore
//! accepted for the partitions that the member has held since that epoch (KIP-1251).

use coordinator_core::mutant;

use super::{GroupType, ModernGroup, Source, TaskRole};
use crate::{GroupError, OffsetCommitRequest, OffsetCommitTopic, OffsetFetchRequest};

impl ModernGroup {
    pub(crate) fn validate_commit(
        &self,
        request: &OffsetCommitRequest,
        is_transactional: bool,
    ) -> Result<(), GroupError> {
        if self.group_type == GroupType::Share {
            return Err(GroupError::GroupIdNotFound);
        }
        let epoch = request.generation;
        let is_anonymous = request.member_id.is_empty() && request.instance_id.is_none();
        if epoch < 0 && (self.members.is_empty() || (is_transactional && is_anonymous)) {
            return Ok(());
        }
        let Some(member) = self.members.get(&request.member_id) else {
            return Err(GroupError::UnknownMemberId);
        };
        let knows_epochs = request.supports_member_epochs;
        let uses_generations = member.classic.is_some() || (is_transactional && !knows_epochs);
        if !uses_generations && !knows_epochs {
            return Err(GroupError::UnsupportedVersion);
        }
        let current = self.current(&request.member_id);
        let has_held = |topic: &OffsetCommitTopic| {
            let Some(source) = self.source_of(topic) else { return false };
            topic.partitions.iter().all(|committed| {
                let unit = source.unit(committed.partition);
                let since = current.assigned.get(&unit).or_else(|| current.revoking.get(&unit));
                since.is_some_and(|since| *since <= epoch)
            })
        };
        let is_valid = epoch == current.epoch
            || (epoch < current.epoch && request.topics.iter().all(has_held))
            || mutant!(StaleEpochCommits);
        match (is_valid, uses_generations) {
            (true, _) => Ok(()),
            (false, true) => Err(GroupError::IllegalGeneration),
            (false, false) => Err(GroupError::StaleMemberEpoch),
        }
    }

    /// A request without a member is an administrator's. A share group simply has no offsets.
    pub(crate) fn validate_fetch(&self, request: &OffsetFetchRequest) -> Result<(), GroupError> {
        let member_id = request.member_id.as_deref().unwrap_or_default();
        if self.group_type == GroupType::Share || (member_id.is_empty() && request.member_epoch < 0)
        {
            return Ok(());
        }
        match self.members.get(member_id) {
            None => Err(GroupError::UnknownMemberId),
            Some(_) if request.member_epoch == self.current(member_id).epoch => Ok(()),
            Some(member) if member.classic.is_some() => Err(GroupError::IllegalGeneration),
            Some(_) => Err(GroupError::StaleMemberEpoch),
        }
    }

    /// The source whose units entitle a member to commit offsets of a topic.
    fn source_of(&self, topic: &OffsetCommitTopic) -> Option<Source> {
        let Some(topology) = &self.topology else { return Some(Source::Topic(topic.topic_id)) };
        let mut subtopologies = topology.subtopologies.iter();
        let reader = subtopologies.find(|it| it.inputs().any(|input| *input == topic.name))?;
        Some(Source::Tasks(TaskRole::Active, reader.id.clone()))
    }
}
