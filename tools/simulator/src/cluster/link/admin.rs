//! The requests that manage the run's links.

use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::cluster::plan::CLIENT_PORT;
use crate::shared::{RETRY_PAUSE, text};
use protocol::ErrorCode;
use protocol::link::{OPERATION, RESOURCE_TYPE, TOPIC};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use runtime::time::sleep;

/// The `bootstrap.servers` of a link to the cluster itself.
pub fn own_addresses(cluster: &Cluster) -> String {
    let addresses = cluster.nodes.iter().map(|node| format!("{}:{CLIENT_PORT}", node.ip()));
    addresses.collect::<Vec<_>>().join(",")
}

/// Performs an operation once, and returns the entries of its report. The error has the broker's
/// message.
pub async fn perform(
    client: &mut Client,
    link: &str,
    operation: &str,
    arguments: &[(&str, &str)],
) -> Result<Vec<(String, String)>, String> {
    let config = |(key, value): &(&str, &str)| {
        AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_resource_name(text(link))
        .with_configs([(OPERATION, operation)].iter().chain(arguments).map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = client.send_to_any(&request).await;
    let report = response.responses[1..].iter().map(|it| {
        (it.resource_name.to_string(), it.error_message.as_deref().unwrap_or_default().to_owned())
    });
    match &response.responses[0] {
        result if result.error_code == 0 => Ok(report.collect()),
        result => Err(format!(
            "{:?}: {:?}",
            ErrorCode::from_code(result.error_code),
            result.error_message
        )),
    }
}

/// Repeats an operation until it succeeds, and leaves the last error in `last_missing`.
pub async fn insist(client: &mut Client, link: &str, operation: &str, arguments: &[(&str, &str)]) {
    while let Err(error) = perform(client, link, operation, arguments).await {
        *client.cluster.last_missing.borrow_mut() = error;
        sleep(4 * RETRY_PAUSE).await;
    }
}

/// The mirror topics of a link that have failed, each with the reason.
pub async fn failed_topics(client: &mut Client, link: &str) -> Vec<(String, String)> {
    let resource = DescribeConfigsResource::default().with_resource_type(RESOURCE_TYPE);
    let resource = resource.with_resource_name(text(link));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.send_to_any(&request).await;
    let entries = response.results.iter().flat_map(|result| &result.configs);
    let topics = entries.filter(|entry| entry.name.as_str() == TOPIC);
    let failed = topics.filter_map(|entry| entry.value.as_deref()?.split_once(" failed "));
    failed.map(|(name, reason)| (name.to_owned(), reason.to_owned())).collect()
}
