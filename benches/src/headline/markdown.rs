//! The tables of a headline run, ready for `docs/reference/benchmarks.md`.

use std::fmt::Write as _;

use super::experiment::{EPOLL, Experiment, GLOMMIO, PLAIN};
use super::figure::{Figure, rounded};
use super::results::{Results, Section};
use crate::statistics::median;
use crate::systems::System;

pub const HEADER: &str = "| load | measure | Millrace | Kafka | ratio | Kafka's threads | \
    host's limit | Millrace's share |\n|---|---|--:|--:|--:|---|---|--:|";

const LEGEND: &str = "Millrace syncs before it acknowledges and Kafka does not. Percentiles come \
    from the merged histograms and other figures are medians, with the range of the rounds in \
    parentheses. The ratio is Millrace over Kafka. † marks a figure with other load on the host \
    in most windows, which includes the kernel's own I/O threads.";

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
        let rows: String = results.sections.iter().map(rows).collect();
        let _ = writeln!(out, "{HEADER}\n{rows}");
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

/// The lines of one experiment in the main table.
pub fn rows(section: &Section) -> String {
    let mut points: Vec<&str> = Vec::new();
    for sample in &section.samples {
        if !points.contains(&sample.id.point.as_str()) {
            points.push(&sample.id.point);
        }
    }
    let (mut out, mut load) = (String::new(), section.title());
    for &(label, metric, variant) in section.experiment.rows() {
        for point in &points {
            let samples = section.samples.iter().filter(|it| {
                it.system == System::Millrace && it.variant == variant && it.id.point == *point
            });
            let (millrace, kafka) =
                (Figure::of(samples, metric), Figure::of_kafka(section, metric));
            if millrace.is_none() && (kafka.is_empty() || variant != PLAIN) {
                continue;
            }
            let point = if points.len() > 1 { format!(", {point}") } else { String::new() };
            let cells = cells(section, millrace.as_ref(), &kafka).join(" | ");
            let _ = writeln!(out, "| {} | {label}{point} | {cells} |", std::mem::take(&mut load));
        }
    }
    if out.is_empty() {
        let _ = writeln!(out, "| {load} | not measured | | | | | | |");
    }
    out
}

fn cells(section: &Section, millrace: Option<&Figure<'_>>, kafka: &[Figure<'_>]) -> [String; 6] {
    let ratio = millrace.zip(kafka.first()).map(|(ours, theirs)| ours.value / theirs.value);
    let threads = match kafka {
        [] => String::new(),
        [only] => only.variant().to_owned(),
        [best, other, ..] => {
            format!("{}; {}: {}", best.variant(), other.variant(), other.with_unit(other.value))
        }
    };
    let (limit, share) = millrace.and_then(|it| limit(section, it)).unwrap_or_default();
    [
        millrace.map(Figure::text).unwrap_or_default(),
        kafka.first().map(Figure::text).unwrap_or_default(),
        ratio.filter(|ratio| ratio.is_finite()).map(rounded).unwrap_or_default(),
        threads,
        limit,
        share,
    ]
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

/// One row per back end; empty if none but the default has run.
fn backends(results: &Results) -> String {
    let figures = |variant: &str| {
        BACKEND_COLUMNS.map(|(_, experiment, metric)| {
            let section = results.section(experiment)?;
            Some((section, Figure::of_millrace(section, variant, metric)?))
        })
    };
    let has_run = |variant: &str| figures(variant).iter().any(Option::is_some);
    if !has_run(EPOLL) && !has_run(GLOMMIO) {
        return String::new();
    }
    let titles = BACKEND_COLUMNS.map(|(title, ..)| title).join(" | ");
    let mut out =
        format!("| back end | {titles} |\n|---|{}\n", "--:|".repeat(BACKEND_COLUMNS.len()));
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
    use crate::headline::experiment::durability_of;
    use crate::limits::EXAMPLE_HOST;
    use crate::sample::Sample;

    #[test]
    fn each_row_compares_with_the_thread_pools_that_are_better_for_its_metric() {
        let mut section = Section::new(Experiment::Replicated, 3);
        section.host = Some(EXAMPLE_HOST);
        for (system, variant, rate, cpu) in [
            (System::Millrace, PLAIN, 400.0, 1.0),
            (System::Kafka, "default", 200.0, 5.0),
            (System::Kafka, "fitted", 100.0, 4.0),
        ] {
            let mut sample = Sample::new(4, "maximum", system, durability_of(system));
            sample.variant = variant.to_owned();
            sample.set("MB/s in", rate);
            sample.set("CPU per GB", cpu);
            section.samples.push(sample);
        }
        let expected = "| ingest, RF 3 | throughput | 400 MB/s | 200 MB/s | 2.00 | \
            default; fitted: 100 MB/s | sequential write / 3: 500 MB/s | 80% |\n\
            |  | CPU per GB | 1.00 s | 4.00 s | 0.25 | fitted; default: 5.00 s |  |  |\n";
        assert_eq!(rows(&section), expected);
    }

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
