//! One member of the share group. It acquires records of one partition at a time, acknowledges
//! them in all possible ways, and sometimes stalls, abandons them or disconnects.

use super::group::{GROUP, Group, reads_committed};
use crate::cluster::client::Client;
use crate::cluster::coordinated::{Coordinated, REQUEST_TIMEOUT};
use crate::cluster::ledger::RecordId;
use crate::cluster::{Cluster, TopicPartition};
use crate::shared::{RETRY_PAUSE, text, topic_name};
use protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::share_fetch_response::PartitionData;
use protocol::messages::{
    GroupId, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use protocol::{ErrorCode, StrBytes, Uuid};
use record::BatchHeader;
use runtime::time::{Instant, sleep};
use std::rc::Rc;
use std::time::Duration;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

pub struct Consumer {
    cluster: Rc<Cluster>,
    group: Rc<Group>,
    member_id: StrBytes,
    client: Client,
}

/// A share session on one node, for one partition.
struct Session {
    node: usize,
    at: TopicPartition,
    topic_id: Uuid,
    epoch: i32,
}

impl Session {
    fn next_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }
}

impl Consumer {
    pub fn new(cluster: &Rc<Cluster>, group: &Rc<Group>, nth: usize) -> Consumer {
        let (member_id, client) = (text(&format!("member-{nth}")), Client::for_records(cluster));
        Consumer { cluster: cluster.clone(), group: group.clone(), member_id, client }
    }

    pub async fn run(mut self) {
        let mut coordinated = Coordinated::new(&self.cluster, GROUP);
        let mut joined: Option<Instant> = None;
        while !self.group.is_done.get() {
            if joined.is_none_or(|at| at.elapsed() > Duration::from_secs(10)) {
                joined = self.join(&mut coordinated).await.then(Instant::now);
            }
            let Some((at, topic_id)) = self.cluster.pick(&self.group.partitions).cloned() else {
                return;
            };
            let node = self.client.leader(&at).await;
            let mut session = Session { node, at, topic_id, epoch: 0 };
            for _ in 0..1 + self.cluster.below(8) {
                if self.deliver(&mut session).await.is_none() {
                    self.client.forget_leaders();
                    sleep(RETRY_PAUSE).await;
                    break;
                }
            }
            if self.cluster.below(4) == 0 {
                self.client.disconnect(node);
            }
        }
    }

    /// Keeps the group from being empty. The assignment is ignored, as a broker must expect.
    async fn join(&self, coordinated: &mut Coordinated) -> bool {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(self.member_id.clone())
            .with_subscribed_topic_names(Some(vec![topic_name("t0")]));
        match coordinated.send_request(&request, REQUEST_TIMEOUT, |it| it.error_code).await {
            Ok(response) => response.is_some(),
            Err(error) => {
                self.cluster.violation(format!("a share consumer cannot join: {error:?}"));
                true
            }
        }
    }

    /// Fetches and acknowledges once. `None` ends the session.
    async fn deliver(&mut self, session: &mut Session) -> Option<()> {
        let partition = FetchPartition::default().with_partition_index(session.at.1);
        let topic = FetchTopic { topic_id: session.topic_id, partitions: vec![partition] };
        let request = ShareFetchRequest {
            group_id: Some(text(GROUP)),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: session.next_epoch(),
            max_wait_ms: 200,
            max_records: 1 + self.cluster.below(40) as i32,
            share_acquire_mode: self.cluster.below(2) as i8,
            topics: vec![topic],
            ..ShareFetchRequest::default()
        };
        let sent = Instant::now();
        let response = self.client.send_request(session.node, &request).await.ok()?;
        self.check_error(response.error_code)?;
        let Some(data) = response.responses.first().and_then(|it| it.partitions.first()) else {
            return Some(());
        };
        self.check_error(data.error_code)?;
        let offsets = self.check_delivery(&session.at, data, sent);
        if offsets.is_empty() {
            return Some(());
        }
        if !self.cluster.quiet.get() {
            // Until their locks time out, these records leave a gap before the settled ones.
            if self.cluster.below(5) == 0 {
                self.cluster.mark("a share consumer abandoned records");
                return Some(());
            }
            let stall_ms_max = if self.cluster.below(10) == 0 { 3_000 } else { 50 };
            sleep(Duration::from_millis(self.cluster.below(stall_ms_max))).await;
        }
        self.acknowledge(session, &offsets).await
    }

    fn check_error(&self, code: i16) -> Option<()> {
        use ErrorCode::{InvalidRecordState, InvalidRequest, UnknownServerError};
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => return Some(()),
            // A lock has timed out, the leader has changed, or the group had no member.
            Some(InvalidRecordState | InvalidRequest | UnknownServerError) => {}
            Some(error) if error.is_retriable() => {}
            error => self.cluster.violation(format!("a share consumer got {error:?}")),
        }
        None
    }

    /// Returns the acquired offsets.
    fn check_delivery(&self, at: &TopicPartition, data: &PartitionData, sent: Instant) -> Vec<i64> {
        let bytes = data.records.0.concat();
        let batches: Vec<_> = record::batches(&bytes).map_while(Result::ok).collect();
        let ranges = data.acquired_records.iter();
        let offsets: Vec<i64> = ranges.flat_map(|it| it.first_offset..=it.last_offset).collect();
        for offset in &offsets {
            let mut headers = batches.iter().map(|batch| &batch.header);
            let header = headers.find(|it| (it.base_offset..it.next_offset()).contains(offset));
            if let Some(defect) = self.defect(&(at.clone(), *offset), header, sent) {
                self.cluster.violation(format!("share group: {at:?} offset {offset} {defect}"));
            }
        }
        if data.acquired_records.iter().any(|range| range.delivery_count > 1) {
            self.cluster.mark("a share group redelivered a record");
        }
        offsets
    }

    /// Why a fetch that was sent at `sent` must not have acquired this record of this batch.
    fn defect(
        &self,
        record: &RecordId,
        batch: Option<&BatchHeader>,
        sent: Instant,
    ) -> Option<&'static str> {
        let Some(batch) = batch else { return Some("was acquired but not sent") };
        if batch.is_control() {
            return Some("is a transaction marker");
        }
        if batch.is_transactional() && reads_committed(&self.cluster) {
            self.cluster.mark("a share group read a transaction with read_committed");
            if !self.cluster.commits.borrow().requested.contains(record) {
                return Some("belongs to an open or aborted transaction");
            }
        }
        let settled = self.group.settled.borrow().get(record).copied();
        settled.is_some_and(|settled| settled <= sent).then_some("was settled and redelivered")
    }

    async fn acknowledge(&mut self, session: &mut Session, offsets: &[i64]) -> Option<()> {
        let outcome = |offset: &i64| match self.cluster.below(20) {
            0 => (*offset, REJECT),
            1 | 2 => (*offset, RELEASE),
            3 => (*offset, RENEW),
            _ => (*offset, ACCEPT),
        };
        let outcomes: Vec<(i64, i8)> = offsets.iter().map(outcome).collect();
        let batch = |&(offset, outcome): &(i64, i8)| AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![outcome],
        };
        let partition = AcknowledgePartition {
            partition_index: session.at.1,
            acknowledgement_batches: outcomes.iter().map(batch).collect(),
        };
        let request = ShareAcknowledgeRequest {
            group_id: Some(text(GROUP)),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: session.next_epoch(),
            is_renew_ack: true,
            topics: vec![AcknowledgeTopic {
                topic_id: session.topic_id,
                partitions: vec![partition],
            }],
        };
        let with = |wanted: &'static [i8]| {
            let offsets = outcomes.iter().filter(move |(_, outcome)| wanted.contains(outcome));
            offsets.map(|(offset, _)| (session.at.clone(), *offset))
        };
        self.group.accepts_sent.borrow_mut().extend(with(&[ACCEPT]));
        let response = self.client.send_request(session.node, &request).await.ok()?;
        self.check_error(response.error_code)?;
        self.check_error(response.responses[0].partitions[0].error_code)?;
        self.cluster.mark("a share group accepted records");
        for record in with(&[ACCEPT, REJECT]) {
            self.group.settled.borrow_mut().entry(record).or_insert_with(Instant::now);
        }
        Some(())
    }
}
