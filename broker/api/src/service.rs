//! The entry point of every request: finds its row in the API table, builds its context, and
//! applies the quotas that hold for every API.

use std::pin::pin;
use std::rc::Rc;

use context::excerpt;
use protocol::{ApiKey, ErrorCode, RequestHeader};
use runtime::load::named;
use runtime::shards::ShardId;
use security::{Identity, Principal};
use server::{
    ConnectionInfo, Entrance, MovingConnection, Pipelining, Reply, Request, RunningServer, Server,
    Service,
};

use crate::request_context::{RequestContext, is_token_expired};
use crate::shard::ApiShard;
use crate::{connection_moves, rejections, table, unsupported};

/// Serves Kafka requests on one shard.
pub struct KafkaService {
    shard: Rc<ApiShard>,
    anonymous: Rc<Identity>,
}

impl KafkaService {
    /// Starts `server` with the service for the connections of `shard`.
    ///
    /// The server is generic over the service, so the caller of [`Server::start`] compiles every
    /// handler. This function keeps that work in this crate.
    pub fn start(shard: Rc<ApiShard>, server: Server) -> RunningServer {
        shard.replicas.claims.listeners_opened();
        server.start(Rc::new(KafkaService { shard, anonymous: Rc::new(Identity::anonymous()) }))
    }

    /// Who the client of a connection is.
    fn identity(&self, connection: &ConnectionInfo) -> Rc<Identity> {
        connection.authenticated_as(identity_of).unwrap_or_else(|| self.anonymous.clone())
    }

    /// Rejects an unsupported API or version. Like Kafka, closes the connection, except for
    /// ApiVersions.
    fn reject(&self, connection: &ConnectionInfo, header: &RequestHeader) -> Reply {
        if header.api_key == ApiKey::ApiVersions as i16
            && let Ok(frame) = protocol::api_versions::unsupported_version(header)
        {
            return Reply::frame(frame);
        }
        unsupported::report(&self.shard, connection.peer, header);
        Reply::close(format!("API {} version {} is not served", header.api_key, header.api_version))
    }
}

/// The identity that a login has for access control.
pub(crate) fn identity_of(login: &server::Identity) -> Identity {
    Identity {
        roles: login.groups.iter().map(|group| Principal::role(group)).collect(),
        via_token: login.token_id.is_some(),
        ..Identity::new(Principal::of_client(&login.name, login.is_local))
    }
}

impl Service for KafkaService {
    fn pipelining(&self, api_key: i16) -> Pipelining {
        if api_key == ApiKey::Produce as i16 { Pipelining::Overlap } else { Pipelining::Barrier }
    }

    fn closed(&self, connection: &ConnectionInfo) {
        self.shard.share.connection_closed(connection.id.0);
        self.shard.replicas.claims.connection_closed(connection.id.0);
        self.shard.quotas.closed(connection);
        self.shard.forget_last_fetch(connection.id);
    }

    /// Before the node is ready, and once it stops, the other shard may have no server.
    fn may_move(&self) -> bool {
        self.shard.node.is_ready()
    }

    fn transfer(&self, to: ShardId, connection: MovingConnection) {
        connection_moves::transfer(&self.shard, to, connection);
    }

    async fn call(self: Rc<Self>, connection: Rc<ConnectionInfo>, request: Request) -> Reply {
        let Request { header, body, received, permit } = request;
        self.shard.metrics.requests.add(1);

        let Some(row) = table::row_of(header.api_key) else {
            return self.reject(&connection, &header);
        };
        if !protocol::is_served(header.api_key, header.api_version) {
            self.shard.api_metrics[row].failed(ErrorCode::UnsupportedVersion.name());
            return self.reject(&connection, &header);
        }
        if connection.entrance == Entrance::PeerPort && !table::is_for_controllers(header.api_key) {
            let api = table::APIS[row].name;
            return Reply::close(format!("the controller listener does not serve {api}"));
        }

        let shard = self.shard.clone();
        let identity = self.identity(&connection);
        let ctx = RequestContext::new(shard, row, connection, identity, header, received);
        ctx.record_requester();

        if is_token_expired(&ctx) {
            let cause = "its delegation token has expired";
            return rejections::close(&ctx, ErrorCode::DelegationTokenExpired, cause);
        }
        let Some(delay) = ctx.admit_connection() else {
            let cause = "its address exceeds its connection_creation_rate";
            return rejections::close(&ctx, ErrorCode::ThrottlingQuotaExceeded, cause);
        };

        tracing::debug!(
            target: "api::requests",
            api = table::APIS[row].name,
            version = ctx.version(),
            correlation_id = ctx.header.correlation_id,
            bytes = body.len(),
            client_id = excerpt(ctx.header.client_id()),
            peer = %ctx.connection.peer,
            "received a request"
        );

        let api = table::APIS[row].name;
        let reply = match ctx.meter() {
            None => named(api, pin!(table::dispatch(row, ctx, body, permit))).await,
            Some(meter) => named(api, meter.measure(table::dispatch(row, ctx, body, permit))).await,
        };

        self.shard.api_metrics[row].completed(received.elapsed());
        if delay.is_zero() { reply } else { reply.then_mute(delay) }
    }
}
