//! One producer's transaction, on partition 0, with coordinator 8 or 9. Partition 1 has no part in it.

use Standing::*;
use metadata::TopicId;

use super::super::history::{History, Logged};
use super::*;

const SESSION: Session = Session { producer_id: 7, epoch: 3 };
const DATA: PartitionId = PartitionId { topic: TopicId([1; 16]), index: 0 };
const IDLE: PartitionId = PartitionId { index: 1, ..DATA };
const OWNER: PartitionId = PartitionId { index: 8, ..DATA };
const OTHER: PartitionId = PartitionId { index: 9, ..DATA };

/// What the coordinator's log has of the transaction.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Log {
    Committed,
    Ongoing,
    Nothing,
}

fn evidence([data, owner, other]: [Standing; 3], log: Log) -> Evidence {
    let open = OpenTransaction {
        session: SESSION,
        first_offset: 5,
        last_timestamp: 0,
        coordinator_epoch: 2,
    };
    let mut evidence = Evidence {
        standings: [(DATA, data), (IDLE, Settling), (OWNER, owner), (OTHER, other)].into(),
        coordinators: vec![OWNER, OTHER],
        open: [(DATA, vec![open]), (IDLE, vec![]), (OWNER, vec![]), (OTHER, vec![])].into(),
        ..Evidence::default()
    };
    if log != Log::Nothing {
        let (transactional_id, partitions) = ("id".to_owned(), vec![DATA]);
        let is_ongoing = log == Log::Ongoing;
        let is_commit = (!is_ongoing).then_some(true);
        let history = History {
            transactional_id: transactional_id.clone(),
            transactions: [Logged { is_commit, has_own_epoch: true, ..Logged::default() }].into(),
            may_lack_tail: owner != Online,
            ..History::default()
        };
        evidence.sessions.entry(SESSION).or_default().history = Some(history);
        evidence.owners.insert(SESSION.producer_id, OWNER);
        let unfinished = Unfinished { transactional_id, session: SESSION, is_ongoing, partitions };
        evidence.unfinished.push((OWNER, unfinished));
    }
    evidence
}

/// The marker for partition 0, and the partitions that wait; before and after they are overdue.
fn describe(evidence: &Evidence) -> [String; 2] {
    [BTreeSet::new(), [DATA, IDLE, OWNER, OTHER].into()].map(|overdue| {
        let plan = evidence.plan(&overdue);
        let markers = plan.markers.get(&DATA).into_iter().flatten();
        let markers =
            markers.map(|it| if it.ending.is_commit { "commit" } else { "abort" }.to_owned());
        let waiting = plan.waiting.iter().map(|it| format!("{} waits", it.index));
        Vec::from_iter(markers.chain(waiting)).join(", ")
    })
}

#[test]
fn a_partition_waits_only_for_evidence_that_it_needs_and_never_for_ever() {
    for (standings, log, silent, expected) in [
        ([Settling, Online, Online], Log::Committed, None, ["commit", "commit"]),
        ([Settling, Online, Online], Log::Ongoing, None, ["abort", "abort"]),
        ([Settling, Online, Online], Log::Nothing, None, ["abort", "abort"]),
        ([Settling, Offline, Online], Log::Committed, None, ["commit", "commit"]),
        ([Settling, Offline, Online], Log::Ongoing, None, ["0 waits", ""]),
        ([Settling, Offline, Online], Log::Nothing, None, ["0 waits", ""]),
        ([Settling, Stranded, Online], Log::Ongoing, None, ["abort", "abort"]),
        ([Settling, Online, Offline], Log::Ongoing, None, ["abort", "abort"]),
        ([Settling, Elected, Online], Log::Nothing, Some(OWNER), ["0 waits", ""]),
        ([Settling, Online, Online], Log::Ongoing, Some(IDLE), ["0 waits", "abort"]),
        // Any partition may be in a transaction of a coordinator that has not aborted it.
        (
            [Settling, Online, Online],
            Log::Committed,
            Some(OTHER),
            ["commit, 0 waits, 1 waits", "commit"],
        ),
    ] {
        let evidence =
            Evidence { silent: silent.into_iter().collect(), ..evidence(standings, log) };
        assert_eq!(describe(&evidence), expected, "{standings:?}, {log:?}, {silent:?}");
    }
}

#[test]
fn an_intact_partition_gets_markers_only_for_a_coordinator_that_is_settled() {
    for (standings, log, silent, expected) in [
        ([Online, Online, Online], Log::Nothing, None, ["", ""]),
        ([Online, Online, Settling], Log::Ongoing, None, ["", ""]),
        ([Online, Elected, Settling], Log::Ongoing, None, ["", ""]),
        ([Online, Settling, Online], Log::Committed, None, ["commit", "commit"]),
        ([Online, Settling, Online], Log::Ongoing, None, ["abort", "abort"]),
        ([Online, Settling, Online], Log::Nothing, None, ["abort", "abort"]),
        ([Online, Settling, Stranded], Log::Nothing, None, ["abort", "abort"]),
        ([Online, Settling, Online], Log::Ongoing, Some(IDLE), ["8 waits", "abort"]),
        ([Elected, Settling, Online], Log::Committed, None, ["", ""]),
        ([Offline, Settling, Online], Log::Committed, None, ["8 waits", ""]),
        // The transaction may be the other coordinator's.
        ([Online, Settling, Offline], Log::Nothing, None, ["8 waits", ""]),
        ([Online, Settling, Online], Log::Nothing, Some(OTHER), ["1 waits, 8 waits", ""]),
    ] {
        let evidence =
            Evidence { silent: silent.into_iter().collect(), ..evidence(standings, log) };
        assert_eq!(describe(&evidence), expected, "{standings:?}, {log:?}, {silent:?}");
    }
}

#[test]
fn a_partition_that_has_not_listed_its_transactions_never_continues() {
    let mut evidence = evidence([Settling, Online, Online], Log::Committed);
    evidence.open.remove(&DATA);
    assert_eq!(describe(&evidence), ["0 waits", "0 waits"]);
}

#[test]
fn an_ongoing_transaction_is_listed_even_if_its_records_are_lost() {
    let mut evidence = evidence([Settling, Online, Online], Log::Ongoing);
    let offsets = |evidence: &Evidence| {
        Vec::from_iter(evidence.plan(&BTreeSet::new()).fates.iter().map(|it| it.first_offset))
    };
    assert_eq!(offsets(&evidence), [5]);
    evidence.open.insert(DATA, Vec::new());
    assert_eq!(offsets(&evidence), [-1]);
}

#[test]
fn a_retired_coordinator_keeps_the_markers_of_partitions_out_of_reach() {
    let outcomes = |evidence: &Evidence, failed: &[PartitionId]| {
        let undelivered = evidence.undelivered(OWNER, &failed.iter().copied().collect());
        Vec::from_iter(undelivered.into_iter().map(|it| (it.ending.is_commit, it.partitions)))
    };
    let online = evidence([Online, Settling, Online], Log::Committed);
    assert_eq!(outcomes(&online, &[]), []);
    assert_eq!(outcomes(&online, &[DATA]), [(true, vec![DATA])]);
    let mut offline = evidence([Offline, Settling, Online], Log::Ongoing);
    assert_eq!(outcomes(&offline, &[]), [(false, vec![DATA])]);
    offline.open.remove(&DATA);
    assert_eq!(outcomes(&offline, &[]), [(false, vec![DATA])], "it has no survivor");
    assert_eq!(outcomes(&evidence([Stranded, Settling, Online], Log::Ongoing), &[]), []);
}
