//! DescribeCluster (key 60): the nodes and their endpoints on the client's listener (KIP-700,
//! KIP-919, KIP-1073). It also carries the queries of [`protocol::health`], [`clients`],
//! [`latency`] and [`metrics_page`].

use context::Sharded;
use metadata::{Broker, METADATA_GROUP, METADATA_SHARD, NodeId, node_of};
use protocol::health::{Query, set_result};
use protocol::messages::describe_cluster_response::DescribeClusterBroker;
use protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use protocol::{ErrorCode, StrBytes, clients, latency, metrics_page};
use runtime::task::compute;
use server::Entrance;

use crate::error_codes::KafkaCode;
use crate::request_context::{Denied, Operation, RequestContext};
use crate::{client_list, latency_report, node_stats};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// Handles a DescribeCluster request. Client listeners are broker endpoints, and the peer port is
/// the controller endpoint.
pub async fn handle(
    ctx: RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    match (request.endpoint_type, ctx.connection.entrance == Entrance::PeerPort) {
        (BROKERS, false) => {}
        (CONTROLLERS, true) => return describe_controllers(&ctx, &request).await,
        (BROKERS, true) => return mismatch("CONTROLLER", "BROKER"),
        (CONTROLLERS, false) => return mismatch("BROKER", "CONTROLLER"),
        (other, _) => {
            let message = format!("Unsupported endpoint type {other}");
            return reject(ErrorCode::UnsupportedEndpointType, message);
        }
    }
    let mut response = match run_queries(&ctx, &request).await {
        Ok(response) => response,
        Err(denied) => return reject(denied.code(), denied.message().to_owned()),
    };
    let view = ctx.metadata();
    let brokers = view.brokers().filter(|it| !it.node.fenced || request.include_fenced_brokers);
    let brokers = brokers.map(|Broker { id, node, host, port }| {
        let rack = node.rack.as_deref();
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(id.0))
            .with_host(StrBytes::from_string(host.to_owned()))
            .with_port(port.into())
            .with_is_fenced(node.fenced)
            .with_rack(rack.map(|rack| StrBytes::from_string(rack.to_owned())))
    });
    response = response
        .with_cluster_id(StrBytes::from_string(view.cluster_id().to_owned()))
        .with_controller_id(BrokerId(view.controller().0))
        .with_brokers(brokers.collect());
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = ctx.cluster_operations();
    }
    response
}

/// A response that has only the results of Millrace's own queries.
async fn run_queries(
    ctx: &RequestContext,
    request: &DescribeClusterRequest,
) -> Result<DescribeClusterResponse, Denied> {
    let (mut response, cluster) =
        (DescribeClusterResponse::default(), || ctx.cluster(Operation::Describe));
    if let Some(query) = Query::of(request) {
        let result = match query {
            Query::Freshness => Vec::new(),
            Query::Report => {
                let report = cluster()?
                    .shard()
                    .on(METADATA_SHARD, |there| async move { there.cluster.health.collect().await })
                    .await;
                compute(move || serde_json::to_vec(&report).expect("it has only lists")).await
            }
        };
        set_result(&mut response, ctx.metadata().freshness(), &result);
    }
    if let Some(from) = clients::requested(request) {
        clients::set_page(&mut response, client_list::page(cluster()?.shard(), from).await);
    }
    if let Some(query) = latency::Query::of(request) {
        latency::set_report(
            &mut response,
            latency_report::collect(cluster()?.shard(), query).await,
        );
    }
    if metrics_page::is_requested(request) {
        let node = cluster()?.shard().node.clone();
        if let Some(text) = node_stats::metrics_text(node).await {
            metrics_page::set_text(&mut response, text);
        }
    }
    Ok(response)
}

/// The voters that this node knows, so that it responds without a majority too. As in Kafka, that
/// needs ALTER on the cluster.
async fn describe_controllers(
    ctx: &RequestContext,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let cluster = match ctx.cluster(Operation::Alter) {
        Ok(cluster) => cluster,
        Err(denied) => return reject(denied.code(), denied.message().to_owned()),
    };
    let voters: Vec<NodeId> = cluster
        .shard()
        .on(METADATA_SHARD, |there| async move {
            let status = there.replicas.raft.status(METADATA_GROUP);
            status
                .iter()
                .flat_map(|it| &it.membership.voters)
                .filter_map(|it| node_of(*it))
                .collect()
        })
        .await;
    let image = cluster.image();
    let describe = |id: &NodeId| {
        let (host, port) = &image.nodes.get(id)?.peering.as_ref()?.peer;
        let controller = DescribeClusterBroker::default().with_broker_id(BrokerId(id.0));
        Some(
            controller.with_host(StrBytes::from_string(host.to_string())).with_port((*port).into()),
        )
    };
    let mut response = DescribeClusterResponse::default()
        .with_endpoint_type(CONTROLLERS)
        .with_cluster_id(StrBytes::from_string(image.cluster_id.to_string()))
        .with_controller_id(BrokerId(image.controller.map_or(-1, |leader| leader.0)))
        .with_brokers(voters.iter().filter_map(describe).collect());
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = ctx.cluster_operations();
    }
    response
}

fn mismatch(found: &str, wanted: &str) -> DescribeClusterResponse {
    let message = format!(
        "The request was sent to an endpoint of type {found}, but we wanted an endpoint of type \
         {wanted}"
    );
    reject(ErrorCode::MismatchedEndpointType, message)
}

fn reject(error: ErrorCode, message: String) -> DescribeClusterResponse {
    DescribeClusterResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_string(message)))
}
