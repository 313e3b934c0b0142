//! Comparisons of logs that are written as text.

use super::*;

/// A log with one batch per offset, of which two are listed at a time. A lowercase letter is a
/// plain record, an uppercase one a committed transactional record, and `!` before it makes that
/// aborted. `?` is a batch that compaction has changed beyond recognition. `#` is a marker, `.` a
/// gap, `_` a deleted offset, and `|` the last stable offset.
fn list(log: &str, offset: i64) -> Listing {
    let (mut batches, mut start, mut stable, mut end) = (Vec::new(), 0, None, 0);
    let mut is_aborted = false;
    for symbol in log.chars() {
        match symbol {
            '!' => is_aborted = true,
            '|' => stable = Some(end),
            '_' => (start, end) = (end + 1, end + 1),
            '.' => end += 1,
            _ => {
                batches.push(BatchSummary {
                    base: end,
                    last: end,
                    fingerprint: symbol.into(),
                    is_visible: !std::mem::take(&mut is_aborted) && symbol != '#',
                    is_transactional: symbol.is_uppercase() || symbol == '#',
                    is_compacted: symbol == '?',
                    outer_records: None,
                });
                end += 1;
            }
        }
    }
    let stable = stable.unwrap_or(end);
    let from = offset.min(stable - 1).max(start);
    let next = (from + 2).min(stable).max(from);
    batches.retain(|it| (from..next).contains(&it.base));
    Listing { start, stable, end, from, next, is_read_only: false, batches }
}

/// The point of a mirror that had this log at its promotion.
fn point(copied: &str) -> PromotedPartition {
    let Listing { stable, end, .. } = list(copied, 0);
    let batches = (0..stable).flat_map(|offset| list(copied, offset).batches);
    let last_batch = batches.filter(|it| it.is_visible).max_by_key(|it| it.last);
    PromotedPartition { end, stable, last_batch }
}

fn compare_at(ours: &str, theirs: &str, point: PromotedPartition) -> Difference {
    let is_compacted = ours.contains('.') || theirs.contains('.');
    let mut comparison = Comparison::new(point, is_compacted);
    loop {
        let ours = list(ours, comparison.next_read().0);
        if let Some(difference) = comparison.step(&ours, &list(theirs, ours.from)) {
            return difference;
        }
    }
}

fn compare(ours: &str, theirs: &str, copied: &str) -> Difference {
    compare_at(ours, theirs, point(copied))
}

fn text(ranges: &[Range<i64>]) -> String {
    ranges.iter().map(|it| format!("{it:?}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_log_that_the_source_continues_is_kept() {
    for (ours, theirs, copied) in [
        ("", "", ""),
        ("", "__x", ""),
        ("abc", "abc", "abc"),
        ("abc", "abcxy", "abc"),
        // Batches were copied after the point was read, or no point was read.
        ("abcde", "abcdexy", "a"),
        ("abcde", "abcdexy", ""),
        // We lost a tail that the source had copied.
        ("a", "abcx", "abc"),
        ("a..", "abcx", "abc"),
        ("abc", "__cx", "abc"),
        ("A#!B#", "A#!B#x", "A#|B"),
        // Only the point still has the last copied batch.
        ("abc", "a..x", "abc"),
        ("abc", "ab?x", "abc"),
        ("abc", "___x", "abc"),
        ("aB#", "___x", "aB#"),
    ] {
        let difference = compare(ours, theirs, copied);
        assert!(difference.is_continued && difference.lost.is_empty(), "{ours} {theirs}");
    }
}

#[test]
fn exactly_the_committed_records_that_the_source_lacks_are_lost() {
    for (ours, theirs, copied, lost) in [
        ("abcde", "abc", "abc", "3..5"),
        ("abcde", "abcxyz", "abc", "3..5"),
        ("abcde", "abcdx", "a", "4..5"),
        ("a!B#c", "axy", "a", "3..4"),
        // The source has removed what it had copied.
        ("abc", "____x", "a", "1..3"),
        ("abcd", "a..x", "abc", "3..4"),
        ("abc", "a..x", "a", "1..3"),
        // The promotion aborted a transaction that we committed.
        ("aBc#", "a!Bc#x", "a|Bc", "1..2"),
        ("aBc#", "a.c#x", "a|Bc", "1..2"),
        ("aBc#", "__c#x", "a|Bc", "1..2"),
        ("aBcDe#f", "a!Bc!D#x", "a|BcD", "1..2 3..7"),
        // We lost our tail, and wrote other records at offsets that had been copied.
        ("apq", "abcx", "abc", "1..3"),
        ("abcdefghpq", "abcdefghijx", "abcdefghij", "8..10"),
        ("apq", "a..x", "abc", "1..3"),
        ("apq", "a??x", "abc", "1..3"),
        ("ap.", "abcx", "abc", "1..3"),
        ("ap#", "aB#x", "aB#", "1..3"),
        // The source has lost a tail that it had copied.
        ("abc", "ax", "abc", "1..3"),
        ("abc", "abx", "abc", "2..3"),
    ] {
        let difference = compare(ours, theirs, copied);
        assert_eq!(text(&difference.lost), lost, "{ours} {theirs}");
        assert!(!difference.is_continued && !difference.is_open, "{ours} {theirs}");
    }
}

#[test]
fn what_nothing_proves_copied_counts_as_lost() {
    let without_batch = PromotedPartition { last_batch: None, ..point("abc") };
    for (ours, theirs, point, lost) in [
        ("abc", "___x", without_batch, "0..3"),
        ("abc", "a..x", without_batch, "1..3"),
        ("abc", "a.cx", without_batch, ""),
        // A producer sent its last batch to both sites.
        ("abpd", "ab.d", without_batch, "2..3"),
        ("apq", "___x", point("abc"), "0..3"),
        ("ab?d", "a.cx", point("abc"), "1..4"),
    ] {
        assert_eq!(text(&compare_at(ours, theirs, point).lost), lost, "{ours} {theirs}");
    }
}

/// The log with each choice of batches compacted away, and with each log start offset.
fn with_removals(log: &str) -> Vec<String> {
    let compacted = |mask: u32| {
        let symbol = |(at, it): (usize, char)| if mask & (1 << at) == 0 { it } else { '.' };
        log.char_indices().map(symbol).collect::<String>()
    };
    let trimmed = (1..=log.len()).map(|start| "_".repeat(start) + &log[start..]);
    (0..1 << log.len()).map(compacted).chain(trimmed).collect()
}

#[test]
fn no_removal_on_either_site_hides_a_loss_and_none_in_the_source_adds_one() {
    const COPIED: &str = "abcdef";
    let (sources, point) = (with_removals(&format!("{COPIED}x")), point(COPIED));
    for kept in [0, 1, 4, 5, 6] {
        let written = format!("{}pq", &COPIED[..kept]);
        for ours in with_removals(&written) {
            for theirs in &sources {
                let lost = compare_at(&ours, theirs, point).lost;
                for (offset, _) in (0..).zip(ours.chars()).filter(|it| it.1.is_alphabetic()) {
                    let is_reported = lost.iter().any(|it| it.contains(&offset));
                    let is_lost = offset >= kept as i64;
                    let may_be_unproved = !ours.contains('f');
                    assert!(
                        is_reported == is_lost || (is_reported && may_be_unproved),
                        "offset {offset} of {ours} against {theirs}: {lost:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn a_log_that_differs_without_a_committed_record_loses_nothing_but_is_not_continued() {
    for (ours, theirs, copied) in
        [("a!B#", "axy", "a"), ("a#", "a", "a"), ("a..", "axy", "a"), ("ab", "___x", "ab")]
    {
        let difference = compare(ours, theirs, copied);
        assert!(difference.lost.is_empty() && !difference.is_continued, "{ours} {theirs}");
    }
}

#[test]
fn offsets_that_the_source_has_deleted_are_expired_unless_they_are_lost() {
    assert_eq!(text(&compare("_bc", "__cx", "abc").expired), "1..2");
    assert_eq!(text(&compare("abc", "_____x", "ab").expired), "0..2");
    assert_eq!(text(&compare("aBcd#", "___d#x", "a|Bcd").expired), "0..1 2..3");
}

#[test]
fn an_open_transaction_counts_as_lost_even_if_its_records_were_copied() {
    let difference = compare("a|Bc", "a!Bc#", "a|Bc");
    assert_eq!((&*text(&difference.lost), difference.is_open), ("1..3", true));
    let comparison = Comparison::new(point("a|Bc"), false);
    assert!(comparison.must_wait(&list("a|Bc", 0)));
    assert!(!comparison.must_wait(&list("a!Bc#|X", 0)));
}

#[test]
fn what_the_rounds_did_not_reach_counts_as_lost() {
    let log = "a".repeat(100);
    assert_eq!(text(&compare(&log, &log, "").lost), format!("{}..100", 2 * ROUNDS_MAX));
    let point = PromotedPartition { last_batch: None, ..point(&log) };
    assert_eq!(text(&compare_at(&log, &format!("a{}", ".".repeat(99)), point).lost), "0..100");
}
