//! Latency by percentile, with logarithmic axes: one row for each load, in which
//! the two durabilities share a scale.

use super::svg::{MARGIN, Svg, WIDTH};
use crate::results::{Latencies, PAIRS, Results};

/// The styles of a panel's series, except the baseline's.
const CLASSES: [&str; 7] =
    ["millrace", "millrace dashed", "muted", "muted dashed", "host", "host dashed", "dashed"];
const NOTE: &str =
    "An overloaded broker is left out. ‡ marks a curve whose p99 is not fit to publish.";
const TICKS: [(f64, &str); 4] = [(0.5, "p50"), (0.9, "p90"), (0.99, "p99"), (0.999, "p99.9")];
const POINTS: u32 = 54;
const FIRST: f64 = TICKS[0].0;
const LAST: f64 = TICKS[TICKS.len() - 1].0;
const PANEL_HEIGHT: f64 = 140.0;
const LINE_HEIGHT: f64 = 17.0;
const AXIS_WIDTH: f64 = 52.0;

struct Series {
    name: String,
    class: String,
    latencies: Latencies,
}

type Panels = [Vec<Series>; PAIRS.len()];

/// `None` if no latency was measured.
pub fn draw(results: &Results) -> Option<String> {
    let (mut svg, mut y) = (Svg::default(), 0.0);
    let width = (WIDTH - MARGIN) / PAIRS.len() as f64;
    for (title, panels) in loads(results) {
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
    let title = "Latency by percentile; lower is better";
    (y > 0.0).then(|| svg.finish(title, y, Some(NOTE), results.is_quick))
}

/// The clients of the trading scenarios share one row for each rate.
fn loads(results: &Results) -> Vec<(String, Panels)> {
    let mut loads: Vec<(String, Panels)> = Vec::new();
    let rows = results.sections.iter().flat_map(|section| results.rows(section));
    for row in rows.filter(|row| row.metric.name.ends_with(" p99")) {
        for (panel, side) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let figure = row.figure(side, PAIRS[panel].0).filter(|it| !it.is_withheld());
            let Some((figure, system)) = figure.zip(results.sides.get(side)) else { continue };
            let (sample, what) = (figure.samples[0], row.metric.name.trim_end_matches(" p99"));
            let (title, name) = match sample.stack.zip(sample.rate) {
                Some((stack, rate)) => (format!("{rate} records/s: {what}"), stack.client()),
                None => (format!("{}, {}: {what}", row.section.title(), row.point), row.variant),
            };
            let at = loads.iter().position(|load| load.0 == title).unwrap_or_else(|| {
                loads.push((title, Panels::default()));
                loads.len() - 1
            });
            let all = &mut loads[at].1[panel];
            let earlier = all.iter().filter(|it| !it.class.ends_with("kafka")).count();
            let is_baseline = side + 1 < results.sides.len();
            let class = if is_baseline { "kafka" } else { CLASSES[earlier % CLASSES.len()] };
            let system =
                if sample.stack.is_some_and(|it| it.broker().is_none()) { "" } else { system };
            let name = format!("{system}, {name}").trim_matches([',', ' ']).to_owned();
            let name = name + if figure.is_tentative() { " ‡" } else { "" };
            all.push(Series {
                name,
                class: format!("series {class}"),
                latencies: figure.latencies(),
            });
        }
    }
    loads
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
        svg.line(&(0..=POINTS).filter_map(point).collect::<Vec<_>>(), &series.class);
        let level = bottom + 2.0 * LINE_HEIGHT + LINE_HEIGHT * index as f64;
        svg.line(&[(left, level), (left + 22.0, level)], &series.class);
        svg.text((left + 28.0, level + 4.0), "", &series.name);
    }
}
