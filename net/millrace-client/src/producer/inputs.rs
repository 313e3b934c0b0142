//! The consumers' offsets in a transaction. It reports the transaction's end to those consumers.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::consumer::{Counters, Stage};
use crate::{Error, GroupOffsets};

const QUEUED_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Inputs {
    /// Of this client's consumer, if that has a group. Every abort rewinds it.
    own: Option<Arc<Counters>>,
    /// Its count of records when the transaction last got its offsets.
    own_records: Option<u64>,
    /// Whether the application has read and then sent a record since.
    has_later_output: bool,
    /// Whether a transaction has aborted without offsets, so that a consumer of another client may
    /// have missed that.
    has_unreported_abort: bool,
    /// To be stored at their groups' coordinators.
    queued: VecDeque<GroupOffsets>,
    /// Stored, or not to be stored.
    waiting: Vec<GroupOffsets>,
}

impl Inputs {
    pub fn new(own: Option<Arc<Counters>>) -> Inputs {
        Inputs {
            own,
            own_records: None,
            has_later_output: false,
            has_unreported_abort: false,
            queued: VecDeque::new(),
            waiting: Vec::new(),
        }
    }

    pub fn is_full(&self) -> bool {
        self.queued.len() == QUEUED_MAX
    }

    /// Returns whether the transaction may commit with these offsets.
    pub fn add(&mut self, offsets: GroupOffsets) -> bool {
        let own = self.own.as_ref().filter(|own| Arc::ptr_eq(own, offsets.counters()));
        let is_rewound = own.is_some() || !std::mem::take(&mut self.has_unreported_abort);
        if let Some(own) = own {
            (self.own_records, self.has_later_output) = (Some(own.records()), false);
        }
        offsets.advance(Stage::Taken, Stage::Queued);
        let is_valid = is_rewound && offsets.is_valid();
        match offsets.len() {
            0 => self.keep(offsets),
            _ => self.queued.push_back(offsets),
        }
        is_valid
    }

    #[inline]
    pub fn on_output(&mut self) {
        if let (Some(records), Some(own)) = (self.own_records, &self.own) {
            self.has_later_output = own.records() != records;
        }
    }

    /// Errors: the offsets may not cover the input of all records.
    pub fn check_complete(&self) -> Result<(), Error> {
        let problem = "records were read and sent after send_offsets; call it last";
        if self.has_later_output { Err(Error::WrongState { problem }) } else { Ok(()) }
    }

    /// The offsets to store next.
    pub fn front(&self) -> Option<&GroupOffsets> {
        self.queued.front()
    }

    pub fn on_stored(&mut self) {
        if let Some(offsets) = self.queued.pop_front() {
            self.keep(offsets);
        }
    }

    /// The transaction will not commit, so no rebalance needs to wait for its offsets.
    pub fn skip_queued(&mut self) {
        (0..self.queued.len()).for_each(|_| self.on_stored());
    }

    fn keep(&mut self, offsets: GroupOffsets) {
        offsets.advance(Stage::Queued, Stage::Waiting);
        self.waiting.retain(|earlier| !offsets.supersede(earlier));
        self.waiting.push(offsets);
    }

    pub fn on_commit_sent(&self) {
        self.waiting.iter().for_each(|it| it.advance(Stage::Waiting, Stage::Committing));
    }

    pub fn on_ended(&mut self, has_committed: bool) {
        self.skip_queued();
        let outcome = if has_committed { Stage::Committed } else { Stage::Invalid };
        self.waiting.iter().for_each(|it| it.advance(Stage::Committing, outcome));
        if !has_committed {
            self.has_unreported_abort |= self.waiting.is_empty();
            self.rewind();
        }
        self.waiting.clear();
        (self.own_records, self.has_later_output) = (None, false);
    }

    /// Makes the consumers read again what they have not committed.
    pub fn rewind(&self) {
        let others = self.queued.iter().chain(&self.waiting).map(GroupOffsets::counters);
        self.own.iter().chain(others).for_each(|counters| counters.count_abort());
    }

    /// The producer will never learn how the transaction ends.
    pub fn abandon(&mut self) {
        self.rewind();
        self.queued.clear();
        self.waiting.clear();
    }
}

impl Drop for Inputs {
    fn drop(&mut self) {
        self.abandon();
    }
}
