//! Groups of every type: list, and describe with committed offsets and lag.

use crate::client::{Client, retry};
use crate::consumer_protocol::decode_assignment;
use crate::error::ClientError;
use crate::group_admin::GroupAdmin;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{DescribeGroupsRequest, GroupId, OffsetFetchRequest};
use protocol::{ApiKey, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};

/// From version 8, OffsetFetch takes several groups; from version 10, it names topics by id only.
const OFFSET_FETCH_BATCHED: i16 = 8;
const OFFSET_FETCH_BY_NAME_MAX: i16 = 9;
const DEAD: &str = "Dead";

/// Topic and partition, and the offset committed there.
pub(crate) type Committed = ((String, i32), i64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    pub id: String,
    pub protocol_type: String,
    pub state: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    pub id: String,
    pub state: String,
    pub protocol_type: String,
    /// The assignor.
    pub protocol: String,
    pub members: Vec<GroupMember>,
    pub offsets: Vec<CommittedOffset>,
}

/// A [`Group`] or a [`GroupDescription`] with the group's type. Released programs construct those
/// two, so they gain no fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Typed<T> {
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: String,
    pub group: T,
}

impl<T> std::ops::Deref for Typed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.group
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// Topic and partition.
    pub assigned: BTreeSet<(String, i32)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub topic: String,
    pub partition: i32,
    /// `None` if a member owns the partition but no offset is committed. In a share group this is
    /// the start offset.
    pub committed: Option<i64>,
    /// `None` if the partition has no leader or the topic is deleted.
    pub end_offset: Option<i64>,
    pub member: Option<String>,
}

impl CommittedOffset {
    /// The offsets from the committed one to the end.
    // A field for the log's start would break the callers that construct this type.
    #[deprecated(note = "counts deleted records; use `GroupAdmin::lags`")]
    pub fn lag(&self) -> Option<i64> {
        self.offsets_to_end()
    }

    pub(crate) fn offsets_to_end(&self) -> Option<i64> {
        Some((self.end_offset? - self.committed?).max(0))
    }
}

impl Client {
    /// All groups, sorted by name. Each node lists the groups that it coordinates.
    pub fn groups(&mut self) -> Result<Vec<Group>, ClientError> {
        Ok(GroupAdmin::of(self).list()?.into_iter().map(|typed| typed.group).collect())
    }

    pub fn describe_group(&mut self, group: &str) -> Result<GroupDescription, ClientError> {
        Ok(GroupAdmin::of(self).describe(group)?.group)
    }

    /// A classic group without its offsets, or `None` if the group is missing or of another type.
    pub(crate) fn describe_classic_group(
        &mut self,
        id: &GroupId,
    ) -> Result<Option<GroupDescription>, ClientError> {
        let group = id.0.as_str();
        let request = DescribeGroupsRequest::default().with_groups(vec![id.clone()]);
        let response = retry(|| {
            let response = self.coordinator(group)?.call(&request)?;
            let code = response.groups.first().map_or(0, |described| described.error_code);
            if code != ErrorCode::GroupIdNotFound.code() {
                ClientError::check(|| format!("describe group {group}"), code, None)?;
            }
            Ok(response)
        })?;
        let Some(described) = response.groups.into_iter().next() else { return Ok(None) };
        if described.error_code != ErrorCode::None.code() || described.group_state.as_str() == DEAD
        {
            return Ok(None);
        }
        let members: Vec<GroupMember> = described
            .members
            .into_iter()
            .map(|member| GroupMember {
                id: member.member_id.to_string(),
                instance_id: member.group_instance_id.map(|id| id.to_string()),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                assigned: decode_assignment(&member.member_assignment),
            })
            .collect();
        Ok(Some(GroupDescription {
            id: group.to_owned(),
            state: described.group_state.to_string(),
            protocol_type: described.protocol_type.to_string(),
            protocol: described.protocol_data.to_string(),
            members,
            offsets: Vec::new(),
        }))
    }

    /// One entry for each partition that has a committed offset or an owner.
    pub(crate) fn group_offsets(
        &mut self,
        offsets: Vec<Committed>,
        members: &[GroupMember],
    ) -> Result<Vec<CommittedOffset>, ClientError> {
        let mut committed: BTreeMap<(String, i32), Option<i64>> = BTreeMap::new();
        let owners: BTreeMap<&(String, i32), &str> = members
            .iter()
            .flat_map(|member| member.assigned.iter().map(|owned| (owned, member.id.as_str())))
            .collect();
        committed.extend(owners.keys().map(|owned| ((*owned).clone(), None)));
        committed.extend(offsets.into_iter().map(|(partition, offset)| (partition, Some(offset))));
        let topics: BTreeSet<String> = committed.keys().map(|(topic, _)| topic.clone()).collect();
        let mut ends = BTreeMap::new();
        for topic in topics {
            let ends_of = match self.bounds(&topic) {
                Ok((_, _, ends)) => ends,
                // Committed offsets of a deleted topic are still shown.
                Err(ClientError::NoTopic { .. }) => continue,
                Err(error) => return Err(error),
            };
            ends.extend(ends_of.into_iter().map(|(index, end)| ((topic.clone(), index), end)));
        }
        let rows = committed.into_iter().map(|(at, offset)| CommittedOffset {
            committed: offset,
            end_offset: ends.get(&at).copied(),
            member: owners.get(&at).map(|member| (*member).to_owned()),
            topic: at.0,
            partition: at.1,
        });
        Ok(rows.collect())
    }

    pub(crate) fn committed(&mut self, id: &GroupId) -> Result<Vec<Committed>, ClientError> {
        Ok(self.committed_with_metadata(id)?.into_iter().map(|(offset, _)| offset).collect())
    }

    pub(crate) fn committed_with_metadata(
        &mut self,
        id: &GroupId,
    ) -> Result<Vec<(Committed, String)>, ClientError> {
        let connection = self.coordinator(&id.0)?;
        let what = || format!("read committed offsets of group {}", id.0);
        let version = connection.version_up_to(ApiKey::OffsetFetch, OFFSET_FETCH_BY_NAME_MAX)?;
        let request = match version >= OFFSET_FETCH_BATCHED {
            true => {
                let group =
                    OffsetFetchRequestGroup::default().with_group_id(id.clone()).with_topics(None);
                OffsetFetchRequest::default().with_groups(vec![group])
            }
            false => OffsetFetchRequest::default().with_group_id(id.clone()).with_topics(None),
        };
        let response = connection.call_up_to(&request, version)?;
        let mut offsets = Vec::new();
        ClientError::check(what, response.error_code, None)?;
        for topic in &response.topics {
            for partition in &topic.partitions {
                ClientError::check(what, partition.error_code, None)?;
                let key = (topic.name.to_string(), partition.partition_index);
                let metadata = partition.metadata.as_deref().unwrap_or_default();
                offsets.push(((key, partition.committed_offset), metadata.to_owned()));
            }
        }
        for group in &response.groups {
            ClientError::check(what, group.error_code, None)?;
            for topic in &group.topics {
                for partition in &topic.partitions {
                    ClientError::check(what, partition.error_code, None)?;
                    let key = (topic.name.to_string(), partition.partition_index);
                    let metadata = partition.metadata.as_deref().unwrap_or_default();
                    offsets.push(((key, partition.committed_offset), metadata.to_owned()));
                }
            }
        }
        Ok(offsets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_is_parsed_and_a_truncated_one_is_empty() {
        let bytes = b"\0\x03\0\0\0\x01\0\x02ab\0\0\0\x02\0\0\0\x05\0\0\0\x07\xff\xff\xff\xff";
        let expected = BTreeSet::from([("ab".to_owned(), 5), ("ab".to_owned(), 7)]);
        assert_eq!(decode_assignment(bytes), expected);
        assert!((0..22).all(|length| decode_assignment(&bytes[..length]).is_empty()));
    }

    #[test]
    fn lag_counts_unread_records_and_needs_both_offsets() {
        let lag = |committed, end_offset| {
            let (topic, member) = ("t".to_owned(), None);
            CommittedOffset { topic, partition: 0, committed, end_offset, member }.offsets_to_end()
        };
        assert_eq!(lag(Some(4), Some(10)), Some(6));
        assert_eq!(lag(None, Some(10)), None);
        assert_eq!(lag(Some(4), None), None);
    }
}
