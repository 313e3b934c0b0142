//! Scenario after healing, in some seeds: a node that is not a metadata voter dies, is unregistered
//! while reassignments to it are pending, and restarts with its old data.

use super::client::Client;
use super::{Cluster, judge, reassign, voters};
use protocol::ErrorCode;
use protocol::messages::{BrokerId, UnregisterBrokerRequest};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

/// A dead node can be unregistered within this time after its exit.
const FORGOTTEN: Duration = Duration::from_secs(20);
/// The number of reassignments to the dead node.
const MOVES: u64 = 3;
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// Afterwards every partition must have a leader and all its records.
pub async fn one_is_forgotten(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.plan.one_is_forgotten() {
        return Ok(());
    }
    let mut client = Client::new(cluster);
    let quorum = loop {
        match voters::describe(&mut client, 0).await {
            Ok(quorum) => break quorum,
            Err(_) => sleep(LOOK_AGAIN).await,
        }
    };
    let Some(id) = quorum.observers.first().map(|observer| observer.replica_id) else {
        return Ok(());
    };
    let index = id.0 as usize - 1;
    cluster.nodes[index].kill();
    cluster.nodes[index].ended().await;
    for _ in 0..MOVES {
        reassign::ask(&mut client, &cluster.any_partition(), Some(vec![id])).await;
    }
    let forgotten = timeout(FORGOTTEN, forget(&mut client, id)).await;
    forgotten.map_err(|_| format!("dead node {id:?} was not unregistered in {FORGOTTEN:?}"))?;
    cluster.mark("a node was unregistered and restarted");
    cluster.crashes.set(cluster.crashes.get() + 1);
    cluster.start(index);
    judge::leaders_are_there(cluster).await?;
    judge::everything_is_read(cluster).await
}

/// Retries until the node is fenced and unregistered.
async fn forget(client: &mut Client, id: BrokerId) {
    let request = UnregisterBrokerRequest::default().with_broker_id(id);
    let gone = [ErrorCode::None, ErrorCode::BrokerIdNotRegistered];
    while !gone.map(|code| code.code()).contains(&client.ask_any(&request).await.error_code) {
        sleep(LOOK_AGAIN).await;
    }
}
