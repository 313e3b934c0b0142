//! The requests that manage the run's link.

use crate::cluster::client::Client;
use crate::shared::{RETRY_PAUSE, text};
use crate::workload::Requester;
use protocol::ErrorCode;
use protocol::link::{OPERATION, RESOURCE_TYPE, TOPIC};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use runtime::time::sleep;

const NAME: &str = "loop";

/// Performs an operation once; the error has the broker's message.
pub async fn perform(
    client: &mut Client,
    operation: &str,
    arguments: &[(&str, &str)],
) -> Result<(), String> {
    let config = |(key, value): &(&str, &str)| {
        AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_resource_name(text(NAME))
        .with_configs([(OPERATION, operation)].iter().chain(arguments).map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = client.send_to_any(&request).await;
    match &response.responses[0] {
        result if result.error_code == 0 => Ok(()),
        result => Err(format!(
            "{:?}: {:?}",
            ErrorCode::from_code(result.error_code),
            result.error_message
        )),
    }
}

/// Repeats an operation until it succeeds, and leaves the last error in `last_missing`.
pub async fn insist(client: &mut Client, operation: &str, arguments: &[(&str, &str)]) {
    while let Err(error) = perform(client, operation, arguments).await {
        *client.cluster.last_missing.borrow_mut() = error;
        sleep(4 * RETRY_PAUSE).await;
    }
}

/// The mirror topics that have failed, each with the reason.
pub async fn failed_topics(client: &mut Client) -> Vec<(String, String)> {
    let resource = DescribeConfigsResource::default().with_resource_type(RESOURCE_TYPE);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.send_to_any(&request).await;
    let entries = response.results.iter().flat_map(|result| &result.configs);
    let topics = entries.filter(|entry| entry.name.as_str() == TOPIC);
    let failed = topics.filter_map(|entry| entry.value.as_deref()?.split_once(" failed "));
    failed.map(|(name, reason)| (name.to_owned(), reason.to_owned())).collect()
}
