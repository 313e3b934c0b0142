//! Stands in for `full` in a build without that cargo feature, and rejects the commands, config keys
//! and data that need it. Runs in the main thread, before the node writes anything.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser;
use config::NodeConfig;
use context::{Message, NodeContext};
use runtime::shards::Mailbox;

use super::args::Args;
use super::run_node::report_failure;
use super::startup;
use crate::node::StoredNode;

pub const AFTER_HELP: &str =
    "This build lacks the cargo feature `full`, which has the client commands.";
const LACKING: &str = "the cargo feature `full`, which this build lacks";
const REMEDY: &str = "build Millrace with its default features";
const KEY_PREFIXES: [&str; 6] = [
    "millrace.backup.",
    "millrace.console.",
    "millrace.gateway.",
    "millrace.registry.",
    "millrace.remote.",
    "remote.log.storage.system.enable",
];
const TOPICS_NAMED_MAX: usize = 20;

/// Rejects a command that this build does not know; returns the exit code.
pub fn run(words: Vec<String>, (): ()) -> i32 {
    let name = &words[0];
    report_failure(&format!("no command {name:?}; client commands need {LACKING}; {REMEDY}"));
    2
}

pub(super) fn parse() -> Result<(Args, ()), ExitCode> {
    Ok((Args::parse(), ()))
}

/// Accepts an empty or default value, so that a file can turn a service off explicitly.
pub fn check_config(config: &NodeConfig) -> Result<(), String> {
    let rejected = config::broker_keys().filter(|key| {
        let value = config.values.set_value(key.name).filter(|value| !value.is_empty());
        KEY_PREFIXES.iter().any(|prefix| key.name.starts_with(prefix))
            && value
                .is_some_and(|value| !key.default.is_some_and(|it| it.eq_ignore_ascii_case(value)))
    });
    match Vec::from_iter(rejected.map(|key| key.name)).join(", ") {
        keys if keys.is_empty() => Ok(()),
        keys => Err(format!("these keys need {LACKING}: {keys}; remove them, or {REMEDY}")),
    }
}

/// Rejects a node with topics that depend on an object store.
pub fn check_data(config: &NodeConfig) -> Result<(), String> {
    let stored = startup::on_one_shard(config, |config| async move {
        // The start reports unreadable data, or repairs it from another drive.
        Ok(StoredNode::read(&config).await.ok().flatten().map(|stored| stored.image))
    })?;
    let topics = stored.iter().flat_map(|image| image.topics());
    let tiered = Vec::from_iter(
        topics
            .filter(|it| it.overrides.is_tiered() || it.overrides.is_backed_up() == Some(true))
            .map(|it| &*it.name),
    );
    if tiered.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{} has {} tiered or backed-up topic(s) that need {LACKING}: {}; {REMEDY}",
        config.data_dir.display(),
        tiered.len(),
        tiered[..tiered.len().min(TOPICS_NAMED_MAX)].join(", "),
    ))
}

pub fn check_ports(_: &Arc<NodeContext>, _is_running: bool) -> Result<(), String> {
    Ok(())
}

pub fn dev_properties(_: &Path, _has_usual_ports: bool, _set: &[String]) -> String {
    String::new()
}

pub fn start(_: &Arc<NodeContext>) -> Result<Option<tiering::StoreClient>, String> {
    Ok(None)
}

pub fn attach(_: &Mailbox<Message>) {}

pub fn address_line() -> &'static str {
    ""
}
