//! A record to send, and what became of it.

use crate::{Error, Topic, TopicPartition};

/// A record to [send](crate::Producer::send). It borrows its bytes only for that call.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub struct ProducerRecord<'a> {
    pub(super) topic: Topic,
    pub(super) partition: Option<i32>,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: &'a [(&'a [u8], Option<&'a [u8]>)],
    pub(super) timestamp_ms: Option<i64>,
    pub(super) token: u64,
}

impl<'a> ProducerRecord<'a> {
    /// A record with a null key and a null value.
    #[inline]
    pub fn to(topic: Topic) -> Self {
        let (key, value, headers) = (None, None, &[][..]);
        Self { topic, partition: None, key, value, headers, timestamp_ms: None, token: 0 }
    }

    /// Names the partition. Otherwise the key chooses it, by the [partitioner](crate::Partitioner).
    /// Records without a key go to another partition with each batch.
    #[inline]
    pub fn partition(self, partition: i32) -> Self {
        Self { partition: Some(partition), ..self }
    }

    /// Sets the key.
    #[inline]
    pub fn key(self, key: &'a [u8]) -> Self {
        Self { key: Some(key), ..self }
    }

    /// Sets the value.
    #[inline]
    pub fn value(self, value: &'a [u8]) -> Self {
        Self { value: Some(value), ..self }
    }

    /// Sets the headers, each a key and a value that may be null.
    #[inline]
    pub fn headers(self, headers: &'a [(&'a [u8], Option<&'a [u8]>)]) -> Self {
        Self { headers, ..self }
    }

    /// Sets the timestamp in Unix milliseconds. By default, all records of one borrow of the
    /// [`Producer`](crate::Producer) get the time of the first.
    #[inline]
    pub fn timestamp_ms(self, timestamp_ms: i64) -> Self {
        Self { timestamp_ms: Some(timestamp_ms), ..self }
    }

    /// Sets a number of your own, which the [`Delivery`] returns. It is not sent.
    #[inline]
    pub fn token(self, token: u64) -> Self {
        Self { token, ..self }
    }

    #[inline]
    pub(super) fn key_and_headers_bytes(&self) -> usize {
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers = self.headers.iter().map(|(key, value)| key.len() + len(*value));
        len(self.key) + headers.sum::<usize>()
    }
}

/// The end of one record. Those of a partition come in the order of their records.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The record's [token](ProducerRecord::token).
    pub token: u64,
    /// The record's partition.
    pub partition: TopicPartition,
    /// Whether the record is in the log.
    pub outcome: Outcome,
}

/// Whether a record is in the log. After a failure, later records of the partition are still sent,
/// unless [`Options::stop_on_failure`](crate::Options::stop_on_failure) is set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It is, exactly once. In a transaction, it still depends on the commit.
    #[non_exhaustive]
    Written {
        /// `None` only if the broker recognized a retry but no longer knew its offset.
        offset: Option<i64>,
    },
    /// It is not and never will be, so sending it again cannot duplicate it.
    NotWritten(Error),
    /// It may be, at most once, and not after a later record of its partition that is written.
    Unknown(Error),
}
