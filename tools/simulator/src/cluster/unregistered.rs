//! Scenario after healing, in some seeds: a node that is not a metadata voter dies, is unregistered
//! while reassignments to it are pending, and restarts with its old data. With `hung-nodes`
//! it only pauses, and must exit when it resumes.

use super::client::Client;
use super::features::Feature;
use super::{Cluster, liveness, reassign, voters};
use protocol::ErrorCode;
use protocol::messages::{BrokerId, UnregisterBrokerRequest};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

/// A dead node can be unregistered within this time after its exit.
const UNREGISTER_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of reassignments to the dead node.
const MOVES: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Afterwards every partition must have a leader and all its records.
pub async fn unregisters_a_node(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.plan.unregisters_a_node() {
        return Ok(());
    }
    let mut client = Client::new(cluster);
    let quorum = loop {
        match voters::describe(&mut client, 0).await {
            Ok(quorum) => break quorum,
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    };
    let Some(id) = quorum.observers.first().map(|observer| observer.replica_id) else {
        return Ok(());
    };
    let index = id.0 as usize - 1;
    let (node, hangs) = (&cluster.nodes[index], cluster.has(Feature::HungNodes));
    if hangs {
        node.pause();
        let others = (0..cluster.nodes.len()).filter(|other| *other != index);
        client = Client::with_bootstrap(cluster, others.collect());
    } else {
        node.kill();
        node.ended().await;
    }
    for _ in 0..MOVES {
        reassign::send_request(&mut client, &cluster.any_partition(), Some(vec![id])).await;
    }
    let unregistered = timeout(UNREGISTER_TIMEOUT, unregister(&mut client, id)).await;
    unregistered
        .map_err(|_| format!("dead node {id:?} was not unregistered in {UNREGISTER_TIMEOUT:?}"))?;
    if hangs {
        node.resume();
        let ended = timeout(UNREGISTER_TIMEOUT, node.ended()).await;
        let reason = cluster.take_exit_error(index).unwrap_or_default();
        if ended.is_err() || !reason.contains("was removed") {
            return Err(format!("unregistered node {id:?} did not exit when it resumed: {reason}"));
        }
        cluster.mark("an unregistered node resumed, and exited");
    }
    cluster.mark("a node was unregistered and restarted");
    cluster.crashes.set(cluster.crashes.get() + 1);
    cluster.start(index);
    liveness::wait_for_leaders(cluster).await?;
    liveness::read_everything(cluster).await
}

/// Retries until the node is fenced and unregistered.
async fn unregister(client: &mut Client, id: BrokerId) {
    let request = UnregisterBrokerRequest::default().with_broker_id(id);
    let gone = [ErrorCode::None, ErrorCode::BrokerIdNotRegistered];
    while !gone.map(|code| code.code()).contains(&client.send_to_any(&request).await.error_code) {
        sleep(POLL_INTERVAL).await;
    }
}
