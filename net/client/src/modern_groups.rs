//! Describes consumer, share and streams groups, each of which has its own describe API.

use crate::client::{Client, retry};
use crate::error::ClientError;
use crate::groups::{Committed, GroupDescription, GroupMember, Typed};
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition;
use protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeShareGroupOffsetsRequest, GroupId,
    ShareGroupDescribeRequest, StreamsGroupDescribeRequest,
};
use protocol::{ApiRequest, ErrorCode, StrBytes};
use std::collections::BTreeSet;

type Found = Result<Option<Typed<GroupDescription>>, ClientError>;

impl Client {
    /// A group of any of the three types, without its offsets.
    pub(crate) fn describe_modern_group(&mut self, id: &GroupId) -> Found {
        for describe in [consumer_group, share_group, streams_group] {
            if let Some(group) = describe(self, id)? {
                return Ok(Some(group));
            }
        }
        Ok(None)
    }

    /// The start offset of each share-partition: all records before it are finished.
    pub(crate) fn share_start_offsets(
        &mut self,
        id: &GroupId,
    ) -> Result<Vec<Committed>, ClientError> {
        self.share_offsets(id, |partition| partition.start_offset)
    }

    /// One field of each share-partition, where the coordinator knows its value.
    pub(crate) fn share_offsets(
        &mut self,
        id: &GroupId,
        field: fn(&DescribeShareGroupOffsetsResponsePartition) -> i64,
    ) -> Result<Vec<Committed>, ClientError> {
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: id.0.clone(), topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        let response = call(self, id, &request, |it| it.groups.first().map(|it| it.error_code))?;
        let groups = response.into_iter().flat_map(|response| response.groups);
        let mut offsets = Vec::new();
        for topic in groups.flat_map(|group| group.topics) {
            for partition in topic.partitions.iter().filter(|it| field(it) >= 0) {
                let at = (topic.topic_name.to_string(), partition.partition_index);
                offsets.push((at, field(partition)));
            }
        }
        Ok(offsets)
    }
}

/// Sends a request to the group's coordinator. `None` if the group is not of the request's type, or
/// if the cluster lacks that type.
fn call<T: ApiRequest>(
    client: &mut Client,
    id: &GroupId,
    request: &T,
    error_code: impl Fn(&T::Response) -> Option<i16>,
) -> Result<Option<T::Response>, ClientError> {
    let absent = [ErrorCode::GroupIdNotFound, ErrorCode::UnsupportedVersion].map(ErrorCode::code);
    retry(|| {
        let response = match client.coordinator(&id.0)?.call(request) {
            Err(ClientError::NotServed { .. }) => return Ok(None),
            response => response?,
        };
        let Some(code) = error_code(&response).filter(|code| !absent.contains(code)) else {
            return Ok(None);
        };
        ClientError::check(|| format!("describe group {}", id.0), code, None)?;
        Ok(Some(response))
    })
}

fn consumer_group(client: &mut Client, id: &GroupId) -> Found {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![id.clone()]);
    let response = call(client, id, &request, |it| it.groups.first().map(|it| it.error_code))?;
    Ok(response.and_then(|mut response| response.groups.pop()).map(|group| {
        let members = group.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            let assigned = partitions(topics.map(|it| (&it.topic_name.0, &it.partitions)));
            GroupMember {
                instance_id: member.instance_id.as_ref().map(ToString::to_string),
                ..describe_member(
                    [&member.member_id, &member.client_id, &member.client_host],
                    assigned,
                )
            }
        });
        describe(id, "consumer", &group.group_state, &group.assignor_name, members.collect())
    }))
}

fn share_group(client: &mut Client, id: &GroupId) -> Found {
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![id.clone()]);
    let response = call(client, id, &request, |it| it.groups.first().map(|it| it.error_code))?;
    Ok(response.and_then(|mut response| response.groups.pop()).map(|group| {
        let members = group.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter();
            let assigned = partitions(topics.map(|it| (&it.topic_name.0, &it.partitions)));
            describe_member([&member.member_id, &member.client_id, &member.client_host], assigned)
        });
        describe(id, "share", &group.group_state, &group.assignor_name, members.collect())
    }))
}

/// A member is shown with the input partitions of its active tasks.
fn streams_group(client: &mut Client, id: &GroupId) -> Found {
    let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![id.0.clone()]);
    let response = call(client, id, &request, |it| it.groups.first().map(|it| it.error_code))?;
    Ok(response.and_then(|mut response| response.groups.pop()).map(|group| {
        let subtopologies = group.topology.and_then(|it| it.subtopologies).unwrap_or_default();
        let members = group.members.iter().map(|member| {
            let inputs = member.assignment.active_tasks.iter().flat_map(|tasks| {
                let of_tasks =
                    subtopologies.iter().filter(|it| it.subtopology_id == tasks.subtopology_id);
                let names = of_tasks.flat_map(|it| {
                    it.source_topics
                        .iter()
                        .chain(it.repartition_source_topics.iter().map(|it| &it.name))
                });
                names.map(|name| (name, &tasks.partitions))
            });
            describe_member(
                [&member.member_id, &member.client_id, &member.client_host],
                partitions(inputs),
            )
        });
        // The response does not name the assignor.
        describe(id, "streams", &group.group_state, "", members.collect())
    }))
}

fn partitions<'a>(
    topics: impl Iterator<Item = (&'a StrBytes, &'a Vec<i32>)>,
) -> BTreeSet<(String, i32)> {
    topics.flat_map(|(name, all)| all.iter().map(|index| (name.to_string(), *index))).collect()
}

fn describe_member(ids: [&StrBytes; 3], assigned: BTreeSet<(String, i32)>) -> GroupMember {
    let [id, client_id, host] = ids.map(ToString::to_string);
    GroupMember { id, instance_id: None, client_id, host, assigned }
}

fn describe(
    id: &GroupId,
    group_type: &str,
    state: &str,
    assignor: &str,
    members: Vec<GroupMember>,
) -> Typed<GroupDescription> {
    let group = GroupDescription {
        id: id.0.to_string(),
        state: state.to_owned(),
        protocol_type: group_type.to_owned(),
        protocol: assignor.to_owned(),
        members,
        offsets: Vec::new(),
    };
    Typed { group_type: group_type.to_owned(), group }
}
