//! Starts the applications, and bounds the time in which they must recover after healing.

use super::{claims, consumer, group, processor, producer};
use crate::cluster::{Cluster, Feature};
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Rebalances take several heartbeats, and must end within a run.
pub const PROPERTIES: [(&str, u64); 2] = [
    ("group.consumer.min.heartbeat.interval.ms", 500),
    ("group.consumer.heartbeat.interval.ms", 500),
];
const PRODUCERS: usize = 2;
/// Allows for a delivery timeout, and for the expiry of an abandoned transaction after it.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(70);
const QUIET_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The tasks end once the run is quiet and each application has made progress.
pub fn start_clients(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let mut tasks = Vec::new();
    if cluster.has(Feature::Claims) {
        tasks.push(start(cluster, "claimant", claims::run(cluster.clone())));
    }
    if !cluster.has(Feature::PollingClient) {
        return tasks;
    }

    tasks.push(start(cluster, "consumer", consumer::run(cluster.clone())));
    tasks.push(start(cluster, "group", group::run(cluster.clone())));
    for _ in 0..PRODUCERS {
        tasks.push(start(cluster, "producer", producer::run(cluster.clone())));
    }
    for id in processor::transactional_ids(cluster) {
        tasks.push(start(cluster, id, processor::run(cluster.clone(), id)));
    }
    tasks
}

fn start(
    cluster: &Rc<Cluster>,
    name: &'static str,
    application: impl Future<Output = ()> + 'static,
) -> Task<()> {
    let cluster = cluster.clone();
    spawn(Class::Latency, async move {
        let mut application = pin!(application);
        while !cluster.quiet.get() {
            if timeout(QUIET_CHECK_INTERVAL, &mut application).await.is_ok() {
                return;
            }
        }
        if timeout(RECOVERY_TIMEOUT, application).await.is_err() {
            let what = format!("polling client {name} is stuck {RECOVERY_TIMEOUT:?} after healing");
            cluster.violation(what);
        }
    })
}

pub async fn wait_until_quiet(cluster: &Cluster) {
    while !cluster.quiet.get() {
        sleep(QUIET_CHECK_INTERVAL).await;
    }
}
