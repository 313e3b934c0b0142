//! The heartbeats of the three protocols, reduced to what they have in common.

use super::group::Group;
use super::ownership::{Unit, Units};
use crate::cluster::coordinated::{Coordinated, FatalError, REQUEST_TIMEOUT};
use crate::shared::{text, topic_name};
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::streams_group_heartbeat_request::{
    Subtopology, TaskIds, TopicInfo, Topology,
};
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, ShareGroupHeartbeatRequest,
    StreamsGroupHeartbeatRequest,
};
use protocol::{ApiRequest, Uuid};
use std::cell::Cell;

const REBALANCE_TIMEOUT_MS: i32 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Consumer,
    Share,
    Streams,
}

/// A heartbeat. Every one is a full request, so a lost response is always repeated.
pub struct Heartbeat<'a> {
    pub group: &'a Group,
    pub member_id: &'a str,
    pub epoch: i32,
    pub is_static: bool,
    pub process: usize,
    pub owned: &'a Units,
    /// Set once a response of any kind has arrived.
    pub is_answered: Cell<bool>,
}

/// The member's epoch, and its assignment if the response has one. `None` means retry.
type Outcome = Result<Option<(i32, Option<Units>)>, FatalError>;

impl Heartbeat<'_> {
    pub async fn send(&self, coordinated: &mut Coordinated) -> Outcome {
        match self.group.protocol {
            Protocol::Consumer => self.consumer(coordinated).await,
            Protocol::Share => self.share(coordinated).await,
            Protocol::Streams => self.streams(coordinated).await,
        }
    }

    async fn call<R: ApiRequest>(
        &self,
        coordinated: &mut Coordinated,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<Option<R::Response>, FatalError> {
        let code = |response: &R::Response| {
            self.is_answered.set(true);
            code(response)
        };
        coordinated.send_request(request, REQUEST_TIMEOUT, code).await
    }

    async fn consumer(&self, coordinated: &mut Coordinated) -> Outcome {
        let owned = self.owned.iter().map(|unit| {
            let topic = TopicPartitions::default().with_topic_id(unit.topic);
            topic.with_partitions(vec![unit.partition])
        });
        let [base, added] = self.group.topics();
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&self.group.name)))
            .with_member_id(text(self.member_id))
            .with_member_epoch(self.epoch)
            .with_instance_id(self.is_static.then(|| text("static")))
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_server_assignor(Some(text(self.group.assignor)))
            .with_topic_partitions(Some(owned.collect()));
        match self.group.uses_regex {
            true => request.subscribed_topic_regex = Some(text(&format!("{base}|{added}"))),
            false => {
                request.subscribed_topic_names = Some(vec![topic_name(&base), topic_name(&added)])
            }
        }
        let response = self.call(coordinated, &request, |it| it.error_code).await?;
        Ok(response.map(|response| {
            let topics = response.assignment.map(|it| it.topic_partitions.into_iter());
            let units =
                topics.map(|all| all.flat_map(|it| units(it.topic_id, it.partitions, false)));
            (response.member_epoch, units.map(Iterator::collect))
        }))
    }

    async fn share(&self, coordinated: &mut Coordinated) -> Outcome {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&self.group.name)))
            .with_member_id(text(self.member_id))
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(Some(
                self.group.topics().map(|it| topic_name(&it)).to_vec(),
            ));
        let Some(response) = self.call(coordinated, &request, |it| it.error_code).await? else {
            return Ok(None);
        };
        let assignment = response.assignment.map(|assignment| {
            let topics = assignment.topic_partitions.into_iter();
            topics.flat_map(|topic| units(topic.topic_id, topic.partitions, false)).collect()
        });
        Ok(Some((response.member_epoch, assignment)))
    }

    async fn streams(&self, coordinated: &mut Coordinated) -> Outcome {
        let [source, changelog] = self.group.topics();
        let changelog = TopicInfo::default()
            .with_name(text(&changelog))
            .with_replication_factor(self.group.base.replication);
        let subtopology = Subtopology::default()
            .with_subtopology_id(text("0"))
            .with_source_topics(vec![text(&source)])
            .with_state_changelog_topics(vec![changelog]);
        let owned = |is_standby: bool| {
            let tasks = self.owned.iter().filter(|unit| unit.is_standby == is_standby);
            let partitions = tasks.map(|unit| unit.partition).collect();
            Some(vec![TaskIds { subtopology_id: text("0"), partitions }])
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: text(&self.group.name),
            member_id: text(self.member_id),
            member_epoch: self.epoch,
            instance_id: self.is_static.then(|| text("static")),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            topology: (self.epoch == 0)
                .then(|| Topology { epoch: 0, subtopologies: vec![subtopology] }),
            active_tasks: owned(false),
            standby_tasks: owned(true),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(text(&self.process.to_string())),
            ..StreamsGroupHeartbeatRequest::default()
        };
        let response = self.call(coordinated, &request, |it| it.error_code).await?;
        Ok(response.map(|response| {
            let assignment =
                response.active_tasks.zip(response.standby_tasks).map(|(active, standby)| {
                    let lists = active
                        .into_iter()
                        .map(|it| (it, false))
                        .chain(standby.into_iter().map(|it| (it, true)));
                    lists
                        .flat_map(|(tasks, is_standby)| {
                            units(Uuid::nil(), tasks.partitions, is_standby)
                        })
                        .collect()
                });
            (response.member_epoch, assignment)
        }))
    }
}

fn units(topic: Uuid, partitions: Vec<i32>, is_standby: bool) -> impl Iterator<Item = Unit> {
    partitions.into_iter().map(move |partition| Unit { topic, partition, is_standby })
}
