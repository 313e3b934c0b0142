//! Lists, describes and deletes groups of every type, and resets and deletes their offsets.
//!
//! A share group has start offsets with their own APIs (KIP-932); the other types commit offsets.

use crate::client::{Client, name, retry};
use crate::error::ClientError;
use crate::groups::{CommittedOffset, Group, GroupDescription, Typed};
use crate::partitions::TopicOffsets;
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest, GroupId,
    ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest,
};
use protocol::{ErrorCode, StrBytes};
use std::collections::BTreeMap;

/// From version 10, OffsetCommit names topics by id only.
pub(crate) const OFFSET_COMMIT_BY_NAME_MAX: i16 = 9;
/// The generation of a commit that does not come from a member.
const NO_GENERATION: i32 = -1;
const CLASSIC: &str = "classic";
const SHARE: &str = "share";

/// The requests of a client about groups.
pub struct GroupAdmin<'a> {
    client: &'a mut Client,
}

impl<'a> GroupAdmin<'a> {
    pub fn of(client: &'a mut Client) -> Self {
        Self { client }
    }

    /// [`Client::groups`] with their types.
    pub fn list(&mut self) -> Result<Vec<Typed<Group>>, ClientError> {
        let mut groups = retry(|| {
            let mut groups = Vec::new();
            for node in self.client.metadata()?.brokers {
                let response =
                    self.client.node(node.node_id.0)?.call(&ListGroupsRequest::default())?;
                ClientError::check(|| "list groups".to_owned(), response.error_code, None)?;
                groups.extend(response.groups.into_iter().map(|listed| Typed {
                    group_type: match &*listed.group_type {
                        "" => CLASSIC.to_owned(),
                        name => name.to_lowercase(),
                    },
                    group: Group {
                        id: listed.group_id.to_string(),
                        protocol_type: listed.protocol_type.to_string(),
                        state: listed.group_state.to_string(),
                    },
                }));
            }
            Ok(groups)
        })?;
        groups.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(groups)
    }

    /// [`Client::describe_group`] with the group's type.
    pub fn describe(&mut self, group: &str) -> Result<Typed<GroupDescription>, ClientError> {
        let id = group_id(group);
        let mut described = match self.client.describe_classic_group(&id)? {
            Some(group) => Typed { group_type: CLASSIC.to_owned(), group },
            None => self
                .client
                .describe_modern_group(&id)?
                .ok_or_else(|| ClientError::NoGroup { group: group.to_owned() })?,
        };
        let offsets = match described.group_type == SHARE {
            true => self.client.share_start_offsets(&id)?,
            false => retry(|| self.client.committed(&id))?,
        };
        described.group.offsets = self.client.group_offsets(offsets, &described.members)?;
        Ok(described)
    }

    /// The committed offsets of a listed group, or the start offsets of a share group. Cheaper than
    /// [`Client::describe_group`].
    pub fn offsets(&mut self, group: &Typed<Group>) -> Result<TopicOffsets, ClientError> {
        let id = group_id(&group.id);
        let offsets = match group.group_type == SHARE {
            true => self.client.share_start_offsets(&id)?,
            false => retry(|| self.client.committed(&id))?,
        };
        Ok(offsets.into_iter().filter(|(_, offset)| *offset >= 0).collect())
    }

    /// The lag of each partition, where it is known. A share group's lag comes from its
    /// coordinator, because records after the start offset may be finished.
    /// Deleted records do not count.
    pub fn lags(&mut self, group: &Typed<GroupDescription>) -> Result<TopicOffsets, ClientError> {
        let key = |it: &CommittedOffset| (it.topic.clone(), it.partition);
        let mut lags = TopicOffsets::from_iter(match group.group_type == SHARE {
            true => self.client.share_offsets(&group_id(&group.id), |partition| partition.lag)?,
            false => group
                .offsets
                .iter()
                .filter_map(|it| Some((key(it), it.offsets_to_end()?)))
                .collect(),
        });
        let topics = group.offsets.chunk_by(|a, b| a.topic == b.topic);
        for offsets in topics.filter(|all| all.iter().any(|it| it.offsets_to_end() > Some(0))) {
            let starts = match self.client.bounds(&offsets[0].topic) {
                Err(ClientError::NoTopic { .. }) => continue,
                bounds => bounds?.1,
            };
            for offset in offsets {
                if let Some((end, start)) = offset.end_offset.zip(starts.get(&offset.partition)) {
                    let retained = (end - start).max(0);
                    lags.entry(key(offset)).and_modify(|lag| *lag = retained.min(*lag));
                }
            }
        }
        Ok(lags)
    }

    /// Sets the offsets of a group without members. A missing group is created as a classic group.
    pub fn reset_offsets(
        &mut self,
        group: &str,
        offsets: &TopicOffsets,
    ) -> Result<(), ClientError> {
        let id = group_id(group);
        if self.is_share_group(&id)? {
            return self.reset_share_offsets(&id, offsets);
        }
        let (member, metadata) = (StrBytes::default(), BTreeMap::new());
        let reset = retry(|| commit(self.client, &id, &member, NO_GENERATION, offsets, &metadata));
        match reset {
            // The coordinator takes this request for a commit by a member that it does not know.
            Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => {
                let what = || format!("reset the offsets of group {group}");
                ClientError::check(what, ErrorCode::NonEmptyGroup.code(), None)
            }
            reset => reset,
        }
    }

    /// Sets the start offsets of a share group without members, which is created if it is missing.
    pub fn reset_start_offsets(
        &mut self,
        group: &str,
        offsets: &TopicOffsets,
    ) -> Result<(), ClientError> {
        self.reset_share_offsets(&group_id(group), offsets)
    }

    /// Deletes a group's offsets of one topic, which its members must not be subscribed to.
    pub fn delete_offsets(&mut self, group: &str, topic: &str) -> Result<(), ClientError> {
        let id = group_id(group);
        let what = || format!("delete the offsets of group {group} in topic {topic}");
        if self.is_share_group(&id)? {
            let deleted =
                DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(name(topic));
            let request = DeleteShareGroupOffsetsRequest::default()
                .with_group_id(id)
                .with_topics(vec![deleted]);
            let response = retry(|| {
                let response = self.client.coordinator(group)?.call(&request)?;
                ClientError::check(what, response.error_code, response.error_message.as_deref())?;
                Ok(response)
            })?;
            return response.responses.iter().try_for_each(|result| {
                ClientError::check(what, result.error_code, result.error_message.as_deref())
            });
        }
        let found = self.client.topic(topic, false)?;
        let partitions = found.partitions.iter().map(|it| {
            OffsetDeleteRequestPartition::default().with_partition_index(it.partition_index)
        });
        let deleted = OffsetDeleteRequestTopic::default()
            .with_name(name(topic))
            .with_partitions(partitions.collect());
        let request = OffsetDeleteRequest::default().with_group_id(id).with_topics(vec![deleted]);
        retry(|| {
            let response = self.client.coordinator(group)?.call(&request)?;
            check_group(group, what, response.error_code)?;
            let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
            results.try_for_each(|result| ClientError::check(what, result.error_code, None))
        })
    }

    /// Deletes a group without members, and its offsets.
    pub fn delete(&mut self, group: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
        retry(|| {
            let response = self.client.coordinator(group)?.call(&request)?;
            response.results.iter().try_for_each(|result| {
                check_group(group, || format!("delete group {group}"), result.error_code)
            })
        })
    }

    fn is_share_group(&mut self, id: &GroupId) -> Result<bool, ClientError> {
        Ok(self.client.describe_modern_group(id)?.is_some_and(|it| it.group_type == SHARE))
    }

    fn reset_share_offsets(
        &mut self,
        id: &GroupId,
        offsets: &TopicOffsets,
    ) -> Result<(), ClientError> {
        let topics = by_topic(offsets, |index, offset| {
            AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(index)
                .with_start_offset(offset)
        });
        let topics = topics.into_iter().map(|(topic, partitions)| {
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(name(topic))
                .with_partitions(partitions)
        });
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(id.clone())
            .with_topics(topics.collect());
        let what = || format!("reset the offsets of group {}", id.0);
        retry(|| {
            let response = self.client.coordinator(&id.0)?.call(&request)?;
            ClientError::check(what, response.error_code, response.error_message.as_deref())?;
            let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
            results.try_for_each(|result| {
                ClientError::check(what, result.error_code, result.error_message.as_deref())
            })
        })
    }
}

/// Commits offsets as a member of a generation, without retries.
pub(crate) fn commit(
    client: &mut Client,
    group: &GroupId,
    member: &StrBytes,
    generation: i32,
    offsets: &TopicOffsets,
    metadata: &BTreeMap<(String, i32), String>,
) -> Result<(), ClientError> {
    let topics = by_topic(offsets, |index, offset| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
    });
    let topics = topics.into_iter().map(|(topic, mut partitions)| {
        for partition in &mut partitions {
            if let Some(text) = metadata.get(&(topic.to_owned(), partition.partition_index)) {
                partition.committed_metadata = Some(StrBytes::from_string(text.clone()));
            }
        }
        OffsetCommitRequestTopic::default().with_name(name(topic)).with_partitions(partitions)
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(group.clone())
        .with_member_id(member.clone())
        .with_generation_id_or_member_epoch(generation)
        .with_topics(topics.collect());
    let response = client.coordinator(&group.0)?.call_up_to(&request, OFFSET_COMMIT_BY_NAME_MAX)?;
    for topic in &response.topics {
        for result in &topic.partitions {
            let (topic, index) = (&topic.name.0, result.partition_index);
            let what = || format!("commit the offset of group {} in {topic}-{index}", group.0);
            ClientError::check(what, result.error_code, None)?;
        }
    }
    Ok(())
}

pub(crate) fn group_id(group: &str) -> GroupId {
    GroupId(StrBytes::from_string(group.to_owned()))
}

fn by_topic<T>(offsets: &TopicOffsets, item: impl Fn(i32, i64) -> T) -> BTreeMap<&str, Vec<T>> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for ((topic, index), offset) in offsets {
        topics.entry(topic).or_default().push(item(*index, *offset));
    }
    topics
}

fn check_group(group: &str, what: impl FnOnce() -> String, code: i16) -> Result<(), ClientError> {
    if code == ErrorCode::GroupIdNotFound.code() {
        return Err(ClientError::NoGroup { group: group.to_owned() });
    }
    ClientError::check(what, code, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mock_cluster;

    #[test]
    fn the_lag_of_a_share_group_excludes_finished_records() {
        let (address, _cluster) = mock_cluster::start(1, &[1]);
        let mut client = Client::connect(&address).unwrap();
        let (topic, committed, end_offset) = ("t".to_owned(), Some(0), Some(100));
        let offset = CommittedOffset { topic, partition: 0, committed, end_offset, member: None };
        for (group_type, lag) in [(SHARE, 1), ("consumer", 100)] {
            let group = GroupDescription {
                id: "g".to_owned(),
                state: "Empty".to_owned(),
                protocol_type: group_type.to_owned(),
                protocol: String::new(),
                members: Vec::new(),
                offsets: vec![offset.clone()],
            };
            let group = Typed { group_type: group_type.to_owned(), group };
            let lags = GroupAdmin::of(&mut client).lags(&group).unwrap();
            assert_eq!(lags, TopicOffsets::from([(("t".to_owned(), 0), lag)]));
        }
    }
}
