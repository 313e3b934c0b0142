//! Tables of evidence and verdicts.
//!
//! A history is words such as `c100`: a transaction that was committed (`c`), aborted (`a`) or is
//! ongoing (`o`) at that time, in upper case with `transaction.version` 2. It began 5 ms earlier,
//! and unless it is the last, it was completed 5 ms later. `[` is a known start and `]` a known end.
//! A trace is markers with their times, oldest first; upper case is a bump, `-` a marker without
//! records, and `[` a complete trace.

use metadata::TopicId;

use super::super::trace::Traced;
use super::*;

const SESSION: Session = Session { producer_id: 7, epoch: 3 };
const OWN: PartitionId = PartitionId { topic: TopicId([1; 16]), index: 0 };
const OTHER: PartitionId = PartitionId { index: 1, ..OWN };

fn words(text: &str) -> impl DoubleEndedIterator<Item = (&str, i64)> {
    text.trim_matches(['[', ']']).split_whitespace().map(|word| {
        let (kind, time) = word.split_at(word.find(|it: char| it.is_ascii_digit()).unwrap());
        (kind, time.parse().unwrap())
    })
}

fn history(text: &str) -> History {
    let logged = |(kind, time_ms): (&str, i64)| Logged {
        partitions: vec![OWN, OTHER],
        is_commit: (!kind.eq_ignore_ascii_case("o")).then(|| kind.eq_ignore_ascii_case("c")),
        has_own_epoch: kind != kind.to_lowercase(),
        start_ms: time_ms - 5,
        decided_ms: time_ms,
        completed_ms: Some(time_ms + 5),
    };
    let mut history = History {
        transactional_id: "id".to_owned(),
        transactions: words(text).map(logged).collect(),
        has_start: text.starts_with('['),
        may_lack_tail: !text.ends_with(']'),
        last_epoch: SESSION.epoch + i16::from(text.contains(['C', 'A'])),
    };
    history.transactions.back_mut().into_iter().for_each(|last| last.completed_ms = None);
    history
}

fn trace(text: &str) -> Trace {
    let traced = |(kind, timestamp): (&str, i64)| Traced {
        is_commit: kind.ends_with(['c', 'C']),
        bumps_epoch: kind.ends_with(['C', 'A']),
        has_records: !kind.starts_with('-'),
        timestamp,
        clocks: (0, 0),
    };
    Trace { markers: words(text).rev().map(traced).collect(), is_complete: text.starts_with('[') }
}

/// `+` is a marker with the next epoch, and `?` an abort without proof.
fn describe(evidence: &SessionEvidence, last_timestamp: i64) -> String {
    let open =
        OpenTransaction { session: SESSION, first_offset: 0, last_timestamp, coordinator_epoch: 0 };
    let Verdict { ending, is_proven } = evidence.verdict(SESSION, OWN, Some(&open));
    let outcome = if ending.is_commit { "commit" } else { "abort" };
    format!(
        "{outcome}{}{}",
        if ending.bumps_epoch { "+" } else { "" },
        if is_proven { "" } else { "?" }
    )
}

fn evidence(log: &str, own: &str, other: &str) -> SessionEvidence {
    let traces = [(OWN, trace(own)), (OTHER, trace(other))].into();
    SessionEvidence { history: (log != "none").then(|| history(log)), traces }
}

/// Each row is a history, the traces of the partition in doubt and of another, and the verdict.
fn check(rows: &[(&str, &str, &str, &str)]) {
    for (log, own, other, expected) in rows {
        assert_eq!(describe(&evidence(log, own, other), 0), *expected, "{log} | {own} | {other}");
    }
}

#[test]
fn a_transaction_with_its_own_epoch_follows_its_decision_or_any_of_its_markers() {
    check(&[
        ("[C100]", "", "", "commit+"),
        ("[A100]", "", "", "abort+"),
        ("[O100]", "", "", "abort?"),
        ("[O100", "", "", "abort+?"),
        ("[O100", "", "C110", "commit+"),
        ("[O100", "", "A110", "abort+"),
        ("[", "", "C110", "commit+"),
        ("none", "", "C110", "commit+"),
        ("none", "", "", "abort+?"),
        // The survivor's decision was never committed.
        ("[C100", "", "A900", "abort+"),
    ]);
}

#[test]
fn a_classic_transaction_is_the_one_after_the_last_marker_of_its_partition() {
    check(&[
        // The coordinator retries its marker.
        ("[c100]", "", "", "commit"),
        ("[c100 c200 c300]", "", "", "commit"),
        ("[c100 a200 c300]", "[c102 a202", "", "commit"),
        ("[c100 a200 c300 c400]", "c102 a202 c302", "", "commit"),
        // The partition lost the marker, and later transactions.
        ("[c100 c200 a300]", "[c102", "", "commit"),
        ("[c100 a200 c300]", "[c102", "", "abort"),
        ("[c100 a200]", "[", "", "commit"),
        // Only the times tell which commits these are.
        ("c100 c9000 a9100]", "c102", "", "commit"),
        ("c100 c9000 a9100]", "c9002", "", "abort"),
        ("[c100 c130 c200 c290 a400]", "c502 c532 c602", "", "commit"),
        ("[c100 c130 c200 c290 a400]", "c532 c602 c692", "", "abort"),
        // A marker may have been repeated.
        ("[c100 a200 c300]", "-a900", "", "commit"),
    ]);
}

#[test]
fn a_classic_transaction_that_may_be_either_of_two_is_aborted() {
    check(&[
        ("[c100 a200]", "", "", "abort?"),
        ("c100 c200 a300]", "c202", "", "abort?"),
        ("[c100 o200]", "[c102", "", "abort?"),
        // Nothing fits after a step of a clock, so only a unanimous history proves anything.
        ("[c100 a200 c300]", "c90000", "", "abort?"),
        ("[c100 c200 c300]", "c90000", "", "commit"),
    ]);
}

#[test]
fn a_stale_coordinator_neither_aborts_a_marked_commit_nor_commits_a_later_transaction() {
    check(&[
        ("[c100 o200", "[c102", "[c102 c210", "commit"),
        ("[c100 o200", "[c102", "[c102 a210", "abort"),
        ("[c100 o200", "[c102", "[c102", "abort+?"),
        ("[c100 o200", "[c102", "-c210", "abort+?"),
        ("[c100 o200", "[c102", "[c102 c210 a300", "commit"),
        ("[c100 c200", "[c102", "[c102", "commit"),
        ("[c100 c200", "[c102 c202", "[c102 c202", "abort+?"),
        ("[c100 o200", "[c102 c210", "[c102 c210", "abort+?"),
        // The trace is incomplete, but older than any lost transaction.
        ("c100 c5000 c9000", "c102 c5002", "", "commit"),
        // A commit in the same epoch may be any transaction's.
        ("none", "[", "[c102", "abort+?"),
    ]);
}

#[test]
fn a_transaction_without_an_outcome_may_still_be_known_to_have_ended() {
    for (log, own, other, expected) in [
        ("[o100", "[", "[", false),
        ("[O100", "[", "[", false),
        ("none", "[", "[c102", false),
        ("[c100", "[c102", "[c102", false),
        ("none", "[", "[A102", true),
        ("c100 c200 a300 c9000", "c202", "", true),
    ] {
        assert_eq!(evidence(log, own, other).has_ended(SESSION, OWN), expected, "{log} | {other}");
    }
}

#[test]
fn a_transaction_from_before_a_compacted_history_is_aborted() {
    assert_eq!(describe(&evidence("c9000]", "c102", ""), 110), "abort?");
    assert_eq!(describe(&evidence("c9000]", "c102", ""), 8_990), "commit");
}

#[test]
fn an_abort_has_the_next_epoch_once_the_coordinator_has_fenced_the_producer() {
    let mut evidence = evidence("[a100]", "[", "");
    evidence.history.as_mut().unwrap().last_epoch += 1;
    assert_eq!(describe(&evidence, 0), "abort+");
}

#[test]
fn a_classic_transaction_that_no_replica_shows_is_not_committed() {
    let is_commit = |log| evidence(log, "[", "").verdict(SESSION, OWN, None).ending.is_commit;
    assert_eq!([is_commit("[c100"), is_commit("[C100")], [false, true]);
}
