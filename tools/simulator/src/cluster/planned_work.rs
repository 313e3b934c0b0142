//! Two operators enable and disable the maintenance of random nodes while everything else runs. In
//! runs with reassignments, a third pins the cluster's leaders to racks and moves single leaders.
//!
//! The operators never get a majority of the metadata voters into maintenance. After healing, a
//! node in maintenance leads nothing that another node could lead.

use std::rc::Rc;
use std::time::Duration;

use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::{ErrorCode, leadership as keys};
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout};

use super::client::Client;
use super::plan::Client as Kind;
use super::{Cluster, Feature};
use crate::shared::{RETRY_PAUSE, text};

const BROKER_RESOURCE: i8 = 4;
pub const LEADER_RACKS: &str = "millrace.leader.racks";
/// After healing, replicas must catch up and take over from a node in maintenance within this time.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs until the cluster is quiet, and leaves no maintenance and no pin.
pub async fn run(cluster: Rc<Cluster>) {
    let operators = [(); 2].map(|()| spawn(Class::Latency, change_maintenance(cluster.clone())));
    if cluster.with(Kind::Reassigner) {
        move_leaders(&cluster).await;
    }
    for operator in operators {
        operator.await;
    }
    let mut client = Client::new(&cluster);
    for node in 0..cluster.nodes.len() {
        // Full disks may keep the other replicas from leading.
        if !cluster.has(Feature::SmallVolume)
            && timeout(HANDOVER_TIMEOUT, wait_handed_over(&mut client, node)).await.is_err()
        {
            cluster.violation(format!("node {node} still leads in maintenance after healing"));
        }
    }
    for node in 0..cluster.nodes.len() {
        while set_maintenance(&mut client, node, false).await != ErrorCode::None {
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn change_maintenance(cluster: Rc<Cluster>) {
    let mut client = Client::new(&cluster);
    while !cluster.quiet.get() {
        sleep(Duration::from_millis(cluster.below(3_000))).await;
        let node = cluster.below(cluster.nodes.len() as u64) as usize;
        let is_enabled = cluster.below(2) == 0;
        match set_maintenance(&mut client, node, is_enabled).await {
            ErrorCode::None if is_enabled => cluster.mark("a node entered maintenance"),
            ErrorCode::PolicyViolation if is_enabled => cluster.mark("maintenance was rejected"),
            // The cluster is still forming.
            ErrorCode::None | ErrorCode::UnsupportedVersion | ErrorCode::BrokerIdNotRegistered => {}
            error if error.is_retriable() => {}
            error => return cluster.violation(format!("maintenance failed with {error:?}")),
        }
        let ids = describe(&mut client, "", keys::NODE_IN_MAINTENANCE).await;
        let is_voter = |id: &&String| id.parse().is_ok_and(|id: usize| id <= cluster.plan.voters);
        if !cluster.with(Kind::Voters)
            && 2 * ids.iter().filter(is_voter).count() >= cluster.plan.voters
        {
            return cluster.violation(format!("the voters among nodes {ids:?} are in maintenance"));
        }
    }
}

async fn move_leaders(cluster: &Rc<Cluster>) {
    let mut client = Client::new(cluster);
    while !cluster.quiet.get() {
        sleep(Duration::from_millis(cluster.below(4_000))).await;
        let racks = ["", "", "r0", "r2,r1", "r1,r0,r2"][cluster.below(5) as usize];
        alter(&mut client, BROKER_RESOURCE, "", &[(LEADER_RACKS, racks)]).await;
        let ((topic, index), id) =
            (cluster.any_partition(), 1 + cluster.below(cluster.nodes.len() as u64));
        let entries = [(keys::TOPIC, &*topic), (keys::PARTITION, &index.to_string())];
        match alter(&mut client, keys::RESOURCE_TYPE, &id.to_string(), &entries).await {
            ErrorCode::None => cluster.mark("a partition got another leader alone"),
            ErrorCode::InvalidRequest
            | ErrorCode::PolicyViolation
            | ErrorCode::ReassignmentInProgress => {}
            error if error.is_retriable() => {}
            error => cluster.violation(format!("a leader transfer failed with {error:?}")),
        }
    }
    while alter(&mut client, BROKER_RESOURCE, "", &[(LEADER_RACKS, "")]).await != ErrorCode::None {
        sleep(RETRY_PAUSE).await;
    }
}

/// Waits until the node is not in maintenance, or leads nothing that another node could lead.
pub async fn wait_handed_over(client: &mut Client, node: usize) {
    let id = (node + 1).to_string();
    while describe(client, &id, keys::MAINTENANCE).await != ["false"]
        && (describe(client, &id, keys::PARTITIONS_LED).await != ["0"]
            || describe(client, &id, keys::LEADS_METADATA).await != ["false"])
    {
        sleep(RETRY_PAUSE).await;
    }
}

pub async fn set_maintenance(client: &mut Client, node: usize, is_enabled: bool) -> ErrorCode {
    let entries = [(keys::MAINTENANCE, &*is_enabled.to_string())];
    alter(client, keys::RESOURCE_TYPE, &(node + 1).to_string(), &entries).await
}

/// Sets keys of a config resource through any node.
pub async fn alter(
    client: &mut Client,
    kind: i8,
    name: &str,
    entries: &[(&str, &str)],
) -> ErrorCode {
    let config = |(key, value): &(&str, &str)| {
        AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(entries.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let code = client.send_to_any(&request).await.responses[0].error_code;
    ErrorCode::from_code(code).expect("a known error code")
}

/// The values of one key of a leadership resource, from any node; none after an error.
pub async fn describe(client: &mut Client, name: &str, key: &str) -> Vec<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(keys::RESOURCE_TYPE)
        .with_resource_name(text(name));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.send_to_any(&request).await;
    let entries = response.results[0].configs.iter().filter(|it| it.name.as_str() == key);
    entries.filter_map(|it| it.value.as_deref().map(str::to_owned)).collect()
}
