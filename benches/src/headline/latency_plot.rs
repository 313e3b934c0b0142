//! Latency by percentile, with logarithmic axes: one row for each latency experiment, in which
//! the two durabilities share a scale.

use super::experiment::{Experiment, PAIRS, PLAIN, UNPRIVILEGED};
use super::figure::{Figure, Latencies};
use super::results::{Results, Section};
use super::svg::{MARGIN, Svg, WIDTH};
use crate::systems::Durability;

const ROWS: [(Experiment, &str, &str); 3] = [
    (Experiment::Latency, "produce p99", "Produce latency, 1,000 records/s"),
    (Experiment::FanOut, "end-to-end p99", "End to end, 4 MB/s to 50 consumers"),
    (Experiment::Deletion, "end-to-end p99", "End to end, 20,000 records/s, topic deleted"),
];
const TICKS: [(f64, &str); 4] = [(0.5, "p50"), (0.9, "p90"), (0.99, "p99"), (0.999, "p99.9")];
const POINTS: u32 = 54;
const FIRST: f64 = TICKS[0].0;
const LAST: f64 = TICKS[TICKS.len() - 1].0;
const PANEL_HEIGHT: f64 = 140.0;
const LINE_HEIGHT: f64 = 17.0;
const AXIS_WIDTH: f64 = 52.0;

pub struct Series {
    pub name: String,
    pub class: &'static str,
    pub latencies: Latencies,
}

/// `None` if no latency was measured.
pub fn draw(results: &Results) -> Option<String> {
    let rows = ROWS.into_iter().filter_map(|(experiment, metric, title)| {
        let section = results.section(experiment)?;
        Some((title.to_owned(), PAIRS.map(|(durability, _)| series(section, durability, metric))))
    });
    let (svg, bottom) = percentile_rows(rows)?;
    Some(svg.finish("Latency by percentile; lower is better", bottom, None, results.is_quick))
}

/// Draws titled rows with a panel for each of [`PAIRS`], and returns where they end. `None` if no
/// row has a series.
pub fn percentile_rows(
    rows: impl Iterator<Item = (String, [Vec<Series>; PAIRS.len()])>,
) -> Option<(Svg, f64)> {
    let (mut svg, mut y) = (Svg::default(), 0.0);
    let width = (WIDTH - MARGIN) / PAIRS.len() as f64;
    for (title, panels) in rows {
        let Some(legend @ 1..) = panels.iter().map(Vec::len).max() else { continue };
        svg.text((MARGIN, y + 26.0), "title", &title);
        let top = y + 54.0;
        for (index, (series, (_, pair))) in panels.iter().zip(PAIRS).enumerate() {
            let left = MARGIN + index as f64 * width;
            svg.text((left + AXIS_WIDTH, top - 8.0), "", pair);
            let sides = (left + AXIS_WIDTH, left + width - 2.0 * MARGIN);
            panel(&mut svg, sides, top, decades(&panels), series);
        }
        y = top + PANEL_HEIGHT + LINE_HEIGHT * (legend as f64 + 1.5);
    }
    (y > 0.0).then_some((svg, y))
}

fn series(section: &Section, durability: Durability, metric: &'static str) -> Vec<Series> {
    let kafka = Figure::of_kafka(section, durability, metric).into_iter().next();
    let kafka_name = match kafka.as_ref().map_or(PLAIN, Figure::variant) {
        PLAIN => "Kafka".to_owned(),
        threads => format!("Kafka, {threads} threads"),
    };
    let millrace = |variant: &str| Figure::of_millrace(section, durability, variant, metric);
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

/// The powers of ten, in microseconds, between which all curves lie.
fn decades(panels: &[Vec<Series>]) -> (f64, f64) {
    let at =
        |quantile: f64| panels.iter().flatten().filter_map(move |it| it.latencies.at(quantile));
    let low = at(FIRST).fold(1e6, f64::min).max(1.0).log10().floor();
    (low, at(LAST).fold(1.0, f64::max).log10().ceil().max(low + 1.0))
}

fn panel(
    svg: &mut Svg,
    (left, right): (f64, f64),
    top: f64,
    (low, high): (f64, f64),
    all: &[Series],
) {
    let bottom = top + PANEL_HEIGHT;
    let nines = |quantile: f64| -(1.0 - quantile).log10();
    let span = nines(LAST) - nines(FIRST);
    let x = |quantile: f64| left + (right - left) * (nines(quantile) - nines(FIRST)) / span;
    let y = |micros: f64| bottom - PANEL_HEIGHT * (micros.max(1.0).log10() - low) / (high - low);
    for decade in low as i32..=high as i32 {
        let unit = (decade / 3).min(2);
        let label =
            format!("{} {}", 10f64.powi(decade - 3 * unit), ["µs", "ms", "s"][unit as usize]);
        let level = y(10f64.powi(decade));
        svg.line(&[(left, level), (right, level)], "grid");
        svg.text((left - 6.0, level + 4.0), "muted end", &label);
    }
    for (quantile, label) in TICKS {
        svg.line(&[(x(quantile), top), (x(quantile), bottom)], "grid");
        svg.text((x(quantile), bottom + 16.0), "muted middle", label);
    }
    for (index, series) in all.iter().enumerate() {
        let point = |step: u32| {
            let nines = nines(FIRST) + span * f64::from(step) / f64::from(POINTS);
            let quantile = 1.0 - 10f64.powf(-nines);
            Some((x(quantile), y(series.latencies.at(quantile)?)))
        };
        svg.line(&(0..=POINTS).filter_map(point).collect::<Vec<_>>(), series.class);
        let level = bottom + 2.0 * LINE_HEIGHT + LINE_HEIGHT * index as f64;
        svg.line(&[(left, level), (left + 22.0, level)], series.class);
        svg.text((left + 28.0, level + 4.0), "", &series.name);
    }
}
