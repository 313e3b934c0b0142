//! The durable state of one share partition.
//!
//! Within a state epoch the state only advances: the start offset and the delivery counts grow, and
//! a record never leaves a final state. [`ShareState::merge`] therefore takes the maximum per
//! offset, which makes a repeated, late or reordered write harmless.
//!
//! Invariant: batches ascend without overlap and begin at or after the start offset. An offset that
//! no batch covers has never been delivered.

use serde::{Deserialize, Serialize};

/// One partition of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionKey {
    pub topic_id: [u8; 16],
    pub index: i32,
}

/// The durable states of a record, ordered by progress. Acquisition locks are not durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DeliveryState {
    Available,
    /// Waiting to be written to the dead-letter topic.
    Archiving,
    /// Rejected, out of delivery attempts, or not a deliverable record.
    Archived,
    Acknowledged,
}

impl DeliveryState {
    pub fn is_final(self) -> bool {
        self >= DeliveryState::Archived
    }
}

/// The progress of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Delivery {
    pub state: DeliveryState,
    /// How often the record has been delivered.
    pub count: i16,
}

impl Delivery {
    pub(crate) const NEVER: Delivery = Delivery { state: DeliveryState::Available, count: 0 };
}

/// Consecutive offsets with the same progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery: Delivery,
}

/// The progress of one share group in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareState {
    /// Every record before this offset is in a final state.
    pub start_offset: i64,
    pub batches: Vec<StateBatch>,
}

impl ShareState {
    pub fn starting_at(start_offset: i64) -> ShareState {
        ShareState { start_offset, batches: Vec::new() }
    }

    /// The state with the furthest progress of both at every offset.
    pub fn merge(&self, other: &ShareState) -> ShareState {
        let mut merged = ShareState::starting_at(self.start_offset.max(other.start_offset));
        let batches = self.batches.iter().chain(&other.batches);
        let mut bounds: Vec<i64> = batches
            .flat_map(|batch| [batch.first_offset, batch.last_offset + 1])
            .map(|bound| bound.max(merged.start_offset))
            .collect();
        bounds.sort_unstable();
        bounds.dedup();
        for pair in bounds.windows(2) {
            merged.push(pair[0], pair[1] - 1, self.at(pair[0]).max(other.at(pair[0])));
        }
        merged
    }

    /// The number of offsets from the start offset on that are in a final state.
    pub fn delivery_complete_count(&self) -> i64 {
        let complete = self.batches.iter().filter(|batch| batch.delivery.state.is_final());
        complete.map(|batch| batch.last_offset - batch.first_offset + 1).sum()
    }

    /// Appends offsets that follow all batches.
    pub(crate) fn push(&mut self, first_offset: i64, last_offset: i64, delivery: Delivery) {
        match self.batches.last_mut() {
            _ if delivery == Delivery::NEVER => {}
            None if first_offset == self.start_offset && delivery.state.is_final() => {
                self.start_offset = last_offset + 1;
            }
            Some(last) if last.last_offset + 1 == first_offset && last.delivery == delivery => {
                last.last_offset = last_offset;
            }
            _ => self.batches.push(StateBatch { first_offset, last_offset, delivery }),
        }
    }

    fn at(&self, offset: i64) -> Delivery {
        let index = self.batches.partition_point(|batch| batch.last_offset < offset);
        let batch = self.batches.get(index).filter(|batch| batch.first_offset <= offset);
        batch.map_or(Delivery::NEVER, |batch| batch.delivery)
    }
}
