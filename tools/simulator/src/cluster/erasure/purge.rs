//! Puts the marked topics into the object store, and purges them as `millrace backup purge` does.

use protocol::ErrorCode;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::store::{DELETED, ERASE, LIVE, OPERATION, PURGE, RESOURCE_TYPE, WITHIN};
use runtime::time::{Instant, sleep};

use crate::cluster::TopicPartition;
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::cluster::plan::Plan;
use crate::cluster::tiered::{backup, points};
use crate::shared::{RETRY_PAUSE, text};

/// Whether the marked topics are in the store. A purge would end the restore points that
/// `restore-points` checks.
pub fn uses_store(plan: &Plan) -> bool {
    plan.has(Feature::Tiered) && !points::is_on(plan)
}

/// The configs that back a topic up. One that `may_be_tiered` is tiered in half of the runs.
pub fn configs(plan: &Plan, may_be_tiered: bool) -> Vec<(&'static str, String)> {
    if !uses_store(plan) {
        return Vec::new();
    }

    let mut configs = vec![(config::BACKUP_KEY, "1000".to_owned())];
    if may_be_tiered && plan.choice("erased topics are tiered", 2) == 0 {
        configs.push(("remote.storage.enable", "true".to_owned()));
        configs.push(("local.retention.bytes", "4096".to_owned()));
    }
    configs
}

/// Erases the deleted records of a partition from the store.
pub async fn purge_partition(client: &mut Client, at: &TopicPartition) -> Result<(), String> {
    let (began, partition) = (Instant::now(), format!("{} {}", at.0, at.1));
    loop {
        let leader = client.leader(at).await;
        let within = began.elapsed().as_millis().to_string();
        let arguments = [(OPERATION, ERASE), (LIVE, &partition), (WITHIN, &within)];
        if is_done(client, leader, &arguments).await? {
            return Ok(());
        }
        client.forget_leaders();
    }
}

/// Erases a deleted topic from the store.
pub async fn purge_deleted(client: &mut Client, topic: &str) -> Result<(), String> {
    for node in 0..client.cluster.nodes.len() {
        while !is_done(client, node, &[(OPERATION, ERASE), (DELETED, topic)]).await? {}
    }
    while !backup::on_steward(client, &[(OPERATION, PURGE), (DELETED, topic)]).await {
        client.cluster.last_missing.replace(format!("no node purges {topic}"));
        sleep(4 * RETRY_PAUSE).await;
    }
    Ok(())
}

/// Sends an operation once, and pauses if it is not done. Fails if something cannot be erased.
async fn is_done(
    client: &mut Client,
    node: usize,
    arguments: &[(&str, &str)],
) -> Result<bool, String> {
    let argument = |(key, value): &(&str, &str)| {
        AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_configs(arguments.iter().map(argument).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);

    if let Ok(response) = client.send_request(node, &request).await {
        let result = &response.responses[0];
        let outcome = format!("{arguments:?} on node {node}: {:?}", result.error_message);
        match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::None) => return Ok(true),
            Some(ErrorCode::PolicyViolation) => return Err(outcome),
            _ => client.cluster.last_missing.replace(outcome),
        };
    }
    sleep(4 * RETRY_PAUSE).await;
    Ok(false)
}
