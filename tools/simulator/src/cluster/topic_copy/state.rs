//! Check: in the end every node knows that the topic is a promoted copy, also one that has restarted
//! from a metadata snapshot.

use std::rc::Rc;
use std::time::Duration;

use protocol::copy::{READ_ONLY_KEY, RESOURCE_TYPE};
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use runtime::time::{sleep, timeout};

use super::TOPIC;
use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::shared::{RETRY_PAUSE, text};

const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn check(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::TopicCopy) {
        return Ok(());
    }
    let mut client = Client::new(cluster);
    for node in 0..cluster.nodes.len() {
        let agrees = async {
            while is_promoted(&mut client, node).await != Some(true) {
                sleep(RETRY_PAUSE).await;
            }
        };
        let agreed = timeout(AGREEMENT_TIMEOUT, agrees).await;
        agreed.map_err(|_| format!("node {node} does not know {TOPIC} as a promoted copy"))?;
    }
    Ok(())
}

/// `None` if the node does not respond, or does not know the topic as a copy.
async fn is_promoted(client: &mut Client, node: usize) -> Option<bool> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_resource_name(text(TOPIC));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.send_request(node, &request).await.ok()?;
    let entry = response.results.first()?.configs.iter().find(|it| *it.name == *READ_ONLY_KEY)?;
    Some(entry.value.as_deref() == Some("false"))
}
