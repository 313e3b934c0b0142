//! A member of group `g` that behaves as the real clients do, with either protocol.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use group_coordinator::*;

use crate::world::{self, World};

pub const GROUP: &str = "g";

#[derive(Clone, Debug, Default)]
pub struct Client {
    /// The fields of the next heartbeat, apart from the owned units.
    pub request: GroupHeartbeatRequest,
    /// The units in use.
    pub owned: Units,
    /// The last assignment received. [`Client::apply`] puts it into use.
    pub assigned: Units,
}

impl Client {
    /// A client that subscribes to topic `t`.
    pub fn new(group_type: GroupType, id: &str) -> Self {
        let mut request = GroupHeartbeatRequest {
            group_type,
            group_id: GROUP.into(),
            member_id: id.into(),
            client_id: id.into(),
            rebalance_timeout_ms: (group_type != GroupType::Share).then_some(20_000),
            ..GroupHeartbeatRequest::default()
        };
        if group_type == GroupType::Streams {
            request.streams.topology = Some(Arc::new(topology("t+log")));
            request.streams.process_id = Some(id.into());
        } else {
            request.topics = Some(["t".into()].into());
        }
        Client { request, ..Client::default() }
    }

    /// The next heartbeat. Only a join or an `is_full` heartbeat has the subscription.
    pub fn heartbeat(&self, is_full: bool) -> GroupHeartbeatRequest {
        let mut request = self.request.clone();
        request.owned = (request.group_type != GroupType::Share).then(|| self.owned.clone());
        if request.member_epoch != JOIN_EPOCH {
            request.streams.topology = None;
            if !is_full {
                (request.topics, request.regex) = (None, None);
            }
        }
        request
    }

    pub fn receive(&mut self, response: &Result<Box<GroupHeartbeatResponse>, Rejection>) {
        match response.as_ref().map_err(|rejection| rejection.error) {
            Ok(response) if response.member_epoch < 0 => self.reset(),
            Ok(response) => {
                self.request.member_epoch = response.member_epoch;
                self.request.streams.endpoints_epoch = response.streams.endpoints_epoch;
                if let Some(assignment) = &response.assignment {
                    self.assigned = assignment.clone();
                }
            }
            Err(GroupError::CoordinatorNotAvailable | GroupError::InvalidRequest) => {}
            Err(_) => self.reset(),
        }
    }

    pub fn apply(&mut self) {
        self.owned = self.assigned.clone();
    }

    /// Abandons the assignment, so that the next heartbeat joins.
    pub fn reset(&mut self) {
        self.request.member_epoch = JOIN_EPOCH;
        self.assigned.clear();
        self.owned.clear();
    }

    /// The JoinGroup of a cooperative classic consumer.
    pub fn classic_join(&self, uuid: Arc<str>) -> JoinGroupRequest {
        let request = &self.request;
        let mut join = world::join(GROUP, &request.client_id, &request.member_id, uuid);
        let topics: Vec<&str> = request.topics.iter().flatten().map(|name| &**name).collect();
        let mut metadata = world::subscription(&topics).to_vec();
        metadata[1] = 1;
        put_partitions(&mut metadata, &self.owned);
        join.protocols = vec![Protocol { name: "range".into(), metadata: metadata.into() }];
        join.instance_id = request.instance_id.clone();
        join.session_timeout_ms = 45_000;
        join.rebalance_timeout_ms = 20_000;
        join
    }

    pub fn classic_sync(&self, assignments: Vec<(Arc<str>, Bytes)>) -> Request {
        Request::SyncGroup(SyncGroupRequest {
            group_id: GROUP.into(),
            generation: self.request.member_epoch,
            member_id: self.request.member_id.clone(),
            instance_id: self.request.instance_id.clone(),
            protocol_type: None,
            protocol_name: None,
            assignments,
        })
    }

    pub fn classic_heartbeat(&self) -> Request {
        Request::Heartbeat(HeartbeatRequest {
            group_id: GROUP.into(),
            generation: self.request.member_epoch,
            member_id: self.request.member_id.clone(),
            instance_id: self.request.instance_id.clone(),
        })
    }
}

/// Submits a heartbeat and responds to a regex query as the handler does. A "regular expression"
/// is a prefix here.
pub fn send(world: &mut World, mut request: GroupHeartbeatRequest) -> RequestToken {
    let token = world.request(Request::GroupHeartbeat(Box::new(request.clone())));
    let is_query =
        |(_, response): &mut (_, Response)| matches!(response, Response::ResolveRegex(_));
    let Some((_, Response::ResolveRegex(mut query))) = world.responses.pop_if(is_query) else {
        return token;
    };
    query.topics.retain(|name| name.starts_with(&*query.regex));
    request.matches = Some(query);
    world.request(Request::GroupHeartbeat(Box::new(request)))
}

/// Parses subtopologies separated by `/`. Each is `INPUT,INPUT` and then any `>SINK` and
/// `+CHANGELOG`. An input that starts with `re` is a repartition topic, with an optional `:COUNT`.
/// A leading `=` makes the inputs co-partitioned.
pub fn topology(text: &str) -> Topology {
    let internal = |text: &str| {
        let (name, count) = text.split_once(':').unwrap_or((text, "0"));
        InternalTopic {
            name: name.into(),
            partitions: count.parse().unwrap(),
            ..Default::default()
        }
    };
    let subtopology = |(index, text): (usize, &str)| {
        let mut stores = text.trim_start_matches('=').split('+');
        let mut flow = stores.next().unwrap().split('>');
        let inputs = flow.next().unwrap().split(',').filter(|name| !name.is_empty());
        let (repartitioned, sources): (Vec<_>, Vec<_>) =
            inputs.partition(|it| it.starts_with("re"));
        let group = CopartitionGroup {
            source_topics: (0..sources.len() as i16).collect(),
            repartition_sources: (0..repartitioned.len() as i16).collect(),
        };
        Subtopology {
            id: index.to_string().into(),
            source_topics: sources.into_iter().map(Arc::from).collect(),
            changelog_topics: stores.map(internal).collect(),
            repartition_sinks: flow.map(Arc::from).collect(),
            repartition_sources: repartitioned.into_iter().map(internal).collect(),
            copartition_groups: Vec::from_iter(text.starts_with('=').then_some(group)),
        }
    };
    Topology::new(0, text.split('/').enumerate().map(subtopology).collect())
}

/// The name of a topic, which its id spells, or of a subtopology.
pub fn name_of(source: &Source) -> &str {
    match source {
        Source::Topic(id) => std::str::from_utf8(id).unwrap().trim_end_matches('\0'),
        Source::Tasks(_, id) => id,
    }
}

fn put_partitions(bytes: &mut Vec<u8>, units: &Units) {
    let topics = by_source(units);
    bytes.put_i32(topics.len() as i32);
    for (source, partitions) in topics {
        bytes.put_i16(name_of(source).len() as i16);
        bytes.put_slice(name_of(source).as_bytes());
        bytes.put_i32(partitions.len() as i32);
        partitions.into_iter().for_each(|partition| bytes.put_i32(partition));
    }
}

/// `ConsumerProtocolAssignment` version 0.
pub fn encode_assignment(units: &Units, user_data: &[u8]) -> Bytes {
    let mut bytes = vec![0, 0];
    put_partitions(&mut bytes, units);
    bytes.put_i32(user_data.len() as i32);
    bytes.put_slice(user_data);
    bytes.into()
}

pub fn decode_assignment(mut bytes: &[u8]) -> Units {
    let mut units = Units::new();
    for _ in 0..bytes.try_get_i16().map_or(0, |_version| bytes.get_i32()) {
        let length = bytes.get_i16() as usize;
        let name = String::from_utf8(bytes.copy_to_bytes(length).to_vec()).unwrap();
        let source = Source::Topic(world::topic_id(&name));
        units.extend((0..bytes.get_i32()).map(|_| source.unit(bytes.get_i32())));
    }
    units
}
