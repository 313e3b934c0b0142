//! Writes the files of a report, and writes them again from its JSON.

use std::path::Path;

use anyhow::{Context, Result};

use super::page::{html, markdown};
use super::{latency_plot, layouts, throughput_plot};
use crate::results::Results;

pub fn write_report(results: &Results, dir: &Path) -> Result<()> {
    let (name, page) = (results.name.as_str(), markdown(results));
    let plots = [latency_plot::draw(results), throughput_plot::draw(results)];
    let drawn: String = plots.iter().flatten().cloned().collect();
    let mut files = vec![
        (format!("{name}.json"), layouts::export(results)?.to_string()),
        (format!("{name}.{}", if name == "report" { "txt" } else { "md" }), page),
        (format!("{name}.html"), html(results, &drawn)),
    ];
    let images: &[&str] = match name {
        "headline" => &["latency.svg", "throughput.svg"],
        "trading" => &["trading.svg"],
        _ => &[],
    };
    files.extend(images.iter().zip(plots).filter_map(|(name, it)| Some((name.to_string(), it?))));
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    files.into_iter().try_for_each(|(name, text)| {
        let path = dir.join(name);
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    })
}

/// Writes the report of an earlier run to `dir`.
pub fn redraw(json: &Path, dir: &Path) -> Result<()> {
    let read = || layouts::import(serde_json::from_slice(&std::fs::read(json)?)?);
    let results = read().with_context(|| format!("cannot read the results {}", json.display()))?;
    println!("{}", markdown(&results));
    write_report(&results, dir)
}
