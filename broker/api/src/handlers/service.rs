//! Dispatches each request to its handler by API key.

use std::rc::Rc;

use bytes::Bytes;
use protocol::{ApiKey, ApiRequest, RequestHeader, encode_response, guard};
use runtime::time::Instant;
use server::{ConnectionInfo, MemoryPermit, Pipelining, Reply, Request, Service};

use super::{
    api_versions, configs, delete_records, describe_cluster, describe_log_dirs, describe_producers,
    describe_quorum, describe_topic_partitions, elect_leaders, fetch, groups, init_producer_id,
    list_offsets, metadata, offset_for_leader_epoch, produce, raft_voters, topics,
    unregister_broker, unsupported, update_features,
};
use crate::shard::ApiShard;

/// The context of one request: everything that a handler needs besides the request body.
#[derive(Clone)]
pub struct RequestContext {
    /// The shard that accepted the connection.
    pub shard: Rc<ApiShard>,
    /// The connection that the request arrived on.
    pub connection: Rc<ConnectionInfo>,
    /// The request header; its version is one that this node supports.
    pub header: RequestHeader,
    /// When the request's last byte was read.
    pub received: Instant,
}

impl RequestContext {
    /// Version of the request.
    pub fn version(&self) -> i16 {
        self.header.api_version
    }
}

/// Serves Kafka requests on one shard.
pub struct KafkaService {
    shard: Rc<ApiShard>,
}

impl KafkaService {
    /// Creates the service for the connections of `shard`.
    pub fn new(shard: Rc<ApiShard>) -> Rc<KafkaService> {
        Rc::new(KafkaService { shard })
    }
}

impl Service for KafkaService {
    fn pipelining(&self, api_key: i16) -> Pipelining {
        match ApiKey::try_from(api_key) {
            Ok(ApiKey::Produce) => Pipelining::Overlap,
            _ => Pipelining::Barrier,
        }
    }

    async fn call(self: Rc<Self>, connection: Rc<ConnectionInfo>, request: Request) -> Reply {
        let Request { header, body, received, permit } = request;
        self.shard.metrics.requests.add(1);
        if !protocol::is_served(header.api_key, header.api_version) {
            return reject(&self.shard, &connection, &header);
        }
        let Ok(api) = ApiKey::try_from(header.api_key) else {
            return reject(&self.shard, &connection, &header);
        };
        let ctx = RequestContext { shard: self.shard.clone(), connection, header, received };
        let body = (body, permit);
        match api {
            ApiKey::Produce => produce::handle(ctx, body.0).await,
            ApiKey::Fetch => Box::pin(fetch::handle(ctx, body.0, body.1)).await,
            ApiKey::ListOffsets => serve(ctx, body, list_offsets::handle).await,
            ApiKey::OffsetForLeaderEpoch => serve(ctx, body, offset_for_leader_epoch::handle).await,
            ApiKey::FindCoordinator => serve(ctx, body, groups::find_coordinator::handle).await,
            ApiKey::JoinGroup => serve_deferred(ctx, body, groups::join_group::handle).await,
            ApiKey::SyncGroup => serve_deferred(ctx, body, groups::sync_group::handle).await,
            ApiKey::Heartbeat => serve(ctx, body, groups::heartbeat::handle).await,
            ApiKey::LeaveGroup => serve(ctx, body, groups::leave_group::handle).await,
            ApiKey::OffsetCommit => serve(ctx, body, groups::offset_commit::handle).await,
            ApiKey::OffsetFetch => serve(ctx, body, groups::offset_fetch::handle).await,
            ApiKey::OffsetDelete => serve(ctx, body, groups::offset_delete::handle).await,
            ApiKey::ListGroups => serve(ctx, body, groups::list_groups::handle).await,
            ApiKey::DescribeGroups => serve(ctx, body, groups::describe_groups::handle).await,
            ApiKey::DeleteGroups => serve(ctx, body, groups::delete_groups::handle).await,
            ApiKey::DeleteRecords => serve(ctx, body, delete_records::handle).await,
            ApiKey::ApiVersions => serve(ctx, body, api_versions::handle).await,
            ApiKey::Metadata => serve(ctx, body, metadata::handle).await,
            ApiKey::DescribeCluster => serve(ctx, body, describe_cluster::handle).await,
            ApiKey::DescribeQuorum => serve(ctx, body, describe_quorum::handle).await,
            ApiKey::ElectLeaders => serve(ctx, body, elect_leaders::handle).await,
            ApiKey::UnregisterBroker => serve(ctx, body, unregister_broker::handle).await,
            ApiKey::UpdateFeatures => serve(ctx, body, update_features::handle).await,
            ApiKey::AddRaftVoter => serve(ctx, body, raft_voters::add).await,
            ApiKey::RemoveRaftVoter => serve(ctx, body, raft_voters::remove).await,
            ApiKey::DescribeProducers => serve(ctx, body, describe_producers::handle).await,
            ApiKey::DescribeTopicPartitions => {
                serve(ctx, body, describe_topic_partitions::handle).await
            }
            ApiKey::CreateTopics => serve(ctx, body, topics::create_topics::handle).await,
            ApiKey::DeleteTopics => serve(ctx, body, topics::delete_topics::handle).await,
            ApiKey::CreatePartitions => serve(ctx, body, topics::create_partitions::handle).await,
            ApiKey::DescribeLogDirs => serve(ctx, body, describe_log_dirs::handle).await,
            ApiKey::AlterPartitionReassignments => {
                serve(ctx, body, topics::alter_reassignments::handle).await
            }
            ApiKey::ListPartitionReassignments => {
                serve(ctx, body, topics::list_reassignments::handle).await
            }
            ApiKey::DescribeConfigs => serve(ctx, body, configs::describe_configs::handle).await,
            ApiKey::IncrementalAlterConfigs => {
                serve(ctx, body, configs::alter_configs::change).await
            }
            ApiKey::AlterConfigs => serve(ctx, body, configs::alter_configs::replace).await,
            ApiKey::InitProducerId => serve(ctx, body, init_producer_id::handle).await,
            _ => reject(&ctx.shard, &ctx.connection, &ctx.header),
        }
    }
}

/// Rejects an unsupported API or version. Like Kafka, closes the connection, except for
/// ApiVersions.
fn reject(shard: &Rc<ApiShard>, connection: &ConnectionInfo, header: &RequestHeader) -> Reply {
    if header.api_key == ApiKey::ApiVersions as i16
        && let Ok(frame) = protocol::api_versions::unsupported_version(header)
    {
        return Reply::frame(frame);
    }
    unsupported::report(shard, connection.peer, header);
    Reply::close(format!("API {} version {} is not served", header.api_key, header.api_version))
}

/// Decodes a request, handles it and encodes the response. The handler's future is boxed: these
/// APIs are rare, or the allocation is small compared with their work.
///
/// Request bytes that the decoder ignores are freed immediately instead of being held until the
/// response.
async fn serve<R, F, Fut>(
    mut ctx: RequestContext,
    (body, mut permit): (Bytes, MemoryPermit),
    handle: F,
) -> Reply
where
    R: ApiRequest,
    F: FnOnce(RequestContext, R) -> Fut,
    Fut: Future<Output = R::Response>,
{
    match decode(&mut ctx, body, &mut permit) {
        Ok(request) => encode::<R>(ctx.header.clone(), Box::pin(handle(ctx, request))).await,
        Err(reply) => reply,
    }
}

/// Like [`serve`], for requests that may wait as long as a rebalance. The handler also gets the
/// request's memory permit, and releases it once it has dropped the request.
async fn serve_deferred<R, F, Fut>(
    mut ctx: RequestContext,
    (body, mut permit): (Bytes, MemoryPermit),
    handle: F,
) -> Reply
where
    R: ApiRequest,
    F: FnOnce(RequestContext, R, MemoryPermit) -> Fut,
    Fut: Future<Output = R::Response>,
{
    ctx.header.detach();
    match decode(&mut ctx, body, &mut permit) {
        Ok(request) => {
            encode::<R>(ctx.header.clone(), Box::pin(handle(ctx, request, permit))).await
        }
        Err(reply) => reply,
    }
}

fn decode<R: ApiRequest>(
    ctx: &mut RequestContext,
    body: Bytes,
    permit: &mut MemoryPermit,
) -> Result<R, Reply> {
    let received = body.len();
    let body = guard::check(R::API as i16, ctx.version(), body);
    let body = body.map_err(|e| Reply::close(e.to_string()))?;
    if body.len() < received {
        ctx.header.detach();
        permit.shrink(body.len());
    }
    R::decode_body(body, ctx.version()).map_err(|e| Reply::close(e.to_string()))
}

async fn encode<R: ApiRequest>(
    header: RequestHeader,
    response: impl Future<Output = R::Response>,
) -> Reply {
    match encode_response(&header, &response.await) {
        Ok(frame) => Reply::frame(frame),
        Err(e) => {
            tracing::error!("failed to encode response: {e}");
            Reply::close(e.to_string())
        }
    }
}
