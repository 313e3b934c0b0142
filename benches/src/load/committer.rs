//! A consumer that commits one offset after another, to find a broker's maximum commit rate.

use anyhow::{Context, Result};
use bytes::Bytes;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::{GroupId, OffsetCommitRequest, TopicName};

use super::{Agent, Recorder};
use crate::wire::{Connection, parse_response, send_request, text};

/// The last version that names topics.
const VERSION: i16 = 9;

pub struct Committer {
    connection: Connection,
    request: OffsetCommitRequest,
    sent_ns: Option<u64>,
    end_ns: u64,
}

impl Committer {
    /// Commits for partition 0 of `topic`, without being a member of `group`.
    pub fn new(connection: Connection, group: &str, topic: &str, end_ns: u64) -> Committer {
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(topic)))
            .with_partitions(vec![OffsetCommitRequestPartition::default()]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_topics(vec![topic]);
        Committer { connection, request, sent_ns: None, end_ns }
    }
}

impl Agent for Committer {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn tick(&mut self, now: u64, _: &mut Recorder) -> Result<()> {
        if now < self.end_ns && self.sent_ns.is_none() {
            self.request.topics[0].partitions[0].committed_offset += 1;
            self.sent_ns = Some(now);
            send_request(&mut self.connection, VERSION, &self.request)?;
        }
        Ok(())
    }

    fn on_response(&mut self, now: u64, frame: &Bytes, recorder: &mut Recorder) -> Result<()> {
        let sent_ns = self.sent_ns.take().context("a response without a request")?;
        let response = parse_response::<OffsetCommitRequest>(frame, VERSION)?;
        match response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|it| it.error_code)
            .next()
        {
            Some(0) => recorder.acked(now, sent_ns, 1, 0),
            code => recorder.error(code.context("a response without a partition")?),
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.sent_ns.is_none()
    }
}
