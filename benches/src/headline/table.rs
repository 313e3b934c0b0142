//! The comparison with Kafka as two Markdown tables: the figures, and the conditions behind them.
//!
//! A figure always stands in the column of the durability with which it was measured.

use std::fmt::Write as _;

use super::experiment::{PAIRS, PLAIN};
use super::figure::{Figure, rounded};
use super::results::Section;
use crate::systems::System;

pub const HEADER: &str = "| load | measure | neither syncs: Millrace | Kafka | ratio | \
    both sync: Millrace | Kafka | ratio | synced Millrace over unsynced Kafka |\n\
    |---|---|--:|--:|--:|--:|--:|--:|--:|";

pub const DETAILS_HEADER: &str = "| load | measure | neither syncs: Kafka's threads | \
    host's limit | Millrace's share | both sync: Kafka's threads | host's limit | \
    Millrace's share |\n|---|---|---|---|--:|---|---|--:|";

/// The figures of one row with one durability.
struct Pair<'a> {
    millrace: Option<Figure<'a>>,
    /// As [`Figure::of_kafka`].
    kafka: Vec<Figure<'a>>,
}

/// The lines of one experiment below [`HEADER`].
pub fn rows(section: &Section) -> String {
    let skipped = if section.experiment.is_measured_once() { "measured once" } else { "" };
    let text =
        |figure: Option<&Figure<'_>>, absent: &str| figure.map_or(absent.to_owned(), Figure::text);
    let out = lines(section, |[memory, synced]| {
        vec![
            text(memory.millrace.as_ref(), skipped),
            text(memory.kafka.first(), ""),
            ratio(memory, memory),
            text(synced.millrace.as_ref(), ""),
            text(synced.kafka.first(), skipped),
            ratio(synced, synced),
            ratio(synced, memory),
        ]
    });
    if out.is_empty() {
        format!("| {} | not measured | | | | | | | |\n", section.title())
    } else {
        out
    }
}

/// The lines of one experiment below [`DETAILS_HEADER`].
pub fn details(section: &Section) -> String {
    let cells = |pair: &Pair<'_>| {
        let (limit, share) =
            pair.millrace.as_ref().and_then(|it| limit(section, it)).unwrap_or_default();
        [threads(&pair.kafka), limit, share]
    };
    lines(section, |pairs| pairs.iter().flat_map(cells).collect())
}

fn lines(section: &Section, cells: impl Fn(&[Pair<'_>; 2]) -> Vec<String>) -> String {
    let mut points: Vec<&str> = Vec::new();
    for sample in &section.samples {
        if !points.contains(&sample.id.point.as_str()) {
            points.push(&sample.id.point);
        }
    }
    let (mut out, mut load) = (String::new(), section.title());
    for &(label, metric, variant) in section.experiment.rows() {
        for point in &points {
            let pairs = PAIRS.map(|(durability, _)| {
                let samples = section.samples_of(System::Millrace, durability);
                let samples = samples.filter(|it| it.variant == variant && it.id.point == *point);
                Pair {
                    millrace: Figure::of(samples, metric),
                    kafka: Figure::of_kafka(section, durability, metric),
                }
            });
            if pairs
                .iter()
                .all(|it| it.millrace.is_none() && (it.kafka.is_empty() || variant != PLAIN))
            {
                continue;
            }
            let point = if points.len() > 1 { format!(", {point}") } else { String::new() };
            let cells = cells(&pairs).join(" | ");
            let _ = writeln!(out, "| {} | {label}{point} | {cells} |", std::mem::take(&mut load));
        }
    }
    out
}

/// Millrace's figure in `ours` over Kafka's in `theirs`.
fn ratio(ours: &Pair<'_>, theirs: &Pair<'_>) -> String {
    let ratio = ours.millrace.as_ref().zip(theirs.kafka.first()).map(|(a, b)| a.value / b.value);
    ratio.filter(|ratio| ratio.is_finite()).map(rounded).unwrap_or_default()
}

fn threads(kafka: &[Figure<'_>]) -> String {
    match kafka {
        [] => String::new(),
        [only] => only.variant().to_owned(),
        [best, other, ..] => {
            format!("{}; {}: {}", best.variant(), other.variant(), other.with_unit(other.value))
        }
    }
}

/// The limit and the figure's share of it. That of a request rate or a CPU cost is the CPU.
fn limit(section: &Section, figure: &Figure<'_>) -> Option<(String, String)> {
    if matches!(figure.metric, "requests/s" | "CPU per GB") {
        let used = Figure::of(figure.samples.iter().copied(), "broker CPU")?;
        return Some(("one CPU".to_owned(), format!("{:.0}%", used.value)));
    }
    let limit = figure.limit(section)?;
    let text = format!("{}: {}", limit.what, figure.with_unit(limit.value));
    Some((text, format!("{:.0}%", limit.share_percent)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::headline::experiment::Experiment;
    use crate::limits::EXAMPLE_HOST;
    use crate::systems::Durability::{Memory, Synced};

    fn replicated() -> Section {
        let mut section = Section::new(Experiment::Replicated, 3);
        section.host = Some(EXAMPLE_HOST);
        for (entrant, durability, rate, cpu) in [
            ((System::Millrace, PLAIN), Memory, 400.0, 1.0),
            ((System::Millrace, PLAIN), Synced, 300.0, 2.0),
            ((System::Kafka, "default"), Memory, 200.0, 5.0),
            ((System::Kafka, "fitted"), Memory, 150.0, 4.0),
            ((System::Kafka, "default"), Synced, 100.0, 10.0),
        ] {
            section.add_example(entrant, durability, &[("MB/s in", rate), ("CPU per GB", cpu)]);
        }
        section
    }

    #[test]
    fn a_row_has_both_pairs_and_the_ratio_across_them() {
        let expected = "| ingest, RF 3 | throughput | 400 MB/s | 200 MB/s | 2.00 | \
            300 MB/s | 100 MB/s | 3.00 | 1.50 |\n\
            |  | CPU per GB | 1.00 s | 4.00 s | 0.25 | 2.00 s | 10.0 s | 0.20 | 0.50 |\n";
        assert_eq!(rows(&replicated()), expected);
    }

    #[test]
    fn each_row_compares_with_the_thread_pools_that_are_better_for_its_metric() {
        let expected = "| ingest, RF 3 | throughput | default; fitted: 150 MB/s | \
            sequential write / 3: 500 MB/s | 80% | default | \
            sequential write / 3: 500 MB/s | 60% |\n\
            |  | CPU per GB | fitted; default: 5.00 s |  |  | default |  |  |\n";
        assert_eq!(details(&replicated()), expected);
    }

    #[test]
    fn thread_pools_that_were_not_repeated_appear_only_in_the_details() {
        let mut section = replicated();
        section.add_example((System::Kafka, "default"), Memory, &[("CPU per GB", 7.0)]);
        assert!(rows(&section).contains("| 1.00 s | 6.00 s (5.00–7.00) |"));
        assert!(details(&section).contains("| default; fitted: 4.00 s |"));
    }

    #[test]
    fn a_row_that_is_measured_once_says_so() {
        let mut section = Section::new(Experiment::Backlog, 1);
        section.add_example((System::Millrace, PLAIN), Synced, &[("MB/s out, cold", 300.0)]);
        section.add_example((System::Kafka, "fitted"), Memory, &[("MB/s out, cold", 600.0)]);
        let expected = "| backlog read | cold, from the disk | measured once | 600 MB/s |  | \
            300 MB/s | measured once |  | 0.50 |\n";
        assert_eq!(rows(&section), expected);
    }

    #[test]
    fn every_line_has_as_many_cells_as_its_header() {
        let failed = rows(&Section::new(Experiment::Tls, 1));
        for (header, body) in
            [(HEADER, rows(&replicated()) + &failed), (DETAILS_HEADER, details(&replicated()))]
        {
            let lines = header.lines().chain(body.lines());
            let bars: Vec<_> = lines.map(|line| line.matches('|').count()).collect();
            assert!(bars.iter().all(|count| *count == bars[0]), "{bars:?}");
        }
    }
}
