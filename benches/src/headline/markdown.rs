//! The report of a headline run, ready for `docs/reference/benchmarks.md`.

use std::fmt::Write as _;

use super::experiment::{EPOLL, Experiment, GLOMMIO, PLAIN};
use super::figure::{Figure, rounded};
use super::results::Results;
use super::table;
use crate::statistics::median;
use crate::systems::Durability;

const PAIRS_LEGEND: &str = "*Neither syncs* compares Millrace's `memory` with Kafka's defaults, \
    and *both sync* Millrace's `disk` with Kafka's `flush.messages=1`. A ratio is Millrace over \
    Kafka; the last one compares the defaults of both. Rows that do not depend on durability are \
    *measured once*, with those defaults.";

const TRANSACTIONS_LEGEND: &str =
    " Millrace syncs the outcome of a transaction even with `memory`.";

const LEGEND: &str = "Percentiles come from the merged histograms and other figures are medians, \
    with the range of the rounds in parentheses. † marks a figure with other load on the host in \
    most windows, which includes the kernel's own I/O threads.";

const BACKEND_COLUMNS: [(&str, Experiment, &str); 7] = [
    ("produce p50", Experiment::Latency, "produce p50"),
    ("produce p99", Experiment::Latency, "produce p99"),
    ("one record per request", Experiment::Unbatched, "requests/s"),
    ("ingest", Experiment::Ingest, "MB/s in"),
    ("its CPU per GB", Experiment::Ingest, "CPU per GB"),
    ("backlog read", Experiment::Backlog, "MB/s out"),
    ("its CPU per GB", Experiment::Backlog, "CPU per GB"),
];

pub fn page(results: &Results) -> String {
    let mut out = String::new();
    if results.is_quick {
        out.push_str("This is a quick check, not a measurement.\n\n");
    }
    if !results.backends_only {
        let rows: String = results.sections.iter().map(table::rows).collect();
        let caveat = results.section(Experiment::Transactions).map_or("", |_| TRANSACTIONS_LEGEND);
        let _ = writeln!(out, "{}\n{rows}\n{PAIRS_LEGEND}{caveat}\n", table::HEADER);
        let details: String = results.sections.iter().map(table::details).collect();
        let _ = writeln!(out, "{}\n{details}", table::DETAILS_HEADER);
    }
    let _ = write!(out, "{}{}{LEGEND}\n\n", backends(results), hosts(results));
    for section in &results.sections {
        let rejected = section.samples.iter().filter(|it| !it.errors.is_empty()).map(|it| {
            format!("{} returned errors (code: count) {:?}", it.system.name(), it.errors)
        });
        for note in section.failures.iter().chain(&section.notes).cloned().chain(rejected) {
            let _ = writeln!(out, "- {}: {note}", section.title());
        }
    }
    for (name, value) in &results.conditions {
        let _ = writeln!(out, "- {name}: {value}");
    }
    let _ = writeln!(out, "- duration: {:.1} minutes", results.seconds / 60.0);
    out
}

/// One row per back end; empty if none but the default has run.
fn backends(results: &Results) -> String {
    let figures = |variant: &str| {
        BACKEND_COLUMNS.map(|(_, experiment, metric)| {
            let section = results.section(experiment)?;
            Some((section, Figure::of_millrace(section, Durability::Synced, variant, metric)?))
        })
    };
    let has_run = |variant: &str| figures(variant).iter().any(Option::is_some);
    if !has_run(EPOLL) && !has_run(GLOMMIO) {
        return String::new();
    }
    let titles = BACKEND_COLUMNS.map(|(title, ..)| title).join(" | ");
    let mut out =
        format!("| back end, synced | {titles} |\n|---|{}\n", "--:|".repeat(BACKEND_COLUMNS.len()));
    let default = format!("{} (default)", results.default_backend);
    for (name, variant) in [(default.as_str(), PLAIN), (EPOLL, EPOLL), (GLOMMIO, GLOMMIO)] {
        if has_run(variant) {
            let cells = figures(variant).map(|it| it.map(|(_, it)| it.text()).unwrap_or_default());
            let _ = writeln!(out, "| {name} | {} |", cells.join(" | "));
        }
    }
    let limits = figures(PLAIN).map(|found| {
        let text = found.and_then(|(section, it)| Some(it.with_unit(it.limit(section)?.value)));
        text.unwrap_or_default()
    });
    out + &format!("| host's limit | {} |\n\n", limits.join(" | "))
}

/// The host's own figures over all experiments.
fn hosts(results: &Results) -> String {
    let speeds: Vec<[f64; 5]> = (results.sections.iter().filter_map(|section| section.host))
        .map(|it| {
            let (p50, p99) = (it.synced_write_p50_us, it.synced_write_p99_us);
            [p50, p99, it.sequential_write_mb_s, it.round_trip_us, it.loopback_mb_s]
        })
        .collect();
    let names = [
        ("synced 4 KiB write, p50", "µs"),
        ("synced 4 KiB write, p99", "µs"),
        ("sequential write", "MB/s"),
        ("loopback round trip, p50", "µs"),
        ("loopback bandwidth", "MB/s"),
    ];
    let mut out = "| host alone | median | range |\n|---|--:|--:|\n".to_owned();
    for (column, (name, unit)) in names.into_iter().enumerate() {
        let mut values: Vec<f64> = speeds.iter().map(|speed| speed[column]).collect();
        values.sort_by(f64::total_cmp);
        let Some(middle) = median(&values) else { return String::new() };
        let [middle, low, high] = [middle, values[0], values[values.len() - 1]].map(rounded);
        let _ = writeln!(out, "| {name} | {middle} {unit} | {low}–{high} |");
    }
    out + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::headline::results::Section;

    #[test]
    fn a_failed_experiment_keeps_its_row_and_its_reason() {
        let (mut results, mut section) =
            (Results::new(vec![], false, false), Section::new(Experiment::Unbatched, 1));
        section.fail("kafka", "the broker closed\nthe connection");
        results.sections.push(section);
        let page = page(&results);
        assert!(page.contains("| one record per request | not measured |"), "{page}");
        assert!(page.contains("kafka failed: the broker closed the connection"), "{page}");
    }
}
