//! Half of the topics have `millrace.class=latency`. In runs with reassignments, an operator also
//! changes their classes, and after healing every partition reaches a group of its topic's class.

use std::rc::Rc;
use std::time::Duration;

use protocol::ErrorCode;
use runtime::time::sleep;

use super::client::Client;
use super::plan::Plan;
use super::planned_work::alter;
use super::{Cluster, Feature};

const TOPIC_RESOURCE: i8 = 2;
const KEY: &str = "millrace.class";

/// The config with which the topic `name` is created.
pub fn config(plan: &Plan, name: &str) -> Option<(&'static str, String)> {
    let is_latency = plan.has(Feature::Classes) && plan.choice(&format!("class of {name}"), 2) == 0;
    is_latency.then(|| (KEY, "latency".to_owned()))
}

/// Runs until the cluster is quiet.
pub async fn change(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    while !cluster.quiet.get() {
        let (topic, _) = cluster.any_partition();
        let class = ["standard", "latency"][cluster.below(2) as usize];
        match alter(&mut client, TOPIC_RESOURCE, &topic, &[(KEY, class)]).await {
            ErrorCode::None => cluster.mark("a topic's class was set"),
            error if error.is_retriable() => {}
            error => return cluster.violation(format!("setting a class failed with {error:?}")),
        }
        sleep(Duration::from_millis(cluster.below(6_000))).await;
    }
}

/// Describes a topic that some node knows to have a partition in a group of another class.
pub fn first_change(cluster: &Cluster) -> Option<String> {
    cluster.incarnations.borrow().iter().flatten().find_map(|node| {
        let image = node.metrics.image()?;
        image.topics_changing_class().next().map(|it| format!("{} is changing its class", it.name))
    })
}
