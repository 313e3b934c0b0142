//! `millrace cluster config list|get|set|delete`: the dynamic configuration of all nodes or of one.

use crate::connect::{Connect, Output};
use crate::examples::examples;
use crate::output::{done, json, lines, note, table};
use crate::secrets::REDACTED;
use crate::topic::pair;
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use client::{ConfigEntry, ConfigResource, Configs};
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the keys that are set, and where: in the file, for the cluster or for the node
    #[command(alias = "describe")]
    #[command(after_help = examples!("millrace cluster config list --node 1 --all"))]
    List {
        /// Include the keys that have their default value
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        scope: Scope,
    },
    /// Print the value that is in effect for a key
    #[command(after_help = examples!("millrace cluster config get message.max.bytes"))]
    Get {
        key: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// Set keys for all nodes or for one, without a restart
    #[command(after_help = examples!(
        "millrace cluster config set log.retention.ms=1d",
        "millrace cluster config set --node 1 --loggers root=DEBUG",
    ))]
    Set {
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = pair)]
        configs: Vec<(String, String)>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Remove dynamic values, so that the file's or the default ones apply again
    #[command(alias = "unset")]
    #[command(after_help = examples!("millrace cluster config delete log.retention.ms"))]
    Delete {
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(Debug, Args)]
pub struct Scope {
    /// This node (default: changes apply to all nodes, and values are read from the first live one)
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// The log levels of the node instead of its configuration
    #[arg(long, requires = "node")]
    loggers: bool,
    #[command(flatten)]
    connect: Connect,
}

impl Scope {
    fn resource(&self, node: Option<i32>) -> ConfigResource {
        match node {
            Some(node) if self.loggers => ConfigResource::BrokerLogger(node),
            Some(node) => ConfigResource::Broker(node),
            None => ConfigResource::BrokerDefaults,
        }
    }

    fn read(&self) -> Result<Vec<ConfigEntry>> {
        let mut client = self.connect.client()?;
        // Only a node knows the values of its file and the defaults.
        let node = self.node.or(client.live_nodes()?.first().map(|node| node.id));
        Ok(Configs::of(&mut client).describe(&self.resource(node))?)
    }

    fn change(&self, verb: &str, changes: &[(String, Option<String>)]) -> Result<()> {
        let resource = self.resource(self.node);
        if let Some((key, _)) = changes.iter().find(|it| crate::question::can_delete_records(&it.0))
        {
            self.connect.confirm(&format!("change {key} for {resource}"))?;
        }
        Configs::of(&mut self.connect.client()?).alter(&resource, changes, false)?;
        let keys: Vec<&str> = changes.iter().map(|(key, _)| key.as_str()).collect();
        let sentence = format!("{verb} {} for {resource}", keys.join(", "));
        done(self.connect.output, &sentence, &json!({ verb: keys, "node": self.node }))
    }
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::List { all, scope } => {
            let mut entries = scope.read()?;
            entries.retain(|entry| all || entry.source != "default");
            if scope.connect.output == Output::Json {
                return json(&entries.iter().map(as_json).collect());
            }
            let row = |it: &ConfigEntry| vec![it.name.clone(), it.source.to_owned(), shown(it)];
            let (advanced, others): (Vec<_>, Vec<_>) =
                entries.iter().partition(|it| is_advanced(it));
            table(&["key", "source", "value"], others.into_iter().map(row))?;
            if advanced.is_empty() {
                return Ok(());
            }
            lines([""])?;
            table(&["advanced key", "source", "value"], advanced.into_iter().map(row))
        }
        Command::Get { key, scope } => {
            let entry = scope.read()?.into_iter().find(|entry| entry.name == key);
            let entry = entry.with_context(|| {
                format!(
                    "there is no key {key}; `millrace cluster config list --all` shows all keys"
                )
            })?;
            match scope.connect.output {
                Output::Json => json(&as_json(&entry)),
                Output::Table => lines([shown(&entry)]),
            }
        }
        Command::Set { mut configs, scope } => {
            crate::units::convert_configs(&mut configs)?;
            // As in Kafka, a node stores any key, so a mistake would go unnoticed.
            for (key, _) in configs.iter().filter(|(key, _)| !scope.loggers && !is_broker_key(key))
            {
                if config::topic_key(key).is_some() {
                    bail!("{key} is a topic key; use `millrace topic alter TOPIC --config`");
                }
                note(&format!("millrace: {key} is not a known key and may have no effect"));
            }
            let changes = configs.into_iter().map(|(key, value)| (key, Some(value)));
            scope.change("set", &changes.collect::<Vec<_>>())
        }
        Command::Delete { keys, scope } => {
            scope.change("deleted", &keys.into_iter().map(|key| (key, None)).collect::<Vec<_>>())
        }
    }
}

fn is_broker_key(key: &str) -> bool {
    key.starts_with("listener.name.") || config::broker_key(key).is_some()
}

fn is_advanced(entry: &ConfigEntry) -> bool {
    config::broker_key(&entry.name).is_some_and(|key| key.advanced)
}

fn shown(entry: &ConfigEntry) -> String {
    let missing = if entry.is_sensitive { REDACTED } else { "-" };
    entry.value.clone().unwrap_or(missing.to_owned())
}

fn as_json(entry: &ConfigEntry) -> Value {
    json!({
        "key": entry.name,
        "value": entry.value,
        "source": entry.source,
        "sensitive": entry.is_sensitive,
        "read_only": entry.is_read_only,
        "advanced": is_advanced(entry),
    })
}
