//! Throughput as bars with the range of the rounds, beside the host's limit. Each row has its own
//! linear scale from zero, which its two durabilities share.

use super::experiment::{Experiment, PAIRS, PLAIN, default_durability};
use super::figure::Figure;
use super::results::{Results, Section};
use super::svg::{MARGIN, Svg, WIDTH};
use crate::systems::{Durability, System};

/// The experiment, its metric, and the end of the title.
const ROWS: [(Experiment, &str, &str); 8] = [
    (Experiment::Unbatched, "requests/s", ""),
    (Experiment::Ingest, "MB/s in", ""),
    (Experiment::Replicated, "MB/s in", ""),
    (Experiment::Tls, "MB/s in", ""),
    (Experiment::Transactions, "transactions/s", ""),
    (Experiment::Backlog, "MB/s out", " from the page cache"),
    (Experiment::Backlog, "MB/s out, first read", ", first after writing"),
    (Experiment::Backlog, "MB/s out, cold", ", cold from the disk"),
];
const MEASURED_ONCE: &str = "measured once: reads do not depend on durability";
const NAME_WIDTH: f64 = 60.0;
/// Room for the longest label.
const LABEL_WIDTH: f64 = 180.0;
const BAR_HEIGHT: f64 = 14.0;
const BAR_STEP: f64 = 18.0;

struct Bar {
    name: &'static str,
    class: &'static str,
    value: f64,
    range: (f64, f64),
    label: String,
}

/// `None` if no throughput was measured.
pub fn draw(results: &Results) -> Option<String> {
    let (mut svg, mut y) = (Svg::default(), 0.0);
    for (experiment, metric, suffix) in ROWS {
        let Some(section) = results.section(experiment) else { continue };
        let panels = match experiment.is_measured_once() {
            true => vec![(MEASURED_ONCE, bars(section, metric, default_durability))],
            false => PAIRS.map(|(it, pair)| (pair, bars(section, metric, |_| it))).into(),
        };
        let ends = panels.iter().flat_map(|(_, bars)| bars).map(|bar| bar.range.1);
        let Some(highest) = ends.reduce(f64::max) else { continue };
        let mut title = section.title() + suffix;
        title[..1].make_ascii_uppercase();
        svg.text((MARGIN, y + 24.0), "title", &title);
        let (top, width) = (y + 46.0, (WIDTH - MARGIN) / panels.len() as f64);
        let scale = (width - NAME_WIDTH - LABEL_WIDTH) / highest.max(1.0);
        for (index, (heading, bars)) in panels.iter().enumerate() {
            let left = MARGIN + NAME_WIDTH + index as f64 * width;
            svg.text((left, top - 5.0), "muted", heading);
            for (line, bar) in bars.iter().enumerate() {
                bar.draw(&mut svg, (left, top + BAR_STEP * line as f64), scale);
            }
            y = y.max(top + BAR_STEP * bars.len() as f64);
        }
    }
    (y > 0.0).then(|| svg.finish("Throughput; higher is better", y + 4.0, None, results.is_quick))
}

fn bars(
    section: &Section,
    metric: &'static str,
    durability_of: impl Fn(System) -> Durability,
) -> Vec<Bar> {
    let bar = |name, class, figure: &Figure<'_>| {
        let cost = Figure::of(figure.samples.iter().copied(), "CPU per GB");
        let cost = cost.filter(|_| matches!(metric, "MB/s in" | "MB/s out"));
        let cost = cost.map(|it| format!(", CPU {}/GB", it.with_unit(it.value)));
        let label = figure.with_unit(figure.value) + &cost.unwrap_or_default();
        Bar { name, class, value: figure.value, range: figure.range, label }
    };
    let millrace = Figure::of_millrace(section, durability_of(System::Millrace), PLAIN, metric);
    let host = millrace.as_ref().and_then(|figure| {
        let limit = figure.limit(section)?;
        let what = limit.what.replace("sequential write", "disk");
        let (value, label) = (limit.value, format!("{}, {what}", figure.with_unit(limit.value)));
        Some(Bar { name: "limit", class: "host", value, range: (value, value), label })
    });
    let kafka = Figure::of_kafka(section, durability_of(System::Kafka), metric);
    let kafka = kafka.first().map(|it| bar("Kafka", "kafka", it));
    let millrace = millrace.map(|it| bar("Millrace", "millrace", &it));
    [millrace, kafka, host].into_iter().flatten().collect()
}

impl Bar {
    fn draw(&self, svg: &mut Svg, (left, top): (f64, f64), scale: f64) {
        let middle = top + BAR_HEIGHT / 2.0;
        let (low, high) = (left + self.range.0 * scale, left + self.range.1 * scale);
        svg.text((left - 8.0, middle + 4.0), "muted end", self.name);
        svg.bar((left, top), (self.value * scale, BAR_HEIGHT), self.class);
        if low < high {
            svg.line(&[(low, middle), (high, middle)], "");
            for end in [low, high] {
                svg.line(&[(end, middle - 3.0), (end, middle + 3.0)], "");
            }
        }
        svg.text((high + 6.0, middle + 4.0), "", &self.label);
    }
}
