//! What the operator does. An action that would cost a partition or the quorum its majority is
//! skipped.

use std::time::Duration;

use runtime::time::timeout;

use super::fleet::{Fleet, Machine, Replicas};
use super::scenario::FACTOR_MAX;
use crate::cluster::TopicPartition;
use crate::cluster::lost_replicas::{operator, reinstall};

const TOPICS_MAX: usize = 4;
/// An earlier reassignment may wait for a node that is away, so a removal is then given up.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Stop,
    Start,
    Lose,
    Reinstall,
    Add,
    Remove,
    Drain,
    Move,
    ChangeFactor,
    CreateTopic,
}

impl Action {
    /// Each as often as it is to be drawn.
    pub const DRAWN: &[Action] = &[
        Action::Stop,
        Action::Stop,
        Action::Stop,
        Action::Start,
        Action::Lose,
        Action::Reinstall,
        Action::Reinstall,
        Action::Add,
        Action::Remove,
        Action::Drain,
        Action::Move,
        Action::Move,
        Action::Move,
        Action::ChangeFactor,
        Action::CreateTopic,
    ];
}

pub async fn perform(fleet: &mut Fleet, action: Action) -> Result<(), String> {
    let cluster = fleet.cluster.clone();
    let pick = |nodes: Vec<usize>| cluster.pick(&nodes).copied();
    let stopped =
        fleet.those(|it| fleet.machines[it] == Machine::Member && !cluster.nodes[it].is_running());
    match action {
        Action::Stop => {
            if let Some(node) = pick(dispensable(fleet, fleet.present()).await?) {
                fleet.stop(node, cluster.below(3) > 0).await;
            }
        }
        Action::Lose => {
            if let Some(node) = pick(dispensable(fleet, fleet.present()).await?) {
                fleet.lose(node).await?;
                if !stopped.is_empty() {
                    cluster.mark("a node was given up while another was away");
                }
            }
        }
        Action::Start => pick(stopped).into_iter().for_each(|node| fleet.start_node(node)),
        Action::Reinstall => {
            pick(fleet.with_role(Machine::Lost)).into_iter().for_each(|node| fleet.start_node(node))
        }
        Action::Add => pick(fleet.with_role(Machine::Spare))
            .into_iter()
            .for_each(|node| fleet.start_node(node)),
        Action::Drain => {
            let node = pick(fleet.with_role(Machine::Member)).expect("there are members");
            drain(fleet, node).await?;
        }
        Action::Remove => {
            let brokers =
                fleet.present().into_iter().chain(stopped).filter(|it| *it >= cluster.plan.voters);
            if let Some(node) = pick(brokers.collect()) {
                remove(fleet, node).await?;
            }
        }
        Action::Move | Action::ChangeFactor => reassign_one(fleet, action).await?,
        Action::CreateTopic if fleet.topics < TOPICS_MAX => {
            let is_wide = fleet.present().len() >= FACTOR_MAX && cluster.below(3) == 0;
            fleet
                .create_topic(1 + cluster.below(2) as i32, if is_wide { FACTOR_MAX } else { 3 })
                .await?;
        }
        Action::CreateTopic => {}
    }
    Ok(())
}

/// Those of `nodes` without which the quorum and all partitions keep their majorities.
async fn dispensable(fleet: &Fleet, mut nodes: Vec<usize>) -> Result<Vec<usize>, String> {
    let view = fleet.within("a look at the partitions", fleet.view()).await?;
    let voters =
        fleet.within("a look at the quorum", operator::voters(&mut fleet.client())).await?;

    let present = fleet.present();
    nodes.retain(|node| {
        let away =
            |of: &[usize]| of.iter().filter(|it| *it == node || !present.contains(it)).count();
        // The smaller group of a reassignment may have three replicas.
        let keeps_majority = |it: &Replicas| {
            2 * away(&it.all) < if it.is_moving { 3 } else { it.all.len() }
                && (!it.is_moving || it.in_sync.len() > 2 || !it.all.contains(node))
        };
        present.len() > 3 && 2 * away(&voters) < voters.len() && view.values().all(keeps_majority)
    });
    Ok(nodes)
}

/// The partitions that no reassignment is changing, and that have no replica on a lost node.
async fn settled(fleet: &Fleet) -> Result<Vec<(TopicPartition, Vec<usize>)>, String> {
    let view = fleet.within("a look at the partitions", fleet.view()).await?;
    let present = fleet.present();
    let is_member = |node: &usize| {
        present.contains(node)
            || fleet.machines[*node] == Machine::Member && !fleet.cluster.nodes[*node].is_running()
    };
    let is_settled =
        |it: &Replicas| !it.is_moving && it.all.len() >= 3 && it.all.iter().all(is_member);
    Ok(view.into_iter().filter(|(_, it)| is_settled(it)).map(|(at, it)| (at, it.all)).collect())
}

/// A node that serves, and is not among `replicas`.
fn other_node(fleet: &Fleet, replicas: &[usize]) -> Option<usize> {
    let others = Vec::from_iter(fleet.present().into_iter().filter(|it| !replicas.contains(it)));
    fleet.cluster.pick(&others).copied()
}

/// Replaces or reorders a partition's replicas, or changes their number between three and five.
async fn reassign_one(fleet: &Fleet, action: Action) -> Result<(), String> {
    let cluster = &fleet.cluster;
    let Some((at, from)) = cluster.pick(&settled(fleet).await?).cloned() else { return Ok(()) };
    let present = fleet.present();

    let mut to = from.clone();
    to.rotate_left(cluster.below(from.len() as u64) as usize);
    if matches!(action, Action::Move) {
        to[0] = other_node(fleet, &to).unwrap_or(to[0]);
    } else if to.len() > 3 {
        to.sort_by_key(|node| !present.contains(node));
        to.truncate(3);
    } else if let Some(fourth) = other_node(fleet, &to)
        && let Some(fifth) = other_node(fleet, &[&to[..], &[fourth]].concat())
    {
        to.extend([fourth, fifth]);
    }

    // The cluster's own reassignments, which restore a factor, may follow this one at once.
    let waits = !fleet.has_lost_any && cluster.below(3) > 0;
    if fleet.within("a request", fleet.reassign(&at, &to)).await? && waits {
        fleet.wait_for_replicas(&at, &to).await?;
        if to.iter().any(|node| !present.contains(node)) {
            cluster.mark("a reassignment ended while one of its replicas was away");
        }
    }
    Ok(())
}

/// Begins to move a node's replicas to other nodes, as far as there are any.
async fn drain(fleet: &Fleet, node: usize) -> Result<(), String> {
    for (at, mut to) in settled(fleet).await? {
        if let (Some(place), Some(other)) =
            (to.iter().position(|it| *it == node), other_node(fleet, &to))
        {
            to[place] = other;
            fleet.within("a request", fleet.reassign(&at, &to)).await?;
        }
    }
    Ok(())
}

/// Drains a broker, stops it, and bars its directory, as `millrace cluster remove` does.
async fn remove(fleet: &mut Fleet, node: usize) -> Result<(), String> {
    drain(fleet, node).await?;
    let is_empty = async || fleet.view().await.values().all(|it| !it.all.contains(&node));
    if fleet.present().len() <= 3
        || timeout(DRAIN_WAIT_MAX, fleet.wait_for("a drain", is_empty)).await.is_err()
    {
        return Ok(());
    }
    if fleet.cluster.nodes[node].is_running() {
        fleet.stop(node, true).await;
    }
    // The cluster may have given the node a replica meanwhile.
    if !fleet.within("a look at the partitions", is_empty()).await? {
        return Ok(());
    }

    fleet.remove_for_good(node).await?;

    reinstall::wipe(&fleet.cluster, node);
    fleet.machines[node] = Machine::Spare;
    fleet.cluster.mark("an operator removed a node");
    Ok(())
}
