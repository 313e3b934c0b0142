//! The transactions of a session, as a coordinator's log has them.
//!
//! Pure. Compaction keeps the last record of an id and all after it, so a history may lack its
//! start, but has no gaps.

use std::collections::{BTreeMap, VecDeque};

use metadata::PartitionId;
use serde::{Deserialize, Serialize};
use transaction_coordinator::{Partitions, Protocol, Transaction, TransactionState};

use super::calls::Session;

/// The partitions that the transactions of all histories of one log may list, which bounds a
/// response. The oldest transactions are dropped first.
const LISTED_MAX: usize = 16 << 10;
/// Each history may list this many nevertheless.
const LISTED_PER_SESSION_MIN: usize = 256;

/// One transaction. Its times are the coordinator's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Logged {
    /// Ascending.
    pub(super) partitions: Vec<PartitionId>,
    /// `None` while it is ongoing.
    pub(super) is_commit: Option<bool>,
    /// It follows `transaction.version` 2.
    pub(super) has_own_epoch: bool,
    pub(super) start_ms: i64,
    /// The time of the decision, or of the last change while there is none.
    pub(super) decided_ms: i64,
    /// When all its markers were written.
    pub(super) completed_ms: Option<i64>,
}

/// What a log knows of one session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct History {
    pub(super) transactional_id: String,
    /// Oldest first.
    pub(super) transactions: VecDeque<Logged>,
    /// The session had no earlier transactions.
    pub(super) has_start: bool,
    /// It may have had later ones: the log is a survivor's, or has retired the producer id.
    pub(super) may_lack_tail: bool,
    /// The producer's epoch in its last record.
    pub(super) last_epoch: i16,
}

/// The session of the transaction that a record describes. An outcome may have the next epoch.
pub(super) fn session_of(record: &Transaction) -> Session {
    let has_ended = !matches!(record.state, TransactionState::Empty | TransactionState::Ongoing);
    let was_bumped = has_ended && record.protocol == Protocol::EpochBump;
    let epoch = record.producer.epoch.saturating_sub(was_bumped.into());
    Session { producer_id: record.producer.id, epoch }
}

/// Builds the histories of some sessions from the records of a log, in their order.
pub(super) struct HistoryBuilder {
    /// By producer id and epoch. A history is there once its producer id has had a record.
    wanted: BTreeMap<i64, BTreeMap<i16, Option<Building>>>,
    /// The transactional ids that have one of the wanted producer ids.
    producers: BTreeMap<String, i64>,
    listed_max: usize,
}

#[derive(Default)]
struct Building {
    history: History,
    /// The sum of the partitions of its transactions.
    listed: usize,
}

impl HistoryBuilder {
    pub(super) fn new(sessions: &[Session]) -> HistoryBuilder {
        let mut wanted: BTreeMap<i64, BTreeMap<i16, _>> = BTreeMap::new();
        for session in sessions {
            wanted.entry(session.producer_id).or_default().insert(session.epoch, None);
        }
        let listed_max = LISTED_PER_SESSION_MIN.max(LISTED_MAX / sessions.len().max(1));
        HistoryBuilder { wanted, producers: BTreeMap::new(), listed_max }
    }

    /// Takes the next record, or a tombstone. `resolve` finds the ids of partitions.
    pub(super) fn record(
        &mut self,
        id: &str,
        record: Option<&Transaction>,
        resolve: impl Fn(&Partitions) -> Vec<PartitionId>,
    ) {
        let producer_id = record.map(|it| it.producer.id);
        if let Some(&retired) = self.producers.get(id).filter(|it| Some(**it) != producer_id) {
            self.producers.remove(id);
            let histories = self.wanted.entry(retired).or_default().values_mut().flatten();
            histories.for_each(|it| it.history.may_lack_tail = true);
        }
        let Some(record) = record else { return };
        let Some(epochs) = self.wanted.get_mut(&record.producer.id) else { return };
        if !self.producers.contains_key(id) {
            self.producers.insert(id.to_owned(), record.producer.id);
        }
        for (epoch, building) in epochs {
            let building = building.get_or_insert_default();
            id.clone_into(&mut building.history.transactional_id);
            building.record(*epoch, record, &resolve);
            building.drop_oldest(self.listed_max);
        }
    }

    /// Notes that records are unreadable here.
    pub(super) fn gap(&mut self) {
        for building in self.wanted.values_mut().flat_map(|it| it.values_mut()).flatten() {
            building.history.transactions.clear();
            (building.history.has_start, building.listed) = (false, 0);
        }
    }

    pub(super) fn finish(self) -> Vec<(Session, History)> {
        let sessions = self.wanted.into_iter().flat_map(|(producer_id, epochs)| {
            let found = epochs.into_iter().filter_map(|(epoch, it)| Some((epoch, it?.history)));
            found.map(move |(epoch, history)| (Session { producer_id, epoch }, history))
        });
        sessions.collect()
    }
}

impl Building {
    fn record(
        &mut self,
        epoch: i16,
        record: &Transaction,
        resolve: impl Fn(&Partitions) -> Vec<PartitionId>,
    ) {
        let History { transactions, has_start, may_lack_tail, last_epoch, .. } = &mut self.history;
        *last_epoch = record.producer.epoch;
        *may_lack_tail |= record.next_producer_id.is_some();
        let own = session_of(record).epoch;
        *has_start |= transactions.is_empty()
            && (own < epoch || (own == epoch && record.state == TransactionState::Empty));
        // A settlement's record repeats a verdict, which may be about a later transaction.
        let is_verdict = record.next_producer_id.is_some() && record.producer.epoch < i16::MAX;
        if own != epoch || (is_verdict && !transactions.is_empty()) {
            return;
        }
        let bumps_epoch = record.protocol == Protocol::EpochBump;
        let is_commit = match record.state {
            TransactionState::Empty => return,
            TransactionState::Ongoing => None,
            TransactionState::PrepareCommit => Some(true),
            TransactionState::PrepareAbort => Some(false),
            TransactionState::CompleteCommit if transactions.is_empty() && bumps_epoch => {
                Some(true)
            }
            TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
                if let Some(last) = transactions.back_mut() {
                    last.completed_ms.get_or_insert(record.update_ms);
                }
                return;
            }
        };
        let ongoing = transactions.pop_back_if(|last| last.is_commit.is_none());
        self.listed -= ongoing.as_ref().map_or(0, |it| it.partitions.len());
        // A coordinator's abort bumps the epoch in either protocol.
        let has_own_epoch =
            bumps_epoch && (is_commit != Some(false) || ongoing.is_some_and(|it| it.has_own_epoch));
        let mut partitions = resolve(&record.partitions);
        partitions.sort_unstable();
        self.listed += partitions.len();
        transactions.push_back(Logged {
            partitions,
            is_commit,
            has_own_epoch,
            start_ms: record.start_ms,
            decided_ms: record.update_ms,
            completed_ms: None,
        });
    }

    fn drop_oldest(&mut self, listed_max: usize) {
        let transactions = &mut self.history.transactions;
        while transactions.len() > 1 && self.listed.max(transactions.len()) > listed_max {
            self.listed -= transactions.pop_front().map_or(0, |it| it.partitions.len());
            self.history.has_start = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use TransactionState::*;
    use coordinator_core::Producer;
    use metadata::TopicId;

    use super::*;

    const SESSION: Session = Session { producer_id: 7, epoch: 3 };

    fn record(state: TransactionState, epoch: i16, protocol: Protocol) -> Option<Transaction> {
        Some(Transaction {
            producer: Producer { id: 7, epoch },
            previous_producer_id: None,
            next_producer_id: None,
            last_epoch: None,
            timeout_ms: 1,
            state,
            partitions: Partitions::default(),
            start_ms: 0,
            update_ms: 0,
            protocol,
        })
    }

    fn classic(states: &[TransactionState]) -> Vec<Option<Transaction>> {
        states.iter().map(|state| record(*state, 3, Protocol::Classic)).collect()
    }

    fn bumping(states: &[(TransactionState, i16)]) -> Vec<Option<Transaction>> {
        states.iter().map(|(state, epoch)| record(*state, *epoch, Protocol::EpochBump)).collect()
    }

    /// One letter per transaction, in upper case if it has its own epoch. `[` is a known start,
    /// and `]` a known end.
    fn history(records: &[Option<Transaction>]) -> String {
        let mut builder = HistoryBuilder::new(&[SESSION]);
        let resolve = |_: &Partitions| vec![PartitionId { topic: TopicId([1; 16]), index: 0 }];
        records.iter().for_each(|record| builder.record("id", record.as_ref(), resolve));
        let (_, history) = builder.finish().remove(0);
        let letter = |it: &Logged| {
            let letter = it.is_commit.map_or('o', |is_commit| if is_commit { 'c' } else { 'a' });
            if it.has_own_epoch { letter.to_ascii_uppercase() } else { letter }
        };
        let (start, end) =
            (history.has_start.then_some('['), (!history.may_lack_tail).then_some(']'));
        start.into_iter().chain(history.transactions.iter().map(letter)).chain(end).collect()
    }

    #[test]
    fn a_history_has_the_transactions_of_its_epoch() {
        let two = [Ongoing, Ongoing, PrepareCommit, CompleteCommit, Ongoing, PrepareAbort];
        let fenced =
            [classic(&[Empty, Ongoing]), bumping(&[(PrepareAbort, 4), (CompleteAbort, 4)])];
        let three_epochs = [(PrepareAbort, 3), (Ongoing, 3), (PrepareCommit, 4), (Ongoing, 4)];
        for (records, expected) in [
            ([classic(&[Empty]), classic(&two)].concat(), "[ca]"),
            (classic(&two), "ca]"),
            (classic(&[CompleteCommit, Ongoing]), "o]"),
            (fenced.concat(), "[a]"),
            (bumping(&three_epochs), "[C]"),
            (bumping(&[(Ongoing, 3), (PrepareAbort, 4)]), "A]"),
            (bumping(&[(CompleteCommit, 4)]), "C]"),
            (bumping(&[(CompleteCommit, 9)]), "]"),
        ] {
            assert_eq!(history(&records), expected, "{records:?}");
        }
    }

    #[test]
    fn a_retired_id_keeps_its_history_but_not_its_end() {
        let before = classic(&[Empty, Ongoing]);
        assert_eq!(history(&[before.clone(), vec![None]].concat()), "[o");
        let verdict = record(PrepareAbort, 4, Protocol::EpochBump);
        let verdict = verdict.map(|it| Transaction { next_producer_id: Some(8), ..it });
        assert_eq!(history(&[before, vec![verdict]].concat()), "[o");
    }

    #[test]
    fn a_long_history_loses_its_start() {
        let each = classic(&[Ongoing, PrepareCommit, CompleteCommit]);
        let all = std::iter::repeat_n(each, LISTED_MAX + 1).flatten();
        let records: Vec<_> = classic(&[Empty]).into_iter().chain(all).collect();
        assert_eq!(history(&records), "c".repeat(LISTED_MAX) + "]");
    }
}
