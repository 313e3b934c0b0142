//! A record that was read.

use crate::TopicPartition;

/// A record in the client's receive buffer. It is valid until the consumer's next call.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ConsumerRecord<'a> {
    /// The partition that it is from.
    pub partition: TopicPartition,
    /// Its offset there.
    pub offset: i64,
    /// Unix milliseconds: the producer's time, or the broker's if the topic is configured so.
    pub timestamp_ms: i64,
    /// The key, unless it is null.
    pub key: Option<&'a [u8]>,
    /// The value, unless it is null.
    pub value: Option<&'a [u8]>,
    pub(super) headers: record::Headers<'a>,
}

impl<'a> ConsumerRecord<'a> {
    /// The headers in their order, each a key and a value that may be null.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        self.headers.map(|header| (header.key, header.value))
    }
}
