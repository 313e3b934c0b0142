//! `millrace link reverse`.

use super::command::NewLink;
use super::wait::until_possible;
use crate::command::Output;
use crate::output::{json, lines, note, table};
use crate::position::duration;
use anyhow::{Result, bail};
use clap::Args;
use client::{Links, OffsetRange, Reversal, ReversalOptions, ReversalState, SiteDifference};
use serde_json::{Value, json};
use std::time::Duration;

/// Three steps suffice, unless other operators or the source keep changing the result.
const STEPS_MAX: usize = 20;

#[derive(Debug, Args)]
pub struct Reverse {
    #[command(flatten)]
    link: NewLink,
    /// Only report what would happen
    #[arg(long)]
    dry_run: bool,
    /// Discard this cluster's records that the source never copied
    #[arg(long)]
    allow_data_loss: bool,
    /// How long each step waits for open transactions and unavailable partitions
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "60s")]
    timeout: Duration,
}

impl Reverse {
    pub(super) fn run(self) -> Result<()> {
        let (settings, definition) = (self.link.settings()?, &self.link.definition);
        let (name, mut client) = (&definition.name, definition.connect.client()?);
        let mut options = ReversalOptions::default();
        (options.is_dry_run, options.allows_data_loss) = (self.dry_run, self.allow_data_loss);
        if !self.dry_run {
            definition.connect.confirm(&format!("turn topics into mirrors of link {name}"))?;
        }
        for _ in 0..STEPS_MAX {
            let step = || Links::of(&mut client).reverse(name, &settings, &options);
            let report = until_possible(self.timeout, step, |reason| {
                format!("link {name} is not reversed: {reason}. Run the command again")
            })?;
            if let Some(obstacle) = &report.obstacle {
                print(name, &report, definition.connect.output, None)?;
                bail!("link {name} cannot be reversed: {obstacle}");
            }
            let sentence = match report.state {
                ReversalState::Stopped => {
                    note("the topics are read-only now; comparing them again");
                    continue;
                }
                ReversalState::Unconfirmed => {
                    // Printed before it is confirmed, so that it survives an interruption.
                    for OffsetRange { topic, partition, first, last, .. } in &report.lost {
                        note(&format!(
                            "discarding offsets {first} to {last} of {topic}-{partition}"
                        ));
                    }
                    options.digest = Some(report.digest);
                    continue;
                }
                ReversalState::Refused => {
                    print(name, &report, definition.connect.output, None)?;
                    bail!(refusal(name, &report));
                }
                ReversalState::Planned => "dry run: nothing was changed".to_owned(),
                ReversalState::Reversed if report.topics.is_empty() => {
                    format!("link {name} is reversed already")
                }
                ReversalState::Reversed => format!("reversed link {name}"),
            };
            return print(name, &report, definition.connect.output, Some(sentence));
        }
        bail!("link {name} is not reversed: its topics keep changing. Run the command again")
    }
}

fn refusal(name: &str, report: &Reversal) -> String {
    let state = match report.is_stopped {
        true => format!("The topics stay read-only until then, or until `link delete {name}`"),
        false => "Nothing was changed".to_owned(),
    };
    format!(
        "{} partition(s) hold records that the source never copied. Save them with `millrace \
         consume`, and run the command again with --allow-data-loss. {state}",
        report.lost.chunk_by(|a, b| (&a.topic, a.partition) == (&b.topic, b.partition)).count()
    )
}

fn print(name: &str, report: &Reversal, output: Output, sentence: Option<String>) -> Result<()> {
    if output == Output::Json {
        let topic = |(topic, action): &(String, String)| json!({"topic": topic, "action": action});
        return json(&json!({
            "link": name,
            "reversed": report.state == ReversalState::Reversed,
            "topics": report.topics.iter().map(topic).collect::<Vec<_>>(),
            "lost": report.lost.iter().map(range_json).collect::<Vec<_>>(),
            "expired": report.expired.iter().map(range_json).collect::<Vec<_>>(),
            "obstacle": report.obstacle,
            "differences": report.differences.iter().map(difference_json).collect::<Vec<_>>(),
            "unlisted_differences": report.unlisted_differences,
        }));
    }
    if !report.topics.is_empty() {
        let rows = report.topics.iter().map(|(topic, action)| vec![topic.clone(), action.clone()]);
        table(&["topic", "action"], rows)?;
    }
    for (heading, ranges) in [
        ("never copied to the source:", &report.lost),
        ("copied, and deleted in the source since:", &report.expired),
    ] {
        if !ranges.is_empty() {
            lines(["", heading])?;
            table(&["topic", "partition", "first", "last"], ranges.iter().map(range_row))?;
        }
    }
    if !report.differences.is_empty() {
        lines(["", "other differences, and what happens to them here:"])?;
        let rows = report.differences.iter().map(difference_row);
        table(&["kind", "name", "here", "source", "action"], rows)?;
    }
    if report.unlisted_differences > 0 {
        lines([format!("and {} more", report.unlisted_differences)])?;
    }
    lines(sentence)
}

fn difference_row(it: &SiteDifference) -> Vec<String> {
    let [here, source] = [&it.here, &it.source].map(|it| it.as_deref().unwrap_or("-"));
    [&it.kind, &it.name, here, source, &it.action].map(str::to_owned).into()
}

fn difference_json(it: &SiteDifference) -> Value {
    let SiteDifference { kind, name, here, source, action, .. } = it;
    json!({"kind": kind, "name": name, "here": here, "source": source, "action": action})
}

fn range_row(it: &OffsetRange) -> Vec<String> {
    vec![it.topic.clone(), it.partition.to_string(), it.first.to_string(), it.last.to_string()]
}

fn range_json(it: &OffsetRange) -> Value {
    json!({
        "topic": it.topic,
        "partition": it.partition,
        "first_offset": it.first,
        "last_offset": it.last,
    })
}
