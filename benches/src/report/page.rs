//! The text of a report, as Markdown and as HTML.

use comfy_table::{Table, presets};

use super::svg::escape;
use super::tables;
use super::tables::Cells;
use crate::results::{Results, Row, Suspicion, regression};

const LEGEND: &str = "Unsynced is Millrace's `memory` or Kafka's defaults, and synced is Millrace's \
    default or Kafka's `flush.messages=1`. Percentiles come from the merged histograms. Other \
    figures and ratios are medians, with the range of the rounds in parentheses. † marks other load \
    on the host in most windows, which includes the kernel's I/O threads. ‡ marks a percentile that \
    is not fit to publish: it has too few samples, or a window that spans no checkpoint.";
const STYLE: &str = "body{font:14px/1.5 system-ui,sans-serif;margin:2em}\
    table{border-collapse:collapse}td{padding:2px 10px;border-bottom:1px solid #ddd}\
    tr:first-child{font-weight:600}svg{display:block;max-width:100%;height:auto}";

enum Block {
    Heading(String),
    Text(String),
    Grid(Cells),
    List(Vec<String>),
}

fn blocks(results: &Results) -> Vec<Block> {
    let text = |text: &str| Block::Text(text.to_owned());
    let quick = results.is_quick.then(|| text("This is a quick check, not a measurement."));
    let mut all = Vec::from_iter(quick);
    all.extend(results.is_unfinished.then(|| text("This run has not ended.")));
    for section in &results.sections {
        all.push(Block::Heading(section.title()));
        all.extend(section.definition().map(|it| text(it.about)));
        all.push(Block::Grid(tables::of_section(results, section)));
        let rejected = section.samples.iter().filter(|it| !it.errors.is_empty()).map(|it| {
            let side = results.sides.get(it.side).map_or("", String::as_str);
            format!("{side} returned errors (code: count) {:?}", it.errors)
        });
        let notes = section.failures.iter().chain(&section.notes).cloned();
        all.push(Block::List(notes.chain(rejected).collect()));
    }
    let conditions = results.conditions.iter().map(|(name, value)| format!("{name}: {value}"));
    let duration = format!("duration: {:.1} minutes", results.seconds / 60.0);
    all.extend([Block::Heading("Conditions".to_owned()), text(LEGEND)]);
    all.push(Block::Grid(tables::of_host(results)));
    all.push(Block::List(conditions.chain([duration]).collect()));
    if results.compares_builds() && !results.is_unfinished && results.failures().is_empty() {
        let line = |(row, it): (Row<'_>, Suspicion)| {
            format!("{}, {}, {}: {}", row.section.scenario, row.point, row.metric.name, it.text())
        };
        let lines: Vec<_> = regression::suspicions(results).into_iter().map(line).collect();
        all.push(Block::Heading("Losses".to_owned()));
        all.push(if lines.is_empty() { text("None.") } else { Block::List(lines) });
    }
    all.retain(|block| match block {
        Block::Heading(_) | Block::Text(_) => true,
        Block::Grid(lines) => lines.len() > 1,
        Block::List(items) => !items.is_empty(),
    });
    all
}

pub fn markdown(results: &Results) -> String {
    let render = |block| match block {
        Block::Heading(text) => format!("## {text}\n\n"),
        Block::Text(text) => text + "\n\n",
        Block::Grid(mut lines) => {
            let mut table = Table::new();
            table.load_style(presets::ASCII_MARKDOWN).set_header(lines.remove(0)).add_rows(lines);
            format!("{table}\n\n")
        }
        Block::List(items) => format!("- {}\n\n", items.join("\n- ")),
    };
    blocks(results).into_iter().map(render).collect()
}

pub fn html(results: &Results, plots: &str) -> String {
    let tag = |name: &str, text: &String| format!("<{name}>{}</{name}>", escape(text));
    let each = |name, texts: &[String]| texts.iter().map(|it| tag(name, it)).collect::<String>();
    let render = |block| match block {
        Block::Heading(text) => tag("h2", &text),
        Block::Text(text) => tag("p", &text),
        Block::Grid(lines) => {
            let lines: Vec<_> = lines.iter().map(|cells| each("td", cells)).collect();
            format!("<table><tr>{}</table>", lines.join("<tr>"))
        }
        Block::List(items) => format!("<ul>{}</ul>", each("li", &items)),
    };
    let body: String = blocks(results).into_iter().map(render).collect();
    format!(
        "<!doctype html><meta charset=utf-8><title>Millrace benchmarks</title>\
         <style>{STYLE}</style><h1>Millrace benchmarks</h1>{body}{plots}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_scenario_keeps_its_section_and_its_reason_as_text() {
        let mut results = Results::default();
        results.section_mut("tls").fail("Kafka", &anyhow::anyhow!("it closed\n<b>"));
        assert!(markdown(&results).contains("- Kafka failed: it closed <b>\n"));
        assert!(html(&results, "").contains("<li>Kafka failed: it closed &lt;b></li>"));
    }
}
