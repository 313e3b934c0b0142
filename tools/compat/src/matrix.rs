//! The results as a file and as a summary in `docs/reference/compatibility.md`.
//!
//! `tools/compat/results/{millrace,kafka}.json` hold the last recorded single-node runs
//! (`--update`), and `...-cluster.json` the multi-node runs. The summary has one sentence for each
//! client or suite and names only the exceptions. A failure says whether Apache Kafka passes.

use crate::args::Broker;
use crate::outcome::{Kind, Outcome, Report, Scenario};
use crate::scenarios;
use anyhow::{Context, Result};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

const PAGE: &str = "docs/reference/compatibility.md";

/// The name of the markers that delimit the summary in the docs.
fn place(nodes: usize) -> &'static str {
    if nodes > 1 { "compat-cluster" } else { "compat" }
}

/// The root of the repository.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).unwrap_or(here).to_path_buf()
}

fn results(broker: Broker, nodes: usize) -> PathBuf {
    let several = if nodes > 1 { "-cluster" } else { "" };
    root().join(format!("tools/compat/results/{}{several}.json", broker.name()))
}

fn load(file: &Path) -> Result<Vec<Report>> {
    match fs::read(file) {
        Ok(bytes) => {
            serde_json::from_slice(&bytes).with_context(|| format!("{} is corrupt", file.display()))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", file.display())),
    }
}

/// Apache Kafka's last recorded results.
pub fn reference(nodes: usize) -> Result<Vec<Report>> {
    load(&results(Broker::Kafka, nodes))
}

pub fn fails_on_kafka(reference: &[Report], report: &Report, scenario: &Scenario) -> bool {
    let kafka = reference.iter().find(|kafka| kafka.suite == report.suite);
    matches!(kafka.and_then(|kafka| kafka.outcome(&scenario.name)), Some(Outcome::Failed(_)))
}

/// Saves the results under `target/` and, with `update`, in the repository. Suites that did not run
/// keep their recorded results.
pub fn save(broker: Broker, nodes: usize, reports: &[Report], update: bool) -> Result<()> {
    let latest = root().join("target/compat");
    fs::create_dir_all(&latest)?;
    write_json(&latest.join(format!("{}.json", broker.name())), reports)?;
    if !update {
        return Ok(());
    }
    let recorded = results(broker, nodes);
    let merged = merge(load(&recorded)?, reports);
    fs::create_dir_all(recorded.parent().context("a file without a folder")?)?;
    write_json(&recorded, &merged)?;
    write_page(nodes, &load(&results(Broker::Millrace, nodes))?, &reference(nodes)?)
}

fn write_json(file: &Path, reports: &[Report]) -> Result<()> {
    let text = serde_json::to_string_pretty(reports)? + "\n";
    fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

fn merge(mut recorded: Vec<Report>, new: &[Report]) -> Vec<Report> {
    for report in new {
        match recorded.iter_mut().find(|old| old.suite == report.suite) {
            Some(old) => *old = report.clone(),
            None => recorded.push(report.clone()),
        }
    }
    recorded
}

fn write_page(nodes: usize, reports: &[Report], reference: &[Report]) -> Result<()> {
    let file = root().join(PAGE);
    let page = fs::read_to_string(&file).unwrap_or_default();
    let (first, last) =
        (format!("<!-- {}:begin -->", place(nodes)), format!("<!-- {}:end -->", place(nodes)));
    let (Some(begin), Some(end)) = (page.find(&first), page.find(&last)) else {
        eprintln!("{PAGE} has no markers for the summary: {first} and {last}");
        return Ok(());
    };
    let summary = render(&scenarios::names(nodes), reports, reference);
    let text = format!("{}{first}\n{summary}{}", &page[..begin], &page[end..]);
    fs::write(file, text).with_context(|| format!("cannot write {PAGE}"))
}

/// The scenarios, then a sentence for each client and for each list of checks.
fn render(names: &[&str], reports: &[Report], reference: &[Report]) -> String {
    let of_kind = |kind| reports.iter().filter(move |report| report.kind == kind);
    let was_run = |name: &&str| of_kind(Kind::Client).any(|it| it.outcome(name).is_some());
    let (run, not_run): (Vec<&str>, Vec<&str>) = names.iter().copied().partition(was_run);
    let mut text = format!("The {} scenarios are {}.", run.len(), quoted(&run));
    if !not_run.is_empty() {
        let _ = write!(text, " These results do not cover {}.", quoted(&not_run));
    }
    text += "\n\n";
    for report in of_kind(Kind::Client) {
        let _ = writeln!(text, "- {} {}", report.title, verdict(report, &run, reference));
    }
    text += "\n| further checks | Millrace |\n|---|---|\n";
    for report in of_kind(Kind::List) {
        let names: Vec<&str> = report.scenarios.iter().map(|it| it.name.as_str()).collect();
        let verdict = verdict(report, &names, reference).replace('|', "\\|");
        let _ = writeln!(text, "| {} | {verdict} |", report.title);
    }
    text
}

/// How many of `names` passed, and what happened to each of the others.
fn verdict(report: &Report, names: &[&str], reference: &[Report]) -> String {
    let with = |outcome: Option<&Outcome>| -> Vec<&str> {
        names.iter().copied().filter(|name| report.outcome(name) == outcome).collect()
    };
    let mut text = match with(Some(&Outcome::Passed)).len() {
        1 if names.len() == 1 => "passes.".to_owned(),
        passed if passed == names.len() => format!("passes every scenario ({passed})."),
        passed => format!("passes {passed}."),
    };
    let exceptions = [
        ("The client lacks", with(Some(&Outcome::Absent))),
        ("These results do not cover", with(None)),
    ];
    for (words, names) in exceptions.iter().filter(|(_, names)| !names.is_empty()) {
        let _ = write!(text, " {words} {}.", quoted(names));
    }
    for scenario in &report.scenarios {
        let Outcome::Failed(why) = &scenario.outcome else { continue };
        let kafka = match fails_on_kafka(reference, report, scenario) {
            true => "Apache Kafka gets the same.",
            false => "Apache Kafka passes it.",
        };
        let why = why.trim_end_matches('.').replace('\n', " ");
        let _ = write!(text, " **`{}` fails:** {why}. {kafka}", scenario.name);
    }
    text
}

fn quoted(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [only] => format!("`{only}`"),
        [first @ .., last] => format!("`{}` and `{last}`", first.join("`, `")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    #[test]
    fn a_client_gets_its_count_and_exceptions_and_a_failure_says_whether_kafka_passes() {
        let mut ours = Report::new("kafkajs", "kafkajs 2", Kind::Client);
        ours.note("produce", Ok(()));
        ours.note("headers", Err(anyhow!("lost.")));
        ours.note("crash", Err(anyhow!("slow")));
        ours.absent("zstd");
        let mut kafka = Report::new("kafkajs", "kafkajs 2", Kind::Client);
        kafka.note("headers", Ok(()));
        kafka.note("crash", Err(anyhow!("slow")));
        let text = render(&["produce", "headers", "crash", "zstd", "fence"], &[ours], &[kafka]);
        for expected in [
            "`crash` and `zstd`. These results do not cover `fence`.\n",
            "- kafkajs 2 passes 1. The client lacks `zstd`. **",
            "**`headers` fails:** lost. Apache Kafka passes it.",
            "**`crash` fails:** slow. Apache Kafka gets the same.",
        ] {
            assert!(text.contains(expected), "{expected} is not in {text}");
        }
    }

    #[test]
    fn the_page_shows_the_recorded_results() {
        let page = fs::read_to_string(root().join(PAGE)).unwrap();
        for nodes in [1, 3] {
            let recorded = load(&results(Broker::Millrace, nodes)).unwrap();
            let summary = render(&scenarios::names(nodes), &recorded, &reference(nodes).unwrap());
            assert!(page.contains(&summary), "{PAGE} should contain:\n{summary}");
        }
    }
}
