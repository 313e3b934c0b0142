//! `millrace topic create|list|describe|alter|trim|delete`.

use super::{alter, describe, trim};
use crate::connect::Connect;
use crate::examples::examples;
use crate::output::done;
use anyhow::{Result, bail};
use clap::Subcommand;
use client::NewTopic;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a topic
    #[command(after_help = examples!(
        "millrace topic create users --partitions 6 --config cleanup.policy=compact",
    ))]
    Create {
        topic: String,
        /// Number of partitions (default: the broker's num.partitions)
        #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Replication factor (default: the broker's default.replication.factor)
        #[arg(short, long, value_parser = clap::value_parser!(i16).range(1..))]
        replication: Option<i16>,
        /// A topic configuration; may be repeated
        #[arg(short, long = "config", value_name = "KEY=VALUE", value_parser = pair)]
        configs: Vec<(String, String)>,
        #[command(flatten)]
        connect: Connect,
    },
    /// List all topics
    #[command(after_help = examples!("millrace topic list --internal"))]
    List {
        /// Include internal topics
        #[arg(long)]
        internal: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Show the partitions, offsets, sizes and configuration of a topic
    #[command(after_help = examples!("millrace topic describe orders -o json"))]
    Describe {
        topic: String,
        #[command(flatten)]
        connect: Connect,
    },
    /// Change the configuration, partition count or replication factor of a topic
    #[command(after_help = examples!(
        "millrace topic alter orders --config retention.ms=86400000 --partitions 12",
        "millrace topic alter orders --replication 3 --dry-run",
    ))]
    Alter(alter::Args),
    /// Delete the oldest records of a topic
    #[command(after_help = examples!(
        "millrace topic trim orders --before -7d",
        "millrace topic trim orders --before 1000 --partition 0",
    ))]
    Trim(trim::Args),
    /// Delete a topic with all its records
    #[command(after_help = examples!("millrace topic delete orders"))]
    Delete {
        topic: String,
        #[command(flatten)]
        connect: Connect,
    },
}

/// `key=value`.
pub fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("`{text}` is not key=value")),
    }
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Create { topic, partitions, replication, configs, connect } => {
            let new = NewTopic { name: topic.clone(), partitions, replication, configs };
            connect.client()?.create_topic(&new)?;
            done(connect.output, &format!("created topic {topic}"), &json!({"created": topic}))
        }
        Command::List { internal, connect } => {
            let mut client = connect.client()?;
            crate::health_report::use_current_node(&mut client)?;
            let mut topics = client.topics()?;
            topics.retain(|topic| internal || !topic.internal);
            describe::print_list(&topics, connect.output)
        }
        Command::Describe { topic, connect } => describe::run(&topic, &connect),
        Command::Alter(args) => alter::run(&args),
        Command::Trim(args) => trim::run(&args),
        Command::Delete { topic, .. } if topic == "__consumer_offsets" => {
            bail!("{topic} holds the committed offsets of all groups; delete groups instead")
        }
        Command::Delete { topic, connect } => {
            connect.confirm(&format!("delete topic {topic}"))?;
            connect.client()?.delete_topic(&topic)?;
            done(connect.output, &format!("deleted topic {topic}"), &json!({"deleted": topic}))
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
