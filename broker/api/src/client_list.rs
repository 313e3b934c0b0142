//! Lists the client connections of this node, one page at a time ([`protocol::clients`]).
//!
//! Each shard copies at most a page of its connections. One that is moving between shards may be
//! missing.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use context::{Sharded, excerpt};
use futures_util::future::join_all;
use protocol::clients::PAGE_CONNECTIONS;
use runtime::task::compute;
use runtime::time::Instant;
use serde::Serialize;
use server::{ConnectionId, ConnectionInfo};

use crate::service::identity_of;
use crate::shard::ApiShard;

/// The field names are part of the output of `millrace cluster clients`.
#[derive(Serialize)]
struct Connection {
    node: i32,
    id: u64,
    user: String,
    address: SocketAddr,
    listener: String,
    client_id: String,
    software_name: Option<String>,
    software_version: Option<String>,
    age_ms: u128,
    requests_per_second: f64,
    bytes_in_per_second: f64,
    bytes_out_per_second: f64,
    throttled_ms: u128,
    throttle_remaining_ms: u128,
    errors: Vec<Error>,
}

#[derive(Serialize)]
struct Error {
    api: String,
    error: &'static str,
    count: u32,
    age_ms: u128,
}

/// The page that starts at connection `from`, as JSON.
pub async fn page(shard: &Rc<ApiShard>, from: u64) -> Vec<u8> {
    let of_shard = move |there: Rc<ApiShard>| {
        let (server, node, now) = (there.server.borrow(), there.node.node_id().0, Instant::now());
        let open =
            server.iter().flat_map(|it| it.connections(ConnectionId(from), PAGE_CONNECTIONS));
        std::future::ready(Vec::from_iter(open.map(|it| describe(node, &it, now))))
    };
    let pages = join_all(shard.shards().map(|to| shard.on(to, of_shard))).await;
    compute(move || {
        let mut all = Vec::from_iter(pages.into_iter().flatten());
        all.sort_by_key(|it| it.id);
        all.dedup_by_key(|it| it.id);
        all.truncate(PAGE_CONNECTIONS);
        serde_json::to_vec(&all).expect("it has no maps")
    })
    .await
}

fn describe(node: i32, info: &ConnectionInfo, now: Instant) -> Connection {
    let mut activity = info.activity.borrow_mut();
    let age = now.saturating_duration_since(info.accepted);
    let (traffic, covered) = activity.recent_traffic(now);
    let seconds = covered.min(age).max(Duration::from_secs(1)).as_secs_f64();
    let rate = |count: usize| (count as f64 / seconds * 10.0).round() / 10.0;
    let identity = info.authenticated_as(identity_of);
    let user = identity.as_ref().map_or("ANONYMOUS", |it| it.principal.quota_user());
    let (software_name, software_version) = info.client_software.get().cloned().unzip();
    let errors = activity.errors.iter().flatten().map(|it| Error {
        api: format!("{:?}", it.api),
        error: it.error.name(),
        count: it.count,
        age_ms: now.saturating_duration_since(it.last).as_millis(),
    });
    let remaining = activity.remaining_mute(now);
    Connection {
        node,
        id: info.id.0,
        user: excerpt(user).to_owned(),
        address: info.peer,
        listener: info.listener.to_string(),
        client_id: activity.requester.client_id.to_string(),
        software_name,
        software_version,
        age_ms: age.as_millis(),
        requests_per_second: rate(traffic.requests),
        bytes_in_per_second: rate(traffic.bytes_in),
        bytes_out_per_second: rate(traffic.bytes_out),
        throttled_ms: activity.muted_for.saturating_sub(remaining).as_millis(),
        throttle_remaining_ms: remaining.as_millis(),
        errors: errors.collect(),
    }
}
