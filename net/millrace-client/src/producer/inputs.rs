//! The consumers' offsets in a transaction. It reports the transaction's end to those consumers.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use crate::consumer::{Counters, Stage};
use crate::{Error, GroupOffsets};

const QUEUED_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Inputs {
    /// Of this client's consumer, if that has a group. Every abort rewinds it.
    own: Option<Arc<Counters>>,
    /// Its count of records at the start of the transaction, and at the latest output.
    read_before: u64,
    read_before_output: u64,
    /// Of the consumer that the open transaction was begun for.
    begun_for: Option<Arc<Counters>>,
    /// The number of the last record that its latest offsets in the transaction cover.
    covered: Option<u64>,
    /// Whether the application has asked for a commit, and so has sent all its offsets.
    has_all_offsets: bool,
    /// After an abort that may have lacked some offsets: the consumers of other clients that have
    /// been rewound since. Any other may have read for that transaction.
    rewound: Option<Vec<Weak<Counters>>>,
    /// To be stored at their groups' coordinators.
    queued: VecDeque<GroupOffsets>,
    /// Stored, or not to be stored.
    waiting: Vec<GroupOffsets>,
}

impl Inputs {
    pub fn new(own: Option<Arc<Counters>>) -> Inputs {
        Inputs {
            own,
            read_before: 0,
            read_before_output: 0,
            begun_for: None,
            covered: None,
            has_all_offsets: false,
            rewound: None,
            queued: VecDeque::new(),
            waiting: Vec::new(),
        }
    }

    pub fn is_full(&self) -> bool {
        self.queued.len() == QUEUED_MAX
    }

    /// Returns whether the transaction may commit with these offsets.
    pub fn add(&mut self, offsets: GroupOffsets) -> bool {
        let is_own = self.own.as_ref().is_some_and(|own| Arc::ptr_eq(own, offsets.counters()));
        let is_rewound = is_own || self.note_rewound(offsets.counters());
        if is_own {
            self.covered = Some(offsets.last_record());
        }
        offsets.advance(Stage::Taken, Stage::Queued);
        let is_valid = is_rewound && offsets.is_valid();
        match offsets.len() {
            0 => self.keep(offsets),
            _ => self.queued.push_back(offsets),
        }
        is_valid
    }

    /// Returns whether the consumer has followed all aborts. If not, it follows this transaction's.
    fn note_rewound(&mut self, consumer: &Arc<Counters>) -> bool {
        let Some(rewound) = &mut self.rewound else { return true };
        let is_known = rewound.iter().any(|it| it.as_ptr() == Arc::as_ptr(consumer));
        if !is_known {
            rewound.retain(|it| it.strong_count() > 0);
            rewound.push(Arc::downgrade(consumer));
        }
        is_known
    }

    #[inline]
    fn read_count(&self) -> u64 {
        self.own.as_ref().map_or(0, |own| own.records())
    }

    pub fn on_begun(&mut self, consumer: Option<Arc<Counters>>) {
        (self.read_before, self.begun_for) = (self.read_count(), consumer);
        self.own.iter().chain(&self.begun_for).for_each(|it| it.set_in_transaction(true));
    }

    /// The transaction takes no more input.
    pub fn close(&mut self) {
        self.own.iter().chain(&self.begun_for.take()).for_each(|it| it.set_in_transaction(false));
    }

    #[inline]
    pub fn on_output(&mut self) {
        self.read_before_output = self.read_count();
    }

    /// Notes that no more offsets will come. Errors: they lack a record that was read during the
    /// transaction and before some of its output.
    pub fn complete(&mut self) -> Result<(), Error> {
        self.has_all_offsets = true;
        let problem = "records were read and sent after the offsets were taken; take them last";
        match self.covered.is_some_and(|it| self.read_before_output > it.max(self.read_before)) {
            true => Err(Error::WrongState { problem }),
            false => Ok(()),
        }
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
            if !self.has_all_offsets || self.waiting.is_empty() {
                let reached = self.waiting.iter().map(|it| Arc::downgrade(it.counters()));
                self.rewound = Some(reached.collect());
            }
            self.rewind();
        }
        self.waiting.clear();
        (self.covered, self.has_all_offsets) = (None, false);
    }

    /// Makes the consumers read again what they have not committed.
    pub fn rewind(&self) {
        let others = self.queued.iter().chain(&self.waiting).map(GroupOffsets::counters);
        self.own
            .iter()
            .chain(&self.begun_for)
            .chain(others)
            .for_each(|counters| counters.count_abort());
    }

    /// The producer will never learn how the transaction ends.
    pub fn abandon(&mut self) {
        self.rewind();
        self.close();
        self.queued.clear();
        self.waiting.clear();
    }
}

impl Drop for Inputs {
    fn drop(&mut self) {
        self.abandon();
    }
}
