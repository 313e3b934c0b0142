//! The gateway's port: its limits, guards and logins.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use config::NodeConfig;
use http_server::header::{CACHE_CONTROL, HeaderMap, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http_server::{
    Admission, Body, Broker, Hosts, Limits, LoginError, Method, Peer, Port, Request, Response,
    Service, StatusCode, path_segments,
};
use metadata::staleness::is_cut_off;
use registry::Registry;

use crate::browsers::Origins;
use crate::call::{Call, Gateway};
use crate::consumers::Instances;
use crate::error::{GatewayError, Result};
use crate::gauge::Counted;
use crate::memory::{Access, Memory};
use crate::otlp::{grpc, health};
use crate::produce::Producer;
use crate::read::{FetchPermits, Watches};
use crate::rejections::{Rejection, Rejections};
use crate::user::User;
use crate::{response, routes, urls};

/// The key of the gateway's address.
pub const LISTEN_KEY: &str = "millrace.gateway.listen";

const THREADS_MAX: usize = 16;
/// Each thread has an allocator arena and workers of its own.
const BUDGET_PER_THREAD: usize = 128 << 20;
const WORKERS_MAX: usize = 32;
/// Not 60 s: OpenTelemetry's SDKs export at that interval, and would race with the closing.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(75);
const READY_PATH: &str = "/ready";

/// Checks the gateway's settings other than its address.
///
/// # Errors
/// A message with the key and the remedy.
pub fn check(config: &NodeConfig) -> Result<(), String> {
    urls::advertised(config)?;
    Origins::of(config).map(drop)
}

/// Serves the gateway on `port` until the process exits.
///
/// # Errors
/// If [`check`] fails, or the operating system refuses a thread.
pub fn serve(broker: &Broker, registry: &Registry, port: Port) -> Result<(), String> {
    let node = broker.node();
    check(&node.config)?;
    let (total_bytes, metrics) = (node.memory.total_bytes(), &node.metrics.gateway);
    let gateway = Arc::new(Gateway {
        broker: broker.clone(),
        registry: registry.clone(),
        admission: Admission::new(total_bytes, WORKERS_MAX),
        producer: Producer::default(),
        consumers: Instances::new(total_bytes),
        // The fewest permits: two batches at a time, and one of each user.
        large_reads: Admission::new(0, WORKERS_MAX),
        fetch_permits: FetchPermits::new(total_bytes),
        watches: Watches::default(),
        memory: Memory::of(node, broker.has_tls()),
        rejections: Rejections::new(metrics),
    });
    let limits = Limits {
        connections_max: gateway.memory.connections_max,
        // Requests run out of memory first, so none has to give up its connection.
        handling_eviction_delay: CONNECTION_TIMEOUT,
        transfer_eviction_delay: Duration::from_secs(1),
        body_bytes_max: gateway.memory.body_bytes_max,
        connection_timeout: CONNECTION_TIMEOUT,
        workers_max: gateway.admission.workers(),
        ..Limits::default()
    };
    // Devices use any name that leads to the node. Only a port that relies on being local for its
    // protection can be harmed by DNS rebinding and does without such names.
    let is_private = port.address().ip().is_loopback() && !broker.requires_login();
    let listener = Listener {
        gateway: gateway.clone(),
        origins: Arc::new(Origins::of(&node.config)?),
        hosts: is_private.then(|| Arc::new(Hosts::of(&node.config, LISTEN_KEY))),
    };
    let threads_max = (total_bytes / BUDGET_PER_THREAD).clamp(1, THREADS_MAX);
    port.serve_on_threads(threads_max, limits, &gateway.memory.budget, listener)
}

#[derive(Clone)]
struct Listener {
    gateway: Arc<Gateway>,
    origins: Arc<Origins>,
    hosts: Option<Arc<Hosts>>,
}

/// What a response needs of its request.
struct Reply {
    /// Empty unless the request names one.
    topic: String,
    peer: Option<Peer>,
    failure: fn(&GatewayError) -> Response,
    /// Without the CORS headers, a browser would hide the status from the page.
    headers: HeaderMap,
}

impl Service for Listener {
    async fn respond(&self, head: Request, body: Body) -> Response {
        if head.uri().path() == READY_PATH {
            return self.readiness();
        }
        if head.uri().path() == health::CHECK_PATH {
            let checked = health::check(&self.gateway, &head, &body).await;
            return checked.unwrap_or_else(|error| grpc::failure(&error));
        }
        let reply = self.reply_to(&head);
        let result = self.route(head, body, &reply.topic).await;
        self.finish(reply, result)
    }

    fn reject(&self, head: &Request, status: StatusCode, message: &str) -> Response {
        match head.uri().path() {
            READY_PATH => self.readiness(),
            health::CHECK_PATH => health::current(&self.gateway),
            _ => {
                self.finish(self.reply_to(head), Err(GatewayError::coded(status.as_u16(), message)))
            }
        }
    }
}

/// A replica that lags does not count, because the gateway reaches leaders on any node.
pub(crate) fn why_not_ready(broker: &Broker) -> Option<&'static str> {
    match broker.image().filter(|_| broker.node().accepts_http()) {
        None => Some("starting or stopping\n"),
        Some(image) => is_cut_off(&image).then_some("cut off\n"),
    }
}

impl Listener {
    /// For load balancers, which have no login.
    fn readiness(&self) -> Response {
        let (status, text) = match why_not_ready(&self.gateway.broker) {
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, reason),
            None => (StatusCode::OK, "ready\n"),
        };
        let mut response = response::of_bytes("text/plain", text);
        *response.status_mut() = status;
        response
    }

    fn reply_to(&self, head: &Request) -> Reply {
        let segments = path_segments(head.uri().path()).unwrap_or_default();
        let path: Vec<&str> = segments.iter().map(String::as_str).collect();
        Reply {
            topic: routes::topic_of(head, &path).unwrap_or_default().to_owned(),
            peer: head.extensions().get().cloned(),
            failure: routes::failure_format(head),
            headers: self.origins.admit(head).unwrap_or_default(),
        }
    }

    async fn route(&self, head: Request, body: Body, topic: &str) -> Result<Response> {
        if self.hosts.as_ref().is_some_and(|hosts| !hosts.allows(&head)) {
            return Err(GatewayError::ForeignHost);
        }
        self.origins.admit(&head)?;
        // A browser's preflight has no credentials.
        if head.method() == Method::OPTIONS {
            return Ok(response::no_content());
        }
        let broker = &self.gateway.broker;
        if !broker.node().is_ready() {
            return Err(LoginError::NotReady.into());
        }
        let user =
            User { gateway: self.gateway.clone(), caller: broker.authenticate(&head).await? };
        let access = match topic {
            "" => Access::Other,
            _ if head.method() == Method::GET => Access::Read(topic),
            _ => Access::Write(topic),
        };
        let call = Call::admit(user, head, body, access).await?;
        let _counted = Counted::new(&self.gateway, |it| &it.requests);
        routes::route(&call).await
    }

    fn finish(&self, reply: Reply, result: Result<Response>) -> Response {
        let Gateway { broker, rejections, .. } = &*self.gateway;
        let mut response = result.unwrap_or_else(|error| (reply.failure)(&error));
        // gRPC and a browser's reconnection report an error with status 200.
        let mut status = response.status();
        if let Some(Rejection(error)) = response.extensions_mut().remove() {
            let peer = reply.peer.map(|it| it.address);
            rejections.record(broker.image(), &reply.topic, peer, &error);
            status = error.status();
        }
        let metrics = &broker.node().metrics.gateway;
        let outcome = match status.as_u16() {
            ..400 => &metrics.succeeded,
            429 | 503 => &metrics.deferred,
            400..500 => &metrics.rejected,
            500.. => &metrics.failed,
        };
        outcome.fetch_add(1, Relaxed);
        let headers = response.headers_mut();
        headers.extend(reply.headers);
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }
}
