//! `millrace recover`: reports what is lost if one node continues without all others, and writes
//! the marker that makes it do so.
//!
//! Works on the data directory of a stopped node. `broker/millrace/src/node/lost_majority.rs` describes the next start.
#![allow(clippy::disallowed_methods, reason = "a command in the process's main thread")]

use config::NodeConfig;

use super::args::RecoverArgs;
use super::run_node::{lock, report_failure};
use super::{config_file, startup};
use crate::node::{RecoveryReport, abandon_other_nodes, survey};

/// Runs the command; returns the exit code.
pub fn run(args: RecoverArgs) -> i32 {
    match recover(&args) {
        Ok(true) => 0,
        Ok(false) => 1,
        Err(message) => report_failure(&message),
    }
}

fn recover(args: &RecoverArgs) -> Result<bool, String> {
    let (text, settings) = startup::read_sources(&args.sources)?;
    let (config, _) = config_file::load(&text, &settings.overrides, false)?;
    if !config.data_dir.is_dir() {
        return Err(format!("{} is not the data directory of a node", config.data_dir.display()));
    }
    let _lock = lock(&config.data_dir)?;
    let survey = inspect(&config, args.allow_data_loss)?;
    super::logs::print_result(&survey);
    if survey.is_alone() {
        return Err("the cluster has no other nodes to abandon; nothing was changed".to_owned());
    }
    if !args.allow_data_loss {
        super::logs::print_result(
            "nothing was changed; to continue without those nodes, add --allow-data-loss",
        );
        return Ok(false);
    }
    super::logs::print_result("done: at its next start, this node continues without those nodes");
    Ok(true)
}

/// Reads the directory. Writes the marker if `abandon` is set and there are other nodes.
fn inspect(config: &NodeConfig, abandon: bool) -> Result<RecoveryReport, String> {
    startup::on_one_shard(config, move |config| async move {
        let survey = survey(&config).await?;
        if abandon && !survey.is_alone() {
            abandon_other_nodes(&config).await?;
        }
        Ok(survey)
    })
}
