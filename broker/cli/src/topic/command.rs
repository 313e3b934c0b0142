//! Creates and deletes topics, each with a request of its own.

use super::selection::Selection;
use crate::connect::{Connect, Output};
use crate::output::{lines, note};
use anyhow::{Result, bail};
use client::NewTopic;
use serde_json::{Value, json};

/// What happens to one topic.
pub enum Command<'a> {
    Create { topic: NewTopic, connect: &'a Connect },
    Delete { topic: String, connect: &'a Connect },
    PreviewDelete { topic: String, connect: &'a Connect },
}

/// `key=value`.
pub fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("`{text}` is not key=value")),
    }
}

pub fn warn_of_two_replicas(topic: &str) {
    note(&format!(
        "warning: replication factor 2 survives no stopped node: {}; with three brokers, run \
         `millrace topic alter {topic} --replication 3`",
        config::TWO_REPLICAS_RISK
    ));
}

/// Runs the command of each resolved topic, and prints the results.
pub fn run_each<'a>(
    selection: &Selection,
    connect: &Connect,
    command: impl Fn(String) -> Command<'a>,
) -> Result<()> {
    let print = |results: Vec<(String, Value)>| match connect.output {
        Output::Json => selection.print_json(results.into_iter().map(|(_, value)| value)),
        Output::Table => lines(results.into_iter().map(|(sentence, _)| sentence)),
    };
    selection.each(|topic| run(command(topic.to_owned())), print)
}

/// Returns the result as a sentence and as JSON.
fn run(command: Command<'_>) -> Result<(String, Value)> {
    match command {
        Command::Create { topic, connect } => {
            if connect.client()?.create_topic_reporting_factor(&topic)? == Some(2) {
                warn_of_two_replicas(&topic.name);
            }
            Ok((format!("created topic {}", topic.name), json!({"created": topic.name})))
        }
        Command::Delete { topic, .. } | Command::PreviewDelete { topic, .. }
            if topic == "__consumer_offsets" =>
        {
            bail!("{topic} holds the committed offsets of all groups; delete groups instead")
        }
        Command::Delete { topic, connect } => {
            let mut report = json!({"deleted": topic});
            if let Some(loss) = crate::deletions::delete_topic(&mut connect.client()?, &topic)? {
                report["loss"] = loss.into();
            }
            Ok((format!("deleted topic {topic}"), report))
        }
        Command::PreviewDelete { topic, connect } => {
            connect.client()?.describe_topic(&topic)?;
            Ok((format!("would delete topic {topic}"), json!({"deleted": topic, "dry_run": true})))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::pair;

    #[test]
    fn a_pair_has_a_key_and_may_have_an_empty_value_or_further_signs() {
        assert_eq!(pair("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(pair("a="), Ok(("a".to_owned(), String::new())));
        assert!(pair("a").is_err() && pair("=b").is_err());
    }
}
