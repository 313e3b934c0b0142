//! How large the gateway's one budget is, and who owns what in it.
//!
//! Bodies, batches, fetched records, unsent responses and open requests all draw on it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use context::NodeContext;
use http_server::{Budget, Caller, Owner, Reservation};
use rustix::process::{Resource, getrlimit};
use security::Identity;

use crate::error::Result;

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
/// The gateway takes at most one in this many of the process's file descriptors.
const DESCRIPTOR_SHARE: u64 = 8;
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
}

impl Memory {
    pub fn of(node: &NodeContext, has_tls: bool) -> Memory {
        let percent = node.memory.total_bytes() / 100;
        let body_bytes_max = (node.memory.http_bodies_bytes_max(usize::MAX) / 2)
            .clamp(BODY_LIMIT_BYTES_MIN, BODY_BYTES_MAX);
        let capacity = (percent * BUDGET_PERCENT).clamp(body_bytes_max, BUDGET_BYTES_MAX);
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let connection_bytes = if has_tls { TLS_CONNECTION_BYTES } else { CONNECTION_BYTES };
        let connections_max = (percent * CONNECTIONS_PERCENT / connection_bytes)
            .min((descriptors / DESCRIPTOR_SHARE) as usize)
            .clamp(CONNECTIONS_MIN, CONNECTIONS_MAX);
        let metrics = node.metrics.gateway.clone();
        let gauge = move |bytes: usize| metrics.memory_bytes.store(bytes as u64, Relaxed);
        Memory {
            budget: Budget::new(capacity, WAIT_MAX, gauge),
            body_bytes_max,
            connections_max,
            request_bytes: (capacity / connections_max).max(HEAD_BYTES),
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

    /// Waits for the turn of a new request.
    pub async fn admit(&self, caller: &Caller, access: Access<'_>) -> Result<Arc<Reservation>> {
        let memory = self.reservation(caller, access);
        memory.admit(self.request_bytes).await?;
        memory.grow(HEAD_BYTES)?;
        Ok(memory)
    }
}
