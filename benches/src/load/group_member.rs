//! A member of a group, with either protocol, timed as the Java consumer is.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Result, bail};
use bytes::Bytes;
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest,
    TopicName,
};
use protocol::{ErrorCode, StrBytes};

use super::{Agent, Recorder};
use crate::wire::{Connection, parse_response, send_request, text};

const CONSUMER_HEARTBEAT: i16 = 1;
const JOIN: i16 = 9;
const SYNC: i16 = 5;
const HEARTBEAT: i16 = 4;
const PROTOCOL_TYPE: &str = "bench";
const PROTOCOL_NAME: &str = "even";
/// The Java consumer's defaults.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const CLASSIC_HEARTBEAT_NS: u64 = 3_000_000_000;
const RETRY_NS: u64 = 100_000_000;

/// The progress of a whole group.
pub struct GroupProgress {
    pub group: String,
    pub topics: Vec<String>,
    /// The number of partitions of all topics.
    pub partitions: usize,
    /// The epoch or generation of each member, and the number of its partitions.
    pub members: Vec<(i32, usize)>,
    /// When all members first were in one epoch and had all partitions.
    pub stable_ns: Option<u64>,
}

impl GroupProgress {
    fn update(&mut self, now: u64, index: usize, state: (i32, usize)) {
        if std::mem::replace(&mut self.members[index], state) != state
            && self.members.iter().all(|(epoch, _)| *epoch == state.0)
            && self.members.iter().map(|(_, owned)| owned).sum::<usize>() == self.partitions
        {
            self.stable_ns.get_or_insert(now);
        }
    }
}

/// The next request of a member.
enum Step {
    ConsumerHeartbeat(Vec<TopicPartitions>),
    Join,
    Sync(Vec<SyncGroupRequestAssignment>),
    Heartbeat,
}

pub struct GroupMember {
    connection: Connection,
    progress: Rc<RefCell<GroupProgress>>,
    index: usize,
    id: StrBytes,
    epoch: i32,
    step: Step,
    /// `None` while a request is in flight.
    due_ns: Option<u64>,
}

impl GroupMember {
    pub fn new(
        connection: Connection,
        progress: Rc<RefCell<GroupProgress>>,
        index: usize,
        is_classic: bool,
        begin_ns: u64,
    ) -> GroupMember {
        let (id, step) = match is_classic {
            true => (StrBytes::default(), Step::Join),
            false => (text(&format!("member-{index:015}")), Step::ConsumerHeartbeat(Vec::new())),
        };
        GroupMember { connection, progress, index, id, epoch: 0, step, due_ns: Some(begin_ns) }
    }

    fn send(&mut self) -> Result<()> {
        let (progress, connection) = (self.progress.borrow(), &mut self.connection);
        let (group, id) = (GroupId(text(&progress.group)), self.id.clone());
        match &self.step {
            Step::ConsumerHeartbeat(owned) => {
                let mut request = ConsumerGroupHeartbeatRequest::default()
                    .with_group_id(group)
                    .with_member_id(id)
                    .with_member_epoch(self.epoch)
                    .with_topic_partitions(Some(owned.clone()));
                if self.epoch == 0 {
                    request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS;
                    let topics = progress.topics.iter().map(|topic| TopicName(text(topic)));
                    request.subscribed_topic_names = Some(topics.collect());
                }
                send_request(connection, CONSUMER_HEARTBEAT, &request)
            }
            Step::Join => {
                let request = JoinGroupRequest::default()
                    .with_group_id(group)
                    .with_member_id(id)
                    .with_session_timeout_ms(SESSION_TIMEOUT_MS)
                    .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
                    .with_protocol_type(text(PROTOCOL_TYPE))
                    .with_protocols(vec![
                        JoinGroupRequestProtocol::default().with_name(text(PROTOCOL_NAME)),
                    ]);
                send_request(connection, JOIN, &request)
            }
            Step::Sync(assignments) => {
                let request = SyncGroupRequest::default()
                    .with_group_id(group)
                    .with_member_id(id)
                    .with_generation_id(self.epoch)
                    .with_protocol_type(Some(text(PROTOCOL_TYPE)))
                    .with_protocol_name(Some(text(PROTOCOL_NAME)))
                    .with_assignments(assignments.clone());
                send_request(connection, SYNC, &request)
            }
            Step::Heartbeat => {
                let request = HeartbeatRequest::default().with_group_id(group).with_member_id(id);
                send_request(connection, HEARTBEAT, &request.with_generation_id(self.epoch))
            }
        }
    }

    /// Handles a response. Returns its error code and, on success, the pause before the next
    /// request.
    fn receive(&mut self, now: u64, frame: &[u8]) -> Result<(i16, u64)> {
        let mut progress = self.progress.borrow_mut();
        match &mut self.step {
            Step::ConsumerHeartbeat(owned) => {
                let response =
                    parse_response::<ConsumerGroupHeartbeatRequest>(frame, CONSUMER_HEARTBEAT)?;
                if response.error_code != 0 {
                    return Ok((response.error_code, 0));
                }
                let mut pause_ns = response.heartbeat_interval_ms as u64 * 1_000_000;
                if let Some(assignment) = response.assignment {
                    let topics = assignment.topic_partitions.into_iter().map(|it| {
                        TopicPartitions::default()
                            .with_topic_id(it.topic_id)
                            .with_partitions(it.partitions)
                    });
                    // A new assignment is acknowledged at once.
                    (*owned, pause_ns) = (topics.collect(), 0);
                }
                self.epoch = response.member_epoch;
                let count = owned.iter().map(|topic| topic.partitions.len()).sum();
                progress.update(now, self.index, (self.epoch, count));
                Ok((0, pause_ns))
            }
            Step::Join => {
                let response = parse_response::<JoinGroupRequest>(frame, JOIN)?;
                (self.id, self.epoch) = (response.member_id, response.generation_id);
                let count = response.members.len();
                // Four bytes stand for each partition.
                let assignments =
                    response.members.into_iter().enumerate().map(|(index, member)| {
                        let partitions = (index..progress.partitions).step_by(count).count();
                        let assignment =
                            SyncGroupRequestAssignment::default().with_member_id(member.member_id);
                        assignment.with_assignment(Bytes::from(vec![0; 4 * partitions]))
                    });
                if response.error_code == 0 {
                    self.step = Step::Sync(assignments.collect());
                }
                Ok((response.error_code, 0))
            }
            Step::Sync(_) => {
                let response = parse_response::<SyncGroupRequest>(frame, SYNC)?;
                progress.update(now, self.index, (self.epoch, response.assignment.len() / 4));
                self.step = Step::Heartbeat;
                Ok((response.error_code, CLASSIC_HEARTBEAT_NS))
            }
            Step::Heartbeat => {
                let response = parse_response::<HeartbeatRequest>(frame, HEARTBEAT)?;
                Ok((response.error_code, CLASSIC_HEARTBEAT_NS))
            }
        }
    }
}

impl Agent for GroupMember {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn tick(&mut self, now: u64, _: &mut Recorder) -> Result<()> {
        if self.due_ns.is_some_and(|due| due <= now) && !self.is_done() {
            self.due_ns = None;
            self.send()?;
        }
        Ok(())
    }

    fn on_response(&mut self, now: u64, frame: &Bytes, recorder: &mut Recorder) -> Result<()> {
        let (code, pause_ns) = self.receive(now, frame)?;
        let pause_ns = match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => pause_ns,
            Some(ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress) => {
                self.step = Step::Join;
                0
            }
            Some(error) if error.is_retriable() => {
                recorder.error(code);
                RETRY_NS
            }
            error => bail!("a member got {error:?}"),
        };
        self.due_ns = Some(now + pause_ns);
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.progress.borrow().stable_ns.is_some()
    }
}
