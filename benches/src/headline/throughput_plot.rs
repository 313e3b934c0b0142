//! Throughput as bars with the range of the rounds, beside the host's limit. Each experiment has
//! its own linear scale from zero.

use super::experiment::{Experiment, PLAIN};
use super::figure::Figure;
use super::results::{Results, Section};
use super::svg::{MARGIN, Svg, WIDTH};

const PANELS: [(Experiment, &str); 4] = [
    (Experiment::Ingest, "MB/s in"),
    (Experiment::Replicated, "MB/s in"),
    (Experiment::Backlog, "MB/s out"),
    (Experiment::Unbatched, "requests/s"),
];
const BARS_LEFT: f64 = 156.0;
/// Leaves room for the longest label.
const BARS_WIDTH: f64 = WIDTH - BARS_LEFT - 230.0;
const BAR_HEIGHT: f64 = 14.0;
const BAR_STEP: f64 = 19.0;

struct Bar {
    name: String,
    class: &'static str,
    value: f64,
    range: (f64, f64),
    label: String,
}

/// `None` if no throughput was measured.
pub fn draw(results: &Results) -> Option<String> {
    let (mut svg, mut y) = (Svg::default(), 0.0);
    for (experiment, metric) in PANELS {
        let Some(section) = results.section(experiment) else { continue };
        let bars = bars(section, metric);
        let Some(highest) = bars.iter().map(|bar| bar.range.1).reduce(f64::max) else { continue };
        let mut title = section.title();
        title[..1].make_ascii_uppercase();
        svg.text((MARGIN, y + 26.0), "title", &title);
        y += 34.0;
        let x = |value: f64| BARS_LEFT + BARS_WIDTH * value / highest.max(1.0);
        for Bar { name, class, value, range: (low, high), label } in bars {
            let middle = y + BAR_HEIGHT / 2.0;
            svg.text((BARS_LEFT - 8.0, middle + 4.0), "muted end", &name);
            svg.bar((BARS_LEFT, y), (x(value) - BARS_LEFT, BAR_HEIGHT), class);
            if low < high {
                svg.line(&[(x(low), middle), (x(high), middle)], "");
                for end in [x(low), x(high)] {
                    svg.line(&[(end, middle - 3.0), (end, middle + 3.0)], "");
                }
            }
            svg.text((x(high) + 6.0, middle + 4.0), "", &label);
            y += BAR_STEP;
        }
    }
    (y > 0.0).then(|| svg.finish("Throughput; higher is better", y + 4.0, results))
}

fn bars(section: &Section, metric: &'static str) -> Vec<Bar> {
    let bar = |name: &str, class: &'static str, figure: &Figure<'_>| {
        let cost = Figure::of(figure.samples.iter().copied(), "CPU per GB");
        let cost = cost.filter(|_| metric != "requests/s");
        let cost = cost.map(|it| format!(", {} of CPU per GB", it.with_unit(it.value)));
        let label = figure.with_unit(figure.value) + &cost.unwrap_or_default();
        Bar { name: name.to_owned(), class, value: figure.value, range: figure.range, label }
    };
    let millrace = Figure::of_millrace(section, PLAIN, metric);
    let host = millrace.as_ref().and_then(|figure| {
        let limit = figure.limit(section)?;
        let (value, label) = (limit.value, figure.with_unit(limit.value));
        Some(Bar { name: limit.what, class: "host", value, range: (value, value), label })
    });
    let kafka = Figure::of_kafka(section, metric).first().map(|it| bar("Kafka", "kafka", it));
    [millrace.map(|it| bar("Millrace", "millrace", &it)), kafka, host]
        .into_iter()
        .flatten()
        .collect()
}
