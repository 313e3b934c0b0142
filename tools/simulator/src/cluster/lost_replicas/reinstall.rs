//! Nodes that come back with an empty disk and their old configuration, and nodes that are removed
//! for good.
//!
//! An empty replica breaks Raft's rules for its id on purpose, so those are no longer checked.

use super::super::client::Client;
use super::super::{Cluster, drives, faults};
use super::operator;
use super::scenario::{expect_expelled, placement, within};
use protocol::ErrorCode;
use protocol::messages::{BrokerId, UnregisterBrokerRequest};
use protocol::recovery::for_good;
use runtime::time::{sleep, timeout};
use std::path::Path;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CRASH_WAIT_MAX: Duration = Duration::from_secs(15);

/// Empties the only drive of a node that has ended.
pub fn wipe(cluster: &Cluster, node: usize) {
    raft_group::observer::observe(None);
    let dir = Path::new(drives::dirs(&cluster.plan)[0]);
    cluster.nodes[node].with_disk(|disk| disk.delete(dir)).expect("the directory exists");
}

/// Crashes one of `nodes` at one of its next disk operations, and has it started again.
pub async fn crash_one(cluster: &Cluster, nodes: &[usize], start: impl Fn(usize)) {
    let index = *cluster.pick(nodes).expect("there is a node");
    let node = &cluster.nodes[index];
    node.crash_at_disk_operation(1 + cluster.below(40), faults::any_crash(cluster));
    if timeout(CRASH_WAIT_MAX, node.ended()).await.is_err() {
        node.kill();
        node.ended().await;
    }
    start(index);
}

/// Waits until `nodes` serve, and the number of voters is as wanted.
pub async fn wait_until_joined(
    client: &mut Client,
    nodes: &[usize],
    is_wanted: impl Fn(usize) -> bool,
) -> Result<(), String> {
    let cluster = client.cluster.clone();
    let joined = async {
        loop {
            let voters = operator::voters(client).await;
            let waiting = nodes.iter().find(|node| !cluster.is_ready(**node));
            if waiting.is_none() && is_wanted(voters.len()) {
                return cluster.mark("empty nodes rejoined under their old ids");
            }
            cluster.last_missing.replace(format!("{waiting:?} waits; the voters are {voters:?}"));
            sleep(POLL_INTERVAL).await;
        }
    };
    within(&cluster, "rejoin", joined).await
}

/// Removes a node as `millrace cluster remove` does, while one of the `others` crashes. Unless it has
/// a replica, its directory must stay out, and an empty one must get its id.
pub async fn remove_and_reinstall(
    client: &mut Client,
    node: usize,
    others: &[usize],
    start: impl Fn(usize),
) -> Result<(), String> {
    let cluster = client.cluster.clone();
    cluster.nodes[node].kill();
    cluster.nodes[node].ended().await;
    let request =
        for_good(UnregisterBrokerRequest::default().with_broker_id(BrokerId(node as i32 + 1)));
    // Only the node that removed it is sure to have applied that. Others may still list its replicas.
    let remover = &mut client.of_one_node();
    let gone = [ErrorCode::None, ErrorCode::BrokerIdNotRegistered].map(|code| code.code());
    let unregister = async |client: &mut Client| {
        while !gone.contains(&client.send_to_any(&request).await.error_code) {
            operator::remove_voter(client, node).await;
            sleep(POLL_INTERVAL).await;
        }
    };
    within(&cluster, "remove a node", unregister(remover)).await?;
    let has_replicas = placement(remover).await.values().any(|replicas| replicas.contains(&node));
    if has_replicas {
        start(node);
        return wait_until_joined(client, &[node], |_| true).await;
    }
    // Its last replicas may have left since the first request.
    within(&cluster, "remove a node", unregister(remover)).await?;
    crash_one(&cluster, others, &start).await;
    start(node);
    expect_expelled(&cluster, &[node]).await?;
    cluster.mark("a removed node stayed out after a restart");
    wipe(&cluster, node);
    start(node);
    wait_until_joined(client, &[node], |_| true).await
}
