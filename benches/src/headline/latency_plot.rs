//! Latency by percentile, with logarithmic axes: one panel for each latency experiment.

use super::experiment::{Experiment, PLAIN, UNPRIVILEGED};
use super::figure::{Figure, Latencies};
use super::results::Results;
use super::svg::{MARGIN, Svg, WIDTH};

const PANELS: [(Experiment, &str, &str); 2] = [
    (Experiment::Latency, "produce p99", "Produce latency, 1,000 records/s"),
    (Experiment::Deletion, "end-to-end p99", "End to end, 20,000 records/s, topic deleted"),
];
const TICKS: [(f64, &str); 4] = [(0.5, "p50"), (0.9, "p90"), (0.99, "p99"), (0.999, "p99.9")];
const POINTS: u32 = 54;
const TOP: f64 = 44.0;
const BOTTOM: f64 = 270.0;
const LINE_HEIGHT: f64 = 17.0;
const AXIS_WIDTH: f64 = 52.0;

struct Series {
    name: String,
    class: &'static str,
    latencies: Latencies,
}

/// `None` if no latency was measured.
pub fn draw(results: &Results) -> Option<String> {
    let panels = PANELS.iter().map(|(it, metric, title)| (*title, series(results, *it, metric)));
    let panels: Vec<_> = panels.filter(|(_, series)| !series.is_empty()).collect();
    let mut svg = Svg::default();
    let width = (WIDTH - MARGIN) / panels.len().max(1) as f64;
    for (index, (title, series)) in panels.iter().enumerate() {
        let left = MARGIN + index as f64 * width;
        svg.text((left, 26.0), "title", title);
        panel(&mut svg, (left + AXIS_WIDTH, left + width - 2.0 * MARGIN), series);
    }
    let legend = panels.iter().map(|(_, series)| series.len()).max().unwrap_or(0);
    let bottom = BOTTOM + LINE_HEIGHT * (legend as f64 + 1.5);
    let title = "Latency by percentile; lower is better";
    (!panels.is_empty()).then(|| svg.finish(title, bottom, results))
}

fn series(results: &Results, experiment: Experiment, metric: &'static str) -> Vec<Series> {
    let Some(section) = results.section(experiment) else { return vec![] };
    let kafka = Figure::of_kafka(section, metric).into_iter().next();
    let kafka_name = match kafka.as_ref().map_or(PLAIN, Figure::variant) {
        PLAIN => "Kafka".to_owned(),
        threads => format!("Kafka, {threads} threads"),
    };
    let millrace = |variant: &str| Figure::of_millrace(section, variant, metric);
    let all = [
        (kafka_name, "series kafka", kafka),
        ("Millrace, unprivileged".to_owned(), "series millrace dashed", millrace(UNPRIVILEGED)),
        ("Millrace".to_owned(), "series millrace", millrace(PLAIN)),
    ];
    let measured = |(name, class, figure): (String, &'static str, Option<Figure<'_>>)| {
        Some(Series { name, class, latencies: figure?.latencies() })
    };
    all.into_iter().filter_map(measured).collect()
}

fn panel(svg: &mut Svg, (left, right): (f64, f64), all: &[Series]) {
    let (first, last) = (TICKS[0].0, TICKS[TICKS.len() - 1].0);
    let nines = |quantile: f64| -(1.0 - quantile).log10();
    let span = nines(last) - nines(first);
    let x = |quantile: f64| left + (right - left) * (nines(quantile) - nines(first)) / span;
    let at = |quantile: f64| all.iter().filter_map(move |series| series.latencies.at(quantile));
    let low = at(first).fold(1e6, f64::min).max(1.0).log10().floor();
    let high = at(last).fold(1.0, f64::max).log10().ceil().max(low + 1.0);
    let y = |micros: f64| BOTTOM - (BOTTOM - TOP) * (micros.max(1.0).log10() - low) / (high - low);
    for decade in low as i32..=high as i32 {
        let unit = (decade / 3).min(2);
        let label =
            format!("{} {}", 10f64.powi(decade - 3 * unit), ["µs", "ms", "s"][unit as usize]);
        let level = y(10f64.powi(decade));
        svg.line(&[(left, level), (right, level)], "grid");
        svg.text((left - 6.0, level + 4.0), "muted end", &label);
    }
    for (quantile, label) in TICKS {
        svg.line(&[(x(quantile), TOP), (x(quantile), BOTTOM)], "grid");
        svg.text((x(quantile), BOTTOM + 16.0), "muted middle", label);
    }
    for (index, series) in all.iter().enumerate() {
        let point = |step: u32| {
            let nines = nines(first) + span * f64::from(step) / f64::from(POINTS);
            let quantile = 1.0 - 10f64.powf(-nines);
            Some((x(quantile), y(series.latencies.at(quantile)?)))
        };
        svg.line(&(0..=POINTS).filter_map(point).collect::<Vec<_>>(), series.class);
        let level = BOTTOM + 2.0 * LINE_HEIGHT + LINE_HEIGHT * index as f64;
        svg.line(&[(left, level), (left + 22.0, level)], series.class);
        svg.text((left + 28.0, level + 4.0), "", &series.name);
    }
}
