//! The HTTP routes of a node: `/metrics` and `/metrics/kafka` (OpenMetrics text), `/health` (the
//! process responds) and `/ready` (the node serves and has caught up).
//!
//! Runs on the side thread, never on a shard. Only the metrics pages wait for the shards.

use std::net::SocketAddr;
use std::sync::Arc;

use context::NodeContext;

use crate::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use crate::metrics::MetricsPages;
use crate::server::Site;
use crate::service::WholeBodies;
use crate::{Handler, Limits, Request, Response, StatusCode, readiness};

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const BACKLOG: i32 = 1024;
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// Serves until the process exits.
///
/// # Errors
/// A message with the address and the remedy.
pub fn serve_node(address: SocketAddr, node: Arc<NodeContext>) -> Result<(), String> {
    let listener = runtime::net::listen_exclusively(address, BACKLOG).map_err(|e| {
        format!(
            "cannot listen on {address} for metrics ({e}); set millrace.metrics.listen to a free \
             address"
        )
    })?;
    let _ = node.metrics_address.set(listener.local_addr().unwrap_or(address));
    let limits = Limits::default().within(&node);
    let routes = Routes { metrics: MetricsPages::new(node.clone()), node: node.clone() };
    let service = WholeBodies::new(routes, &limits);
    let site = Site::new(limits, &service.budget, Some(&node));
    let tls = Box::new(move || node.authentication().http_tls());
    Site { tls, serves_while_stopping: true, ..site }
        .serve(listener, vec![service])
        .map_err(|e| format!("cannot start the HTTP thread: {e}"))
}

struct Routes {
    node: Arc<NodeContext>,
    metrics: MetricsPages,
}

impl Handler for Routes {
    async fn respond(&self, request: Request) -> Response {
        let text = |status, body: &str| response(status, PLAIN_TEXT, body.to_owned());
        let not_ready = || readiness::reasons(self.node.accepts_http(), &self.node.metrics);
        let authentication = self.node.authentication();
        let credentials = request.headers().get(AUTHORIZATION).map(HeaderValue::as_bytes);
        let is_probe = matches!(request.uri().path(), "/health" | "/ready");
        if !is_probe && !authentication.allows_http(credentials) {
            let mut response =
                text(StatusCode::UNAUTHORIZED, "log in as one of millrace.http.users\n");
            let challenge = HeaderValue::from_static("Basic realm=\"millrace\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            return response;
        }
        match request.uri().path() {
            "/metrics" => response(StatusCode::OK, OPEN_METRICS, self.metrics.native().await),
            "/metrics/kafka" => response(StatusCode::OK, OPEN_METRICS, self.metrics.kafka().await),
            "/health" => text(StatusCode::OK, "ok\n"),
            "/ready" => match &not_ready()[..] {
                [] => text(StatusCode::OK, "ready\n"),
                reasons => text(StatusCode::SERVICE_UNAVAILABLE, &readiness::explain(reasons)),
            },
            _ => text(StatusCode::NOT_FOUND, "try /metrics, /metrics/kafka, /health or /ready\n"),
        }
    }
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
