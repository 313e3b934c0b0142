//! Holds records from their send until their delivery is taken, within the send buffer.
//!
//! `active` lists exactly the partitions whose queues have batches.

use std::collections::VecDeque;
use std::hint::cold_path;

use super::batch::{Batch, BatchPool};
use super::queue::Queue;
use super::value::Value;
use crate::metadata::Metadata;
use crate::{
    Delivery, Error, Options, Outcome, Partitioner, ProducerRecord, Topic, TopicPartition,
};

#[derive(Default)]
struct TopicQueues {
    queues: Vec<Queue>,
    /// The partition for records without a key.
    sticky: i32,
}

/// The queues of all partitions that have had a record.
#[derive(Default)]
pub(super) struct Queues(Vec<TopicQueues>);

impl Queues {
    #[inline]
    fn topic(&mut self, topic: Topic) -> &mut TopicQueues {
        if self.0.len() <= topic.index() {
            self.0.resize_with(topic.index() + 1, TopicQueues::default);
        }
        &mut self.0[topic.index()]
    }

    /// The partition must exist in the metadata.
    #[inline]
    pub fn of(&mut self, partition: TopicPartition) -> &mut Queue {
        let (queues, index) =
            (&mut self.topic(partition.topic).queues, partition.partition as usize);
        if queues.len() <= index {
            queues.resize_with(index + 1, Queue::default);
        }
        &mut queues[index]
    }

    /// `None` if the partition has had no record, or does not exist.
    #[inline(always)]
    pub fn find(&mut self, partition: TopicPartition) -> Option<&mut Queue> {
        self.0.get_mut(partition.topic.index())?.queues.get_mut(partition.partition as usize)
    }
}

pub(super) struct Accumulator {
    pub queues: Queues,
    pub active: Vec<TopicPartition>,
    /// The topics that are produced to, each with the metadata version whose replicas are held.
    pub topics: Vec<(Topic, u64)>,
    pub pool: BatchPool,
    pub written_count: u64,
    pub failed_count: u64,
    partitioner: Partitioner,
    /// Whether a record has named a partition that the metadata lacks.
    pub doubts_metadata: bool,
    record_bytes_max: usize,
    /// Keeps producers that start together from choosing the same partitions.
    first_sticky: i32,
    finished: VecDeque<(TopicPartition, Batch)>,
    /// How many deliveries of the first finished batch have been taken.
    delivered: usize,
}

impl Accumulator {
    pub fn new(options: &Options, seed: u128) -> Accumulator {
        Accumulator {
            queues: Queues::default(),
            active: Vec::new(),
            topics: Vec::new(),
            pool: BatchPool::new(options),
            written_count: 0,
            failed_count: 0,
            partitioner: options.partitioner,
            doubts_metadata: false,
            record_bytes_max: options.record_bytes_max,
            first_sticky: i32::from(seed as u16),
            finished: VecDeque::new(),
            delivered: 0,
        }
    }

    pub fn add_topic(&mut self, topic: Topic) {
        if let Err(position) = self.topics.binary_search_by_key(&topic, |(topic, _)| *topic) {
            self.topics.insert(position, (topic, 0));
            self.queues.topic(topic).sticky = self.first_sticky;
        }
    }

    #[inline(always)]
    pub fn append(
        &mut self,
        record: &ProducerRecord<'_>,
        timestamp_ms: i64,
        value: impl Value,
        metadata: &Metadata,
    ) -> Result<TopicPartition, Error> {
        let count = metadata.partition_count(record.topic)?;
        let bytes = record.key_and_headers_bytes().saturating_add(value.bytes().unwrap_or(0));
        if bytes > self.record_bytes_max {
            cold_path();
            return Err(Error::RecordTooLarge { bytes, bytes_max: self.record_bytes_max });
        }
        let partition = record.topic.partition(match (record.partition, record.key) {
            (Some(partition), _) if (0..count).contains(&partition) => partition,
            (Some(partition), _) => return Err(self.on_unknown_partition(partition, count)),
            (None, Some(key)) => self.partitioner.partition(key, count),
            (None, None) => self.queues.topic(record.topic).sticky % count,
        });
        match self.append_to_open_batch(partition, record, timestamp_ms, value)? {
            None => Ok(partition),
            Some(value) => {
                // With a copy for this call, the common case keeps the record in registers.
                self.append_to_next_batch(partition, &{ *record }, timestamp_ms, value, metadata)
            }
        }
    }

    #[cold]
    pub fn on_unknown_partition(&mut self, partition: i32, count: i32) -> Error {
        self.doubts_metadata |= partition >= count;
        let problem = format_args!("{partition} is not below the topic's count of {count}");
        Error::invalid("partition", problem)
    }

    #[cold]
    #[inline(never)]
    fn append_to_next_batch(
        &mut self,
        mut partition: TopicPartition,
        record: &ProducerRecord<'_>,
        timestamp_ms: i64,
        mut value: impl Value,
        metadata: &Metadata,
    ) -> Result<TopicPartition, Error> {
        self.add_topic(record.topic);
        if record.partition.is_none() && record.key.is_none() {
            let count = metadata.partition_count(record.topic)?;
            partition = self.next_sticky(record.topic, count, metadata);
            match self.append_to_open_batch(partition, record, timestamp_ms, value)? {
                None => return Ok(partition),
                Some(returned) => value = returned,
            }
        }
        let batch = self.pool.start(record, timestamp_ms, value)?;
        let queue = self.queues.of(partition);
        if queue.batches.is_empty() {
            self.active.push(partition);
        }
        queue.batches.push_back(batch);
        Ok(partition)
    }

    /// Returns the value if the partition has no open batch with room for the record.
    #[inline(always)]
    fn append_to_open_batch<V: Value>(
        &mut self,
        partition: TopicPartition,
        record: &ProducerRecord<'_>,
        timestamp_ms: i64,
        value: V,
    ) -> Result<Option<V>, Error> {
        let Some(queue) = self.queues.find(partition) else { return Ok(Some(value)) };
        if queue.is_stopped || queue.lacks_claim {
            cold_path();
            return Err(match queue.lacks_claim {
                true => Error::ClaimNotHeld,
                false => Error::EarlierRecordFailed,
            });
        }
        let Some(batch) = queue.open_batch() else { return Ok(Some(value)) };
        self.pool.append(batch, record, timestamp_ms, value)
    }

    /// Moves to the next partition, preferring one that has a leader.
    fn next_sticky(&mut self, topic: Topic, count: i32, metadata: &Metadata) -> TopicPartition {
        let sticky = &mut self.queues.topic(topic).sticky;
        let next = (*sticky % count + 1) % count;
        let mut order = (next..count).chain(0..next);
        *sticky = order.find(|it| metadata.leader(topic.partition(*it)).is_some()).unwrap_or(next);
        topic.partition(*sticky)
    }

    /// Moves finished batches from the heads of the queues to the deliveries. Returns the error of
    /// the first one that failed.
    pub fn collect_finished(&mut self) -> Option<Error> {
        let mut failure = None;
        self.active.retain(|partition| {
            let batches = &mut self.queues.of(*partition).batches;
            while let Some(batch) = batches.pop_front_if(|batch| batch.outcome.is_some()) {
                if let Some(error) = batch.failure() {
                    failure.get_or_insert_with(|| error.clone());
                    self.failed_count += batch.tokens.len() as u64;
                } else {
                    self.written_count += batch.tokens.len() as u64;
                }
                self.finished.push_back((*partition, batch));
            }
            !batches.is_empty()
        });
        failure
    }

    pub fn finished_count(&self) -> usize {
        self.finished.len()
    }

    #[inline(always)]
    pub fn next_delivery(&mut self) -> Option<Delivery> {
        let &(partition, ref batch) = self.finished.front()?;
        // The common case has no error to clone and no batch to release.
        if let Some(Outcome::Written { offset }) = batch.outcome
            && let Some(&[token, _, ..]) = batch.tokens.get(self.delivered..)
        {
            let outcome = self.next_written(offset);
            self.delivered += 1;
            return Some(Delivery { token, partition, outcome });
        }
        self.next_last_or_failed_delivery()
    }

    fn next_last_or_failed_delivery(&mut self) -> Option<Delivery> {
        let (partition, batch) = self.finished.front()?;
        let outcome = match batch.outcome.as_ref()? {
            Outcome::Written { offset } => self.next_written(*offset),
            failure => failure.clone(),
        };
        let delivery =
            Delivery { token: batch.tokens[self.delivered], partition: *partition, outcome };
        self.delivered += 1;
        if self.delivered == batch.tokens.len() {
            self.delivered = 0;
            self.pool.release(self.finished.pop_front()?.1);
        }
        Some(delivery)
    }

    #[inline(always)]
    fn next_written(&self, base_offset: Option<i64>) -> Outcome {
        let offset = base_offset.and_then(|base| base.checked_add(self.delivered as i64));
        Outcome::Written { offset }
    }
}
