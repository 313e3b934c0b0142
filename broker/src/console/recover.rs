//! `millrace recover`: reports what is lost if one node continues without all others, and writes
//! the marker that makes it do so.
//!
//! Works on the data directory of a stopped node. `node/lost_majority.rs` describes the next start.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a command in the process's main thread; one shard reads the directory for it"
)]

use std::sync::{Arc, Mutex};

use config::NodeConfig;

use super::args::RecoverArgs;
use super::run_node::{lock, read_config, refuse};
use crate::node::{Survey, give_up_others, survey};

/// Runs the command; returns the exit code.
pub fn run(args: RecoverArgs) -> i32 {
    match recover(&args) {
        Ok(true) => 0,
        Ok(false) => 1,
        Err(sentence) => refuse(&sentence),
    }
}

fn recover(args: &RecoverArgs) -> Result<bool, String> {
    let config = read_config(&args.config, &args.set)?;
    if !config.data_dir.is_dir() {
        return Err(format!("{} is not the data directory of a node", config.data_dir.display()));
    }
    let _lock = lock(&config.data_dir)?;
    let survey = look(&config, args.yes_lose_data)?;
    cli::say(&survey);
    if survey.is_alone() {
        return Err("the cluster has no other nodes to abandon; nothing was changed".to_owned());
    }
    if !args.yes_lose_data {
        cli::say("nothing was changed; to continue without those nodes, add --yes-lose-data");
        return Ok(false);
    }
    cli::say("done: at its next start, this node continues without those nodes");
    Ok(true)
}

/// Reads the directory. Writes the marker if `give_up` is set and there are other nodes.
fn look(config: &NodeConfig, give_up: bool) -> Result<Survey, String> {
    let found: Arc<Mutex<Option<Result<Survey, String>>>> = Arc::default();
    let io_backend = super::run_node::io_backend(config);
    let options = runtime::shards::Options {
        io_backend,
        count: 1,
        name: "recover".into(),
        ..Default::default()
    };
    let (config, put) = (config.clone(), found.clone());
    let main = move |_: runtime::shards::Context<()>| {
        let (config, put) = (config.clone(), put.clone());
        async move {
            let looked = async {
                let survey = survey(&config).await?;
                if give_up && !survey.is_alone() {
                    give_up_others(&config).await?;
                }
                Ok(survey)
            };
            let looked = looked.await.map_err(|e: crate::node::BootError| e.to_string());
            *put.lock().expect("the lock is never poisoned") = Some(looked);
        }
    };
    runtime::shards::run(options, main).map_err(|e| e.to_string())?;
    let looked = found.lock().expect("the lock is never poisoned").take();
    looked.unwrap_or_else(|| Err("the directory could not be read".to_owned()))
}
