//! The numbers by which C names a client's topics.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::sync::atomic::{AtomicU32, Ordering};

use millrace_client::{Topic, TopicPartition};

use crate::error::Failure;

/// A topic of one client. No topic is 0, and another client rejects the number.
pub type millrace_topic = u32;

/// A partition of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(C)]
pub struct millrace_partition {
    /// The topic.
    pub topic: millrace_topic,
    /// The partition's number, from 0.
    pub partition: i32,
}

impl millrace_partition {
    pub(crate) const NONE: Self = Self { topic: 0, partition: -1 };
}

/// Shared by all clients: with numbers of its own, a client would take another's topic for one of
/// its own, and write to the wrong topic.
static LAST_NUMBER: AtomicU32 = AtomicU32::new(0);

#[derive(Default)]
pub(crate) struct Topics {
    by_number: BTreeMap<millrace_topic, (Topic, CString)>,
    numbers: BTreeMap<Topic, millrace_topic>,
}

impl Topics {
    /// Every topic that the client is told about must be added.
    pub fn add(&mut self, topic: Topic, name: &str) -> millrace_topic {
        *self.numbers.entry(topic).or_insert_with(|| {
            let number = LAST_NUMBER.fetch_add(1, Ordering::Relaxed) % u32::MAX + 1;
            self.by_number.insert(number, (topic, CString::new(name).unwrap_or_default()));
            number
        })
    }

    #[inline]
    fn entry(&self, number: millrace_topic) -> Result<&(Topic, CString), Failure> {
        let unknown = || Failure::invalid("topic", "this client has not opened it");
        self.by_number.get(&number).ok_or_else(unknown)
    }

    #[inline]
    pub fn get(&self, number: millrace_topic) -> Result<Topic, Failure> {
        Ok(self.entry(number)?.0)
    }

    pub fn name(&self, number: millrace_topic) -> Result<&CStr, Failure> {
        Ok(&self.entry(number)?.1)
    }

    #[inline]
    pub fn export(&self, it: TopicPartition) -> millrace_partition {
        millrace_partition { topic: self.numbers[&it.topic], partition: it.partition }
    }
}
