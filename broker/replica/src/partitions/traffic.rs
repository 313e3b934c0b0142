//! Counts the records and bytes that a shard appends and serves, by topic.
//!
//! The counters belong to the topic rather than to its partitions, so that they do not decrease
//! when a replica leaves the node. They end with the topic.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use bytes::Bytes;
use context::snapshot::Traffic;
use metadata::TopicId;
use record::BatchHeader;
use runtime::collections::HashMap;

/// The counters of one topic on one shard.
#[derive(Default)]
pub struct TopicTraffic(Cell<Traffic>);

impl TopicTraffic {
    pub(crate) fn count_in(&self, records: u64, bytes: usize) {
        self.0.update(|it| Traffic {
            records_in: it.records_in + records,
            bytes_in: it.bytes_in + bytes as u64,
            ..it
        });
    }

    /// Counts records that were sent to a consumer.
    pub fn count_out(&self, records: u64, bytes: usize) {
        self.0.update(|it| Traffic {
            records_out: it.records_out + records,
            bytes_out: it.bytes_out + bytes as u64,
            ..it
        });
    }

    /// Counts buffers of whole batches that were sent to a consumer.
    pub fn count_batches_out(&self, buffers: &[Bytes]) {
        for buffer in buffers {
            let (mut rest, mut records) = (&buffer[..], 0);
            while let Ok(header) = BatchHeader::parse_prefix(rest) {
                records += header.data_records();
                rest = rest.get(header.size..).unwrap_or_default();
            }
            self.count_out(records, buffer.len());
        }
    }
}

/// The counters of all topics on one shard.
#[derive(Default)]
pub struct TrafficCounters(RefCell<HashMap<TopicId, Rc<TopicTraffic>>>);

impl TrafficCounters {
    /// The counters of a topic. The caller has checked that the topic exists.
    pub fn of(&self, topic: TopicId) -> Rc<TopicTraffic> {
        self.0.borrow_mut().entry(topic).or_default().clone()
    }

    /// The current values.
    pub fn all(&self) -> Vec<(TopicId, Traffic)> {
        self.0.borrow().iter().map(|(topic, counters)| (*topic, counters.0.get())).collect()
    }

    pub(crate) fn forget(&self, topic: TopicId) {
        self.0.borrow_mut().remove(&topic);
    }
}
