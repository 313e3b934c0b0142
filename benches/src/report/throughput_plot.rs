//! Throughput as bars with the range of the rounds, beside the host's limit. Each row has its own
//! linear scale from zero, which its two durabilities share.

use super::svg::{MARGIN, Svg, WIDTH};
use crate::limits::Limit;
use crate::results::{PAIRS, Results, Row};
use crate::systems::Durability;

const NAME_WIDTH: f64 = 60.0;
/// Room for the longest label.
const LABEL_WIDTH: f64 = 180.0;
const BAR_HEIGHT: f64 = 14.0;
const BAR_STEP: f64 = 18.0;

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
    let rows = results.sections.iter().flat_map(|section| results.rows(section));
    for row in rows.filter(|row| row.metric.unit.ends_with("/s") && row.variant.is_empty()) {
        let panels = PAIRS.map(|(durability, pair)| (pair, bars(results, row, durability)));
        let ends = panels.iter().flat_map(|(_, bars)| bars).map(|bar| bar.range.1);
        let Some(highest) = ends.reduce(f64::max) else { continue };
        let title = format!("{}, {}: {}", row.section.title(), row.point, row.metric.name);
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

fn bars(results: &Results, row: Row<'_>, durability: Durability) -> Vec<Bar> {
    let (mut bars, mut host) = (Vec::new(), None);
    for ((side, name), class) in results.sides.iter().enumerate().rev().zip(["millrace", "kafka"]) {
        let Some(it) = row.figure(side, durability).filter(|it| !it.is_withheld()) else {
            continue;
        };
        let (name, label) = (name.clone(), it.with_unit(it.value));
        bars.push(Bar { name, class, value: it.value, range: it.range, label });
        host = it.limit(row.section).map(|Limit { what, value, .. }| {
            let label =
                format!("{}, {}", it.with_unit(value), what.replace("sequential write", "disk"));
            Bar { name: "limit".to_owned(), class: "host", value, range: (value, value), label }
        });
    }
    bars.into_iter().chain(host).collect()
}

impl Bar {
    fn draw(&self, svg: &mut Svg, (left, top): (f64, f64), scale: f64) {
        let middle = top + BAR_HEIGHT / 2.0;
        let (low, high) = (left + self.range.0 * scale, left + self.range.1 * scale);
        svg.text((left - 8.0, middle + 4.0), "muted end", &self.name);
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
