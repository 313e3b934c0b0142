//! Sets topic configs, and a client that checks that they persist.

use super::client::Client;
use super::topic_kind::TopicKind;
use super::{Cluster, Feature};
use crate::shared::text;
use protocol::ErrorCode;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// A config that has no effect on a run without large batches.
const CONFIG: &str = "max.message.bytes";
const TOPIC_RESOURCE: i8 = 2;

/// Retries until the topic has these configs.
pub async fn set(
    client: &mut Client,
    topic: &str,
    configs: &[(&str, &str)],
) -> Result<(), Option<ErrorCode>> {
    let config = |(key, value): &(&str, &str)| {
        AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configs(configs.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.until(&request, |response| response.responses[0].error_code).await.map(drop)
}

/// Sets a config and reads it back, until the run is quiet. Only a single node is certain to report
/// the new value at once.
pub async fn configure(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    let has_memory = cluster.has(Feature::Memory);
    let topic = if has_memory { TopicKind::Memory.name() } else { "t0" };
    // Values from abandoned requests, which may take effect again at any time.
    let mut late = Vec::new();
    while !cluster.quiet.get() {
        let value = (2_000_000 + cluster.below(1_000_000)).to_string();
        let mut configs = vec![(CONFIG, value.as_str())];
        if has_memory {
            // This puts batches of both durabilities in flight together.
            configs.push(("millrace.durability", ["disk", "memory"][cluster.below(2) as usize]));
        }
        let unanswered = client.unanswered;
        if let Err(error) = set(&mut client, topic, &configs).await {
            return cluster.violation(format!("a config was rejected: {error:?}"));
        }
        late.extend((client.unanswered > unanswered).then(|| value.clone()));
        cluster.mark("a config was changed");
        sleep(Duration::from_millis(cluster.below(1_500))).await;
        let reported = describe(&mut client, topic).await;
        if !reported.as_ref().is_some_and(|it| *it == value || late.contains(it)) {
            return cluster.violation(format!("{CONFIG} was set to {value} and is {reported:?}"));
        }
    }
}

async fn describe(client: &mut Client, topic: &str) -> Option<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configuration_keys(Some(vec![text(CONFIG)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.until(&request, |response| response.results[0].error_code).await.ok()?;
    Some(response.results[0].configs.first()?.value.as_ref()?.to_string())
}
