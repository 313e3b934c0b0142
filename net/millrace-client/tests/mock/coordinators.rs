//! The coordinator of one group with one member, and of one transactional id.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BytesMut;
use protocol::messages::*;
use protocol::{ApiKey, ErrorCode, Uuid};
use record::BatchHeader;

use super::brokers::Call;
use super::log::Log;

const TRANSACTIONAL_PRODUCER: i64 = 1000;

#[derive(Default)]
pub struct Coordinators {
    pub broker: i32,
    /// The partitions that the test gives to the member.
    pub assignment: Vec<i32>,
    /// What the member last reported, while it is one.
    pub owned: Option<Vec<i32>>,
    pub member_epoch: i32,
    /// Of all heartbeats.
    pub member_ids: BTreeSet<String>,
    /// The instance id and the epoch of each heartbeat and commit that had an instance id.
    pub instances: Vec<(String, i32)>,
    pub committed: BTreeMap<i32, i64>,

    pub is_v2: bool,
    /// The epoch that a producer without transactions gets.
    pub first_epoch: i16,
    pub producer_epoch: i16,
    /// Whether each transaction committed.
    pub outcomes: Vec<bool>,
    producer_ids: i64,
    is_open: bool,
    added: BTreeSet<i32>,
    pending_offsets: BTreeMap<i32, i64>,
}

impl Coordinators {
    pub fn check_produce(
        &mut self,
        call: &Call,
        partition: i32,
        batch: &BatchHeader,
    ) -> Result<(), ErrorCode> {
        if !batch.is_transactional() {
            return Ok(());
        }
        if batch.producer_epoch != self.producer_epoch {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let is_added = call.version >= 12 || self.added.contains(&partition);
        self.is_open |= is_added;
        if is_added { Ok(()) } else { Err(ErrorCode::InvalidTxnState) }
    }

    pub fn serve(&mut self, call: &Call, topic_id: Uuid, logs: &mut [Log]) -> Option<BytesMut> {
        let is_elsewhere = (call.broker != self.broker).then_some(ErrorCode::NotCoordinator);
        let error = call.error.or(is_elsewhere);
        let epoch = self.producer_epoch;
        let fenced = |given: i16| error.or((given != epoch).then_some(ErrorCode::ProducerFenced));
        let code = |error: Option<ErrorCode>| error.map_or(0, ErrorCode::code);
        match call.api {
            ApiKey::InitProducerId => call.serve(|request: InitProducerIdRequest| {
                let (error, id, epoch) = match (&request.transactional_id, request.producer_epoch) {
                    (None, _) => (call.error, self.producer_ids, self.first_epoch),
                    // The epoch before the current one marks a retry.
                    (Some(_), given) if given >= 0 && given == epoch - 1 => {
                        (error, TRANSACTIONAL_PRODUCER, epoch)
                    }
                    (Some(_), given) => {
                        let error = if given < 0 { error } else { fenced(given) };
                        if error.is_none() {
                            self.end(false, logs);
                            self.producer_epoch += 1;
                        }
                        (error, TRANSACTIONAL_PRODUCER, self.producer_epoch)
                    }
                };
                self.producer_ids += 1;
                let response = InitProducerIdResponse::default().with_error_code(code(error));
                response.with_producer_id(id.into()).with_producer_epoch(epoch)
            }),
            ApiKey::AddPartitionsToTxn => call.serve(|request: AddPartitionsToTxnRequest| {
                use add_partitions_to_txn_response::*;
                let error = fenced(request.v3_and_below_producer_epoch);
                let topic = &request.v3_and_below_topics[0];
                self.added.extend(topic.partitions.iter().filter(|_| error.is_none()));
                self.is_open |= error.is_none();
                let results = topic.partitions.iter().map(|index| {
                    let result = AddPartitionsToTxnPartitionResult::default();
                    result.with_partition_index(*index).with_partition_error_code(code(error))
                });
                let result = AddPartitionsToTxnTopicResult::default().with_name(topic.name.clone());
                let results = vec![result.with_results_by_partition(results.collect())];
                AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results)
            }),
            ApiKey::AddOffsetsToTxn => call.serve(|request: AddOffsetsToTxnRequest| {
                let error = fenced(request.producer_epoch);
                self.is_open |= error.is_none();
                AddOffsetsToTxnResponse::default().with_error_code(code(error))
            }),
            ApiKey::TxnOffsetCommit => call.serve(|request: TxnOffsetCommitRequest| {
                use txn_offset_commit_response::*;
                let (error, topic) = (fenced(request.producer_epoch), &request.topics[0]);
                let mut result =
                    TxnOffsetCommitResponseTopic::default().with_name(topic.name.clone());
                for it in &topic.partitions {
                    if error.is_none() {
                        self.pending_offsets.insert(it.partition_index, it.committed_offset);
                        self.is_open = true;
                    }
                    let partition = TxnOffsetCommitResponsePartition::default();
                    result.partitions.push(partition.with_error_code(code(error)));
                }
                TxnOffsetCommitResponse::default().with_topics(vec![result])
            }),
            ApiKey::EndTxn => call.serve(|request: EndTxnRequest| {
                let bumps = call.version >= 5;
                let is_retry = bumps && request.producer_epoch == epoch - 1 && !self.is_open;
                let is_too_late = request.committed && self.outcomes.last() == Some(&false);
                let error = if is_retry {
                    error.or(is_too_late.then_some(ErrorCode::InvalidTxnState))
                } else {
                    fenced(request.producer_epoch)
                };
                if error.is_none() && !is_retry {
                    self.end(request.committed, logs);
                    self.producer_epoch += i16::from(bumps);
                }
                let response = EndTxnResponse::default().with_error_code(code(error));
                let response = response.with_producer_id(TRANSACTIONAL_PRODUCER.into());
                response.with_producer_epoch(self.producer_epoch)
            }),
            ApiKey::ConsumerGroupHeartbeat => call.serve(|it| self.heartbeat(it, error, topic_id)),
            ApiKey::OffsetCommit => call.serve(|request: OffsetCommitRequest| {
                let is_unknown = call.version >= 10 && request.topics[0].topic_id != topic_id;
                self.commit(request, error.or(is_unknown.then_some(ErrorCode::UnknownTopicId)))
            }),
            ApiKey::OffsetFetch => call.serve(|request| self.committed(request, error)),
            api => panic!("{api:?} is not served"),
        }
    }

    /// Aborts the open transaction, as its timeout does.
    pub fn time_out(&mut self, logs: &mut [Log]) {
        self.end(false, logs);
        self.producer_epoch += 1;
    }

    fn end(&mut self, commit: bool, logs: &mut [Log]) {
        self.outcomes.extend(std::mem::take(&mut self.is_open).then_some(commit));
        logs.iter_mut().for_each(|log| log.end_transaction(TRANSACTIONAL_PRODUCER, commit));
        let offsets = std::mem::take(&mut self.pending_offsets);
        self.committed.extend(offsets.into_iter().filter(|_| commit));
        self.added.clear();
    }

    fn heartbeat(
        &mut self,
        request: ConsumerGroupHeartbeatRequest,
        error: Option<ErrorCode>,
        topic_id: Uuid,
    ) -> ConsumerGroupHeartbeatResponse {
        use consumer_group_heartbeat_response::*;
        let response = ConsumerGroupHeartbeatResponse::default();
        self.instances.extend(request.instance_id.map(|id| (id.to_string(), request.member_epoch)));
        self.member_ids.insert(request.member_id.to_string());
        let is_unknown = request.member_epoch > 0 && self.owned.is_none();
        if let Some(error) = error.or(is_unknown.then_some(ErrorCode::UnknownMemberId)) {
            return response.with_error_code(error.code());
        }
        let owned = request.topic_partitions.unwrap().into_iter().flat_map(|it| it.partitions);
        self.owned = (request.member_epoch >= 0).then(|| owned.collect());
        self.member_epoch += i32::from(request.member_epoch == 0);
        let topic = TopicPartitions::default().with_topic_id(topic_id);
        let topics = vec![topic.with_partitions(self.assignment.clone())];
        response
            .with_member_epoch(self.member_epoch)
            .with_heartbeat_interval_ms(1000)
            .with_assignment(Some(Assignment::default().with_topic_partitions(topics)))
    }

    fn commit(
        &mut self,
        request: OffsetCommitRequest,
        error: Option<ErrorCode>,
    ) -> OffsetCommitResponse {
        use offset_commit_response::*;
        let epoch = request.generation_id_or_member_epoch;
        self.instances.extend(request.group_instance_id.map(|id| (id.to_string(), epoch)));
        let error = error.or(match (request.generation_id_or_member_epoch, &self.owned) {
            (-1, None) => None,
            (epoch, Some(_)) if epoch == self.member_epoch => None,
            (_, Some(_)) => Some(ErrorCode::StaleMemberEpoch),
            (_, None) => Some(ErrorCode::UnknownMemberId),
        });
        let topic = &request.topics[0];
        let mut result = OffsetCommitResponseTopic::default().with_name(topic.name.clone());
        for it in &topic.partitions {
            self.committed
                .extend(error.is_none().then_some((it.partition_index, it.committed_offset)));
            let partition = OffsetCommitResponsePartition::default();
            result.partitions.push(partition.with_error_code(error.map_or(0, ErrorCode::code)));
        }
        OffsetCommitResponse::default().with_topics(vec![result])
    }

    fn committed(
        &self,
        request: OffsetFetchRequest,
        error: Option<ErrorCode>,
    ) -> OffsetFetchResponse {
        use offset_fetch_response::*;
        assert!(request.require_stable);
        let topic = &request.groups[0].topics.as_ref().unwrap()[0];
        let results = topic.partition_indexes.iter().map(|index| {
            let result = OffsetFetchResponsePartitions::default().with_partition_index(*index);
            result.with_committed_offset(self.committed.get(index).copied().unwrap_or(-1))
        });
        let result = OffsetFetchResponseTopics::default().with_name(topic.name.clone());
        let group = OffsetFetchResponseGroup::default()
            .with_error_code(error.map_or(0, ErrorCode::code))
            .with_topics(vec![result.with_partitions(results.collect())]);
        OffsetFetchResponse::default().with_groups(vec![group])
    }
}
