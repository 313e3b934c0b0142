//! The report of a trading run, ready for `docs/reference/benchmarks.md`.

use std::fmt::Write as _;

use clap::ValueEnum;

use super::Stack;
use super::results::{Curve, Point, Results};
use super::throughput::RECORD_BYTES;
use crate::headline::{Latencies, PAIRS, rounded};
use crate::statistics::median;
use crate::systems::Durability;

const LATENCY_HEADER: &str = "| records/s | durability | stack | p50 | p99 | p99.9 | p99 over p50 \
    | p50 over Kafka's | p50 beside the host | gaps between polls |\n\
    |--:|---|---|--:|--:|--:|--:|--:|---|--:|";
const LATENCY_LEGEND: &str = "Microseconds from a record's due time to its arrival at the consumer, \
    from the merged histograms, with the range of the rounds in parentheses. A stack with several \
    settings appears with the one that has the lowest p50. The last column is the share of a run that \
    passed in gaps of 250 µs or more between two polls, mostly because the host did not run the \
    client. librdkafka's threads share one CPU.";
const AERON_LEGEND: &str = " Two CPUs are not fair to Aeron, which is designed for a core per \
    thread: its driver and archive share one thread here, and so do its publisher and subscriber. \
    A message that does not wait for the archive never leaves the load's CPU, and can be read \
    before it is stored.";

pub fn page(results: &Results) -> String {
    let mut out = String::new();
    if results.is_quick {
        out.push_str("This is a quick check, not a measurement.\n\n");
    }
    let _ = write!(out, "{}{}", latency_table(results), other_table(results));
    out.push_str("† marks a figure with other load on the host in most windows.\n\n");
    for failure in &results.failures {
        let _ = writeln!(out, "- {failure}");
    }
    for (name, value) in &results.conditions {
        let _ = writeln!(out, "- {name}: {value}");
    }
    out
}

fn latency_table(results: &Results) -> String {
    let mut rows = String::new();
    for per_second in results.rates() {
        for (durability, pair) in PAIRS {
            for &stack in Stack::value_variants() {
                let point = Point { stack, durability, per_second };
                let Some(curve) = results.best(point) else { continue };
                let (rate, cells) = (rounded(per_second.into()), cells(results, point, &curve));
                let _ = writeln!(rows, "| {rate} | {pair} | {} |", cells.join(" | "));
            }
        }
    }
    let has_aeron = results.trading_windows.iter().any(|it| it.point.stack.is_aeron());
    let caveat = if has_aeron { AERON_LEGEND } else { "" };
    match rows.is_empty() {
        true => rows,
        false => format!("{LATENCY_HEADER}\n{rows}\n{LATENCY_LEGEND}{caveat}\n\n"),
    }
}

fn cells(results: &Results, point: Point, curve: &Curve<'_>) -> [String; 8] {
    let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| curve.at(quantile));
    let rounds = curve.windows.iter().filter_map(|it| Latencies::merge(&it.buckets).at(0.5));
    let noisy = curve.windows.iter().filter(|window| window.is_noisy).count();
    let paused: Vec<f64> = curve.windows.iter().filter_map(|window| window.paused).collect();
    let kafka = results.best(Point { stack: Stack::RdkafkaKafka, ..point });
    let beside_host = match point.durability {
        Durability::Memory => {
            median(&results.round_trips_us).map(|us| format!("{} round trips", rounded(p50 / us)))
        }
        Durability::Synced => {
            median(&results.synced_writes_us).map(|us| format!("a sync {:+.0} µs", p50 - us))
        }
    };
    [
        match curve.variant {
            "" => point.stack.name().to_owned(),
            variant => format!("{} ({variant})", point.stack.name()),
        },
        with_range(p50, &rounds.collect::<Vec<_>>()) + dagger(2 * noisy > curve.windows.len()),
        rounded(p99),
        rounded(p999),
        rounded(p99 / p50),
        kafka.map(|kafka| rounded(p50 / kafka.at(0.5))).unwrap_or_default(),
        beside_host.unwrap_or_default(),
        median(&paused).map(|share| format!("{:.1}%", 100.0 * share)).unwrap_or_default(),
    ]
}

fn other_table(results: &Results) -> String {
    let mut rows = String::new();
    let mut row = |what: &str, values: &[f64]| {
        if let Some(middle) = median(values) {
            let _ = writeln!(rows, "| {what} | {} |", with_range(middle, values));
        }
    };
    row("the host's polled round trip on a Unix socket, µs", &results.round_trips_us);
    row("the disk's synced write of 4 KiB, µs", &results.synced_writes_us);
    for (durability, level) in [(Durability::Memory, "memory"), (Durability::Synced, "disk")] {
        for &stack in Stack::value_variants() {
            let all = results.throughputs.iter();
            let own = all.filter(|it| (it.stack, it.durability) == (stack, durability));
            let what = format!("a burst of {RECORD_BYTES} B from one thread, records/s, `{level}`");
            let rates: Vec<f64> = own.map(|it| it.per_second).collect();
            row(&format!("{what}, {}", stack.name()), &rates);
        }
    }
    let pauses = results.resumed_ms.len();
    row(
        &format!("writes resume after a leader goes silent, ms, {pauses} times"),
        &results.resumed_ms,
    );
    if let Some(steady) = &results.steady {
        let (rate, noisy) = (rounded(steady.per_second.into()), dagger(steady.is_noisy));
        let load = format!("in {} s at {rate} records/s", steady.seconds);
        let _ = writeln!(rows, "| needless elections {load} | {}{noisy} |", steady.elections);
        let longest = rounded(steady.longest_write_ms);
        let _ = writeln!(rows, "| the longest write {load}, ms | {longest}{noisy} |");
    }
    if rows.is_empty() {
        rows
    } else {
        format!("| measure | median (range) |\n|---|--:|\n{rows}\n")
    }
}

fn with_range(value: f64, all: &[f64]) -> String {
    let low = rounded(all.iter().copied().fold(value, f64::min));
    let high = rounded(all.iter().copied().fold(value, f64::max));
    if low == high { low } else { format!("{} ({low}–{high})", rounded(value)) }
}

fn dagger(is_noisy: bool) -> &'static str {
    if is_noisy { " †" } else { "" }
}
