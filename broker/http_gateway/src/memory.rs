//! How large the gateway's one budget is, and who owns what in it.
//!
//! Bodies, batches, fetched records, unsent responses and open requests all draw on it.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use context::{GatewayMetrics, NodeContext};
use http_server::{Body, Budget, Caller, Method, Owner, Request, Reservation};
use security::Identity;
use tokio::time::timeout;

use crate::error::Result;
use crate::otlp::grpc;

const BUDGET_PERCENT: usize = 9;
const BUDGET_BYTES_MAX: usize = 512 << 20;
const BODY_BYTES_MAX: usize = 16 << 20;
/// Even the smallest memory budget allows a record of the default `max.message.bytes` in base64.
const BODY_LIMIT_BYTES_MIN: usize = 2 << 20;
/// Short enough to leave most of an SDK's timeout of 10 s, and longer than a client may stall.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// What the buffers of all connections may take besides the budget.
const CONNECTIONS_PERCENT: usize = 4;
const CONNECTION_BYTES: usize = 24 << 10;
const TLS_CONNECTION_BYTES: usize = 64 << 10;
const CONNECTIONS_MAX: usize = 16_384;
const CONNECTIONS_MIN: usize = 32;
/// The head and the state of a request.
const HEAD_BYTES: usize = 16 << 10;

/// See [`Owner::multiple`]. A client's is the largest, so that its requests to a topic that is down
/// leave room for its others.
const TOPIC_MULTIPLE: usize = 3;
const READERS_MULTIPLE: usize = 6;
const CLIENT_MULTIPLE: usize = 15;

/// What a reservation is for. The viewers of a topic do not count against its producers.
#[derive(Clone, Copy)]
pub(crate) enum Access<'a> {
    Write(&'a str),
    Read(&'a str),
    Other,
}

pub(crate) struct Memory {
    pub budget: Arc<Budget>,
    /// The limit of a body, compressed or not.
    pub body_bytes_max: usize,
    pub connections_max: usize,
    /// What an open request has from its start. It serves a small body or event, and makes requests
    /// run out of memory before they run out of connections.
    request_bytes: usize,
    metrics: Arc<GatewayMetrics>,
}

impl Memory {
    pub fn of(node: &NodeContext, has_tls: bool) -> Memory {
        let percent = node.memory.total_bytes() / 100;
        let body_bytes_max = (node.memory.http_bodies_bytes_max(usize::MAX) / 2)
            .clamp(BODY_LIMIT_BYTES_MIN, BODY_BYTES_MAX);
        let capacity = (percent * BUDGET_PERCENT).clamp(body_bytes_max, BUDGET_BYTES_MAX);
        let descriptors = node.setup.descriptors.unwrap_or_default();
        let connection_bytes = if has_tls { TLS_CONNECTION_BYTES } else { CONNECTION_BYTES };
        let connections_max = (percent * CONNECTIONS_PERCENT / connection_bytes)
            .min(descriptors.gateway_connections)
            .clamp(CONNECTIONS_MIN, CONNECTIONS_MAX);
        let metrics = node.metrics.gateway.clone();
        let gauge = move |bytes: usize| metrics.memory_bytes.store(bytes as u64, Relaxed);
        Memory {
            budget: Budget::new(capacity, WAIT_MAX, gauge),
            body_bytes_max,
            connections_max,
            request_bytes: (capacity / connections_max).max(HEAD_BYTES),
            metrics: node.metrics.gateway.clone(),
        }
    }

    /// An empty reservation. Without a login, each address is a client.
    pub fn reservation(&self, caller: &Caller, access: Access<'_>) -> Arc<Reservation> {
        let owner = |name: String, multiple| Owner { name: name.into(), multiple };
        let mut owners = match access {
            Access::Write(topic) => vec![owner(format!("write {topic}"), TOPIC_MULTIPLE)],
            Access::Read(topic) => vec![
                owner(format!("read {topic}"), TOPIC_MULTIPLE),
                owner("readers".to_owned(), READERS_MULTIPLE),
            ],
            Access::Other => Vec::new(),
        };
        let client = match caller.identity.principal == Identity::anonymous().principal {
            true => format!("address {}", caller.peer.ip()),
            false => format!("user {}", caller.identity.principal),
        };
        owners.push(owner(client, CLIENT_MULTIPLE));
        self.budget.reservation(owners)
    }

    /// Waits for the turn of a new request, and for room for its body if the length is known.
    pub async fn admit(
        &self,
        caller: &Caller,
        access: Access<'_>,
        head: &Request,
        body: &Body,
    ) -> Result<Arc<Reservation>> {
        let length = match body.length() {
            None if grpc::is_grpc(head) => body.peek().await?.map(grpc_body_length),
            length => length,
        };
        let large = self.request_bytes - HEAD_BYTES + 1..=self.body_bytes_max;
        let length = length.and_then(|it| usize::try_from(it).ok()).filter(|it| large.contains(it));
        let memory = self.reservation(caller, access);
        match length.filter(|_| head.method() != Method::GET) {
            Some(length) => self.admit_upload(&memory, body, length).await?,
            None => memory.admit(self.request_bytes).await?,
        }
        memory.grow(HEAD_BYTES)?;
        Ok(memory)
    }

    async fn admit_upload(&self, memory: &Reservation, body: &Body, length: usize) -> Result<()> {
        let mut admission = pin!(body.wait_unread(memory.admit_upload(self.request_bytes, length)));
        loop {
            match timeout(WAIT_MAX, admission.as_mut()).await {
                Ok(result) => return Ok(result?),
                Err(_) => self.metrics.memory_shortages.fetch_add(1, Relaxed),
            };
        }
    }
}

/// gRPC sends no Content-Length, but a flag and a length before its message.
fn grpc_body_length(prefix: [u8; 5]) -> u64 {
    let [_, length @ ..] = prefix;
    u64::from(u32::from_be_bytes(length)) + prefix.len() as u64
}
