//! Admin clients: they create and delete topics, delete records, add partitions and set configs.
//!
//! Every change is retried until the node responds, so the expected final state is known.

use crate::plan::Client;
use crate::run::{NodeClient, Run};
use crate::shared::{RETRY_PAUSE, text, topic_name};
use crate::workload::{Requester, topics};
use crate::workload::{build, send_once};
use protocol::ErrorCode;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    CreatePartitionsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, MetadataRequest,
};
use record::ProducerFields;
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Partitions that a topic grows to.
const PARTITIONS_MAX: i32 = 8;
/// A config that has no effect on a run without large batches.
const CONFIG: &str = "max.message.bytes";
/// Kafka's resource type for topics.
const TOPIC: i8 = 2;

/// Creates a topic, retrying until it exists.
pub async fn create_topic(
    run: &Rc<Run>,
    name: &str,
    partitions: i32,
    configs: Vec<(&'static str, String)>,
) -> Result<(), String> {
    topics::create(&mut NodeClient::connect(run).await, name, partitions, 1, configs).await
}

/// Creates topics, writes to them and deletes some.
pub async fn churn(run: Rc<Run>) {
    let mut nth = 0u64;
    while !run.quiet.get() && nth < 20 {
        // Names are sometimes reused: the new directory must not be confused with the old one.
        let name = format!("churn{}", run.below(nth + 1));
        nth += 1;
        let configs = run.plan.topic_configs(run.plan.topics.len());
        if let Err(error) = create_topic(&run, &name, 1 + run.below(3) as i32, configs).await {
            return run.violation(error);
        }
        let mut connection = run.connect().await;
        let records = build(&[run.value()], ProducerFields::default(), run.plan.value_bytes);
        let _ = send_once(&mut connection, &(name.clone(), 0), records).await;
        if run.below(3) > 0 {
            delete(&run, &name).await;
        }
        sleep(Duration::from_millis(run.below(500))).await;
    }
}

/// Deletes a topic, retrying after any error.
pub async fn delete(run: &Rc<Run>, name: &str) {
    let mut client = NodeClient::connect(run).await;
    while topics::delete(&mut client, name).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
}

async fn delete_records(run: Rc<Run>) {
    topics::delete_records(NodeClient::connect(&run).await, 1_500, |_| true).await;
}

/// Sets a config and reads it back.
pub async fn configure(run: Rc<Run>) {
    let mut client = NodeClient::connect(&run).await;
    // Values from abandoned requests, which may take effect again at any time.
    let mut late = Vec::new();
    while !run.quiet.get() {
        let value = 2_000_000 + run.below(1_000_000) as i64;
        let mut configs = vec![setting(CONFIG, &value.to_string())];
        if run.plan.memory && run.plan.topics.len() == 1 {
            // This puts batches of both durabilities in flight together.
            configs.push(setting("millrace.durability", ["disk", "memory"][value as usize % 2]));
        }
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text("t0"))
            .with_configs(configs);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let code = |response: &IncrementalAlterConfigsResponse| response.responses[0].error_code;
        let unanswered = client.unanswered;
        if let Err(error) = client.until(&request, code).await {
            return run.violation(format!("a config was rejected: {error:?}"));
        }
        let value = value.to_string();
        if client.unanswered > unanswered {
            late.push(value.clone());
        }
        run.mark("a config was changed");
        sleep(Duration::from_millis(run.below(1_500))).await;
        let reported = config_of(&mut client).await;
        if !reported.as_ref().is_some_and(|reported| *reported == value || late.contains(reported))
        {
            return run.violation(format!("{CONFIG} was set to {value} and is {reported:?}"));
        }
    }
}

fn setting(key: &str, value: &str) -> AlterableConfig {
    AlterableConfig::default()
        .with_name(text(key))
        .with_config_operation(0)
        .with_value(Some(text(value)))
}

async fn config_of(client: &mut NodeClient) -> Option<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("t0"))
        .with_configuration_keys(Some(vec![text(CONFIG)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.until(&request, |response| response.results[0].error_code).await;
    let response = response.ok()?;
    let config = response.results[0].configs.first()?;
    Some(config.value.as_ref()?.to_string())
}

/// Adds partitions to topics, one at a time.
pub async fn grow(run: Rc<Run>) {
    let mut client = NodeClient::connect(&run).await;
    for _ in 0..PARTITIONS_MAX {
        sleep(Duration::from_millis(run.below(4_000))).await;
        let nth = run.below(run.topics.borrow().len() as u64) as usize;
        let count = run.topics.borrow()[nth] + 1;
        if run.quiet.get() || count > PARTITIONS_MAX {
            return;
        }
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name(&format!("t{nth}")))
            .with_count(count)
            .with_assignments(None);
        let request =
            CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        let done = client.until(&request, |response| response.results[0].error_code);
        match done.await {
            // An earlier attempt succeeded.
            Ok(_) | Err(Some(ErrorCode::InvalidPartitions)) => {}
            Err(error) => return run.violation(format!("CreatePartitions failed: {error:?}")),
        }
        run.mark("a topic got a partition");
        run.topics.borrow_mut()[nth] = count;
    }
}

/// Starts those of this file's clients that the plan includes.
pub fn clients(run: &Rc<Run>) -> Vec<runtime::task::Task<()>> {
    use runtime::task::{Class, spawn};
    let mut tasks = Vec::new();
    if run.with(Client::Churn) {
        tasks.push(spawn(Class::Latency, churn(run.clone())));
    }
    if run.with(Client::Deleter) {
        tasks.push(spawn(Class::Latency, delete_records(run.clone())));
    }
    if run.with(Client::Configurer) {
        tasks.push(spawn(Class::Latency, configure(run.clone())));
    }
    if run.with(Client::Grower) {
        tasks.push(spawn(Class::Latency, grow(run.clone())));
    }
    tasks
}

/// Checks that the expected topics exist with all their partitions, and that deleted ones do not.
pub async fn check_topics(run: &Rc<Run>) {
    let mut client = NodeClient::connect(run).await;
    let response = client.send_to_any(&MetadataRequest::default().with_topics(None)).await;
    for (topic, there) in run.expected.borrow().iter() {
        let name = topic_name(topic);
        if response.topics.iter().any(|has| has.name.as_ref() == Some(&name)) != *there {
            let what = if *there { "was created but is missing" } else { "was deleted but exists" };
            run.violation(format!("topic {topic} {what}"));
        }
        // Renamed directories are removed later; see [`crate::scenario`].
        let files = run.node.with_disk(|disk| disk.files(&format!("/data/{topic}-")));
        let served = files.iter().find(|path| !path.to_string_lossy().contains("-delete/"));
        if let Some(path) = served.filter(|_| !there) {
            run.violation(format!("{} of a deleted topic still exists", path.display()));
        }
    }
    for (nth, least) in run.topics.borrow().iter().enumerate() {
        let name = topic_name(&format!("t{nth}"));
        let found = response.topics.iter().find(|has| has.name.as_ref() == Some(&name));
        let found = found.map_or(0, |topic| topic.partitions.len() as i32);
        if found < *least {
            run.violation(format!("topic t{nth} has {found} partitions instead of {least}"));
        }
    }
}
