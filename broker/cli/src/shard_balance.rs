//! The second phase of `millrace cluster balance`: spreads every topic over the shards of its
//! nodes. A node makes the plan, because Kafka's metadata knows no shards.

use crate::cluster::Polls;
use crate::move_notes::DownNodes;
use crate::output::note;
use crate::plan::Step;
use crate::progress;
use anyhow::{Context, Result};
use client::{Balancing, Client, ErrorCode};
use serde_json::Value;

/// Moves submitted at a time. Later ones are not started if the command is interrupted.
const MOVES_AT_ONCE: usize = 2048;
/// Plans per command. One is enough unless it was cut at its limit or the nodes differ in size.
const PLANS_MAX: usize = 4;

/// A partition that changes its shard.
pub struct ShardStep {
    /// Its replicas, which stay.
    pub step: Step,
    pub shard: i16,
    pub target_shard: i16,
}

impl ShardStep {
    fn parse(value: &Value) -> Option<ShardStep> {
        let shard = |name: &str| i16::try_from(value[name].as_i64()?).ok();
        let replicas = numbers(&value["replicas"])?;
        let step = Step {
            topic: value["topic"].as_str()?.to_owned(),
            partition: i32::try_from(value["partition"].as_i64()?).ok()?,
            from: replicas.clone(),
            to: replicas,
        };
        Some(ShardStep { step, shard: shard("shard")?, target_shard: shard("target_shard")? })
    }
}

/// A JSON list of node ids.
pub fn numbers(list: &Value) -> Option<Vec<i32>> {
    list.as_array()?.iter().map(|number| i32::try_from(number.as_i64()?).ok()).collect()
}

/// Empty if the cluster cannot move partitions between shards.
pub fn plan(client: &mut Client) -> Result<Vec<ShardStep>> {
    let json = match Balancing::new(client).shard_plan() {
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
            note(&format!("no partition moves between shards: {error}"));
            None
        }
        json => json?,
    };
    let Some(json) = json else { return Ok(Vec::new()) };
    let moves: Vec<Value> = serde_json::from_slice(&json)?;
    moves
        .iter()
        .map(ShardStep::parse)
        .collect::<Option<_>>()
        .context("the node's plan is malformed")
}

/// Plans and executes moves between shards. Returns their number.
pub fn spread(client: &mut Client) -> Result<usize> {
    let mut moved = 0;
    for _ in 0..PLANS_MAX {
        let steps = plan(client)?;
        if steps.is_empty() {
            break;
        }
        let bar = progress::bar(steps.len() as u64, "{pos}/{len} partitions between shards");
        for steps in steps.chunks(MOVES_AT_ONCE) {
            let wanted: Vec<_> =
                steps.iter().map(|it| (it.step.wanted(), it.target_shard)).collect();
            Balancing::new(client).move_to_shards(&wanted)?;
            let (end, mut polls) = (bar.position() + steps.len() as u64, Polls::default());
            let mut down = DownNodes::default();
            while let left @ 1.. = moving(client)? {
                down.report(steps.iter().map(|it| &it.step), &client.live_nodes()?);
                bar.set_position(end.saturating_sub(left));
                polls.pause();
            }
            bar.set_position(end);
        }
        moved += steps.len();
    }
    Ok(moved)
}

/// The number of reassignments, including those that Kafka does not list.
pub fn moving(client: &mut Client) -> Result<u64> {
    let json = Balancing::new(client).progress()?.context("the node does not report moves")?;
    let progress: Value = serde_json::from_slice(&json)?;
    progress["moving"].as_u64().context("the node's count of moves is malformed")
}
