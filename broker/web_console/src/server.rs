//! The console's HTTP handler: limits, guards, and the hand-over of API calls to workers.

use std::sync::Arc;
use std::time::Duration;

use http_server::{
    Admission, Broker, Handler, Limits, LoginError, Port, Request, Response, StatusCode,
};
use registry::Registry;
use serde_json::json;
use tokio::sync::Semaphore;

use crate::call::{Call, Console};
use crate::connect::Connect;
use crate::error::{ApiError, Result};
use crate::logins::Logins;
use crate::response::{failure, json_response, secured};
use crate::{assets, guard, records, routes, single_sign_on};

const LIMITS: Limits = Limits {
    connections_max: 128,
    handling_eviction_delay: Duration::from_secs(2),
    transfer_eviction_delay: Duration::from_millis(100),
    head_bytes_max: 16 << 10,
    body_bytes_max: 4 << 20,
    bodies_bytes_max: 64 << 20,
    body_wait_max: Duration::from_secs(60),
    connection_timeout: Duration::from_secs(60),
    workers_max: 16,
};

const LOGIN_PATH: &str = "/api/login";
const SESSION_PATH: &str = "/api/session";
/// For the routes that anyone may call. Four times the largest token that fits into a header.
const ANONYMOUS_BODY_BYTES_MAX: usize = 4 * LIMITS.head_bytes_max;

/// The workers that may wait for Kafka Connect, so that its outage delays no other page.
const CONNECT_CALLS_MAX: usize = 2;

/// Checks the console's settings other than its address.
///
/// # Errors
/// A message with the key that is missing or invalid.
pub fn check(broker: &Broker) -> Result<(), String> {
    Connect::configured(&broker.node().config).map_err(|error| error.to_string())?;
    single_sign_on::check_single_sign_on(broker)
}

/// Serves the console on `port` until the process exits.
///
/// # Errors
/// If [`check`] fails, or the operating system refuses the thread.
pub fn serve(broker: &Broker, registry: &Registry, port: Port) -> Result<(), String> {
    let config = &broker.node().config;
    Connect::configured(config).map_err(|error| error.to_string())?;
    let admission = Admission::new(broker.node().memory.total_bytes(), LIMITS.workers_max);
    let limits = Limits { workers_max: admission.workers(), ..LIMITS };
    let server = Server {
        admission,
        connect_calls: Arc::new(Semaphore::new(CONNECT_CALLS_MAX)),
        console: Arc::new(Console::new(broker, registry)),
        hosts: http_server::Hosts::of(config, guard::LISTEN_KEY),
        logins: Logins::new(broker, port.address())?,
    };
    let no_thread = |error: std::io::Error| format!("cannot start a thread: {error}");
    server.console.load.start_sampling().map_err(no_thread)?;
    records::log_unmatched(broker).map_err(no_thread)?;
    port.serve(limits, server)
}

struct Server {
    admission: Admission,
    connect_calls: Arc<Semaphore>,
    console: Arc<Console>,
    hosts: http_server::Hosts,
    logins: Logins,
}

impl Handler for Server {
    async fn respond(&self, request: Request) -> Response {
        secured(self.route(request).await.unwrap_or_else(|error| failure(&error)))
    }

    async fn screen(&self, head: &Request) -> Option<Response> {
        let error = match self.admit(head) {
            Ok(()) if needs_login(head) => self.logins.caller(head, &self.admission).await.err()?,
            admitted => admitted.err()?,
        };
        Some(secured(failure(&error)))
    }

    fn own_body_bytes_max(&self, head: &Request) -> Option<usize> {
        (!needs_login(head)).then_some(ANONYMOUS_BODY_BYTES_MAX)
    }

    fn reject(&self, _: &Request, status: StatusCode, message: &str) -> Response {
        secured(json_response(status, &json!({ "error": message })))
    }
}

impl Server {
    /// The checks before the login.
    fn admit(&self, request: &Request) -> Result<()> {
        guard::check_host(&self.hosts, request)?;
        if is_api(request) {
            guard::check_same_origin(request)?;
            if !self.console.broker.node().is_ready() {
                return Err(LoginError::NotReady.into());
            }
        }
        Ok(())
    }

    async fn route(&self, request: Request) -> Result<Response> {
        self.admit(&request)?;
        match request.uri().path() {
            LOGIN_PATH => return self.logins.login(&request).await,
            SESSION_PATH => return self.logins.session(&request, &self.admission).await,
            _ if !is_api(&request) => return assets::respond(&request),
            _ => {}
        }
        let caller = self.logins.caller(&request, &self.admission).await?;
        let (route, parameters) = routes::find(&request)?;
        if route.is_change && self.logins.is_read_only(&caller) {
            return Err(ApiError::ReadOnly);
        }
        let console = Arc::clone(&self.console);
        let user = caller.identity.principal.clone();
        let is_large = route.is_large || Registry::is_large(&request);
        let permit = match route.calls_connect {
            true => Some(Arc::clone(&self.connect_calls).acquire_owned().await),
            false => None,
        };
        let work = move || {
            let _permit = permit;
            let call = Call { console: &console, caller, parameters, request };
            (route.handler)(&call).map(|body| json_response(StatusCode::OK, &body))
        };
        self.admission.run(user.as_str(), is_large, work).await
    }
}

fn is_api(request: &Request) -> bool {
    request.uri().path().starts_with("/api/")
}

fn needs_login(request: &Request) -> bool {
    is_api(request) && !matches!(request.uri().path(), LOGIN_PATH | SESSION_PATH)
}
