//! The socket of the schema registry, the console or the gateway, bound before the shards start.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use config::Endpoint;
use context::addresses::resolve_side_port;
use runtime::net::listen_exclusively;
use tokio_rustls::rustls::ServerConfig;

use crate::{Broker, Handler, Limits, Request, Response, StatusCode};

const BACKLOG: i32 = 1024;

/// A bound HTTP port.
pub struct Port {
    listener: TcpListener,
    address: SocketAddr,
    broker: Broker,
}

impl Port {
    /// Binds the address in the configuration key `key`, whose port is usually `usual_port`.
    ///
    /// # Errors
    /// A message with the key and the remedy.
    pub fn bind(broker: &Broker, key: &str, usual_port: u16) -> Result<Port, String> {
        let (node, values) = (broker.node(), &broker.node().config.values);
        let text = values.get(key).unwrap_or_default();
        let endpoint = Endpoint::parse(text).ok_or_else(|| {
            format!("{key}={text} is not an address; write it as 127.0.0.1:{usual_port}")
        })?;
        let mut address = resolve_side_port(&endpoint)
            .map_err(|e| format!("{key}={text} names a host that cannot be resolved ({e})"))?;
        // The shards have not bound their ports yet.
        let mut others = node.setup.addresses.all();
        let mut bound = match others.any(|other| overlap(other.address, address)) {
            true => Err(ErrorKind::AddrInUse.into()),
            false => listen_exclusively(address, BACKLOG),
        };
        let fallback = values.get("millrace.http.port.fallback");
        if address.port() == usual_port
            && fallback.is_some_and(|it| it.eq_ignore_ascii_case("true"))
            && bound.as_ref().is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
        {
            address.set_port(0);
            bound = listen_exclusively(address, BACKLOG);
        }
        let failed = |e| format!("cannot listen on {text} ({e}); set {key} to a free address");
        let listener = bound.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Port { listener, address, broker: broker.clone() })
    }

    /// The bound address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL at which a client on this host reaches the port.
    pub fn url(&self) -> String {
        let scheme = if self.broker.has_tls() { "https" } else { "http" };
        match self.address.ip().is_unspecified() {
            true => format!("{scheme}://localhost:{}", self.address.port()),
            false => format!("{scheme}://{}", self.address),
        }
    }

    /// Serves on a new thread, with the broker's TLS, until the process exits.
    ///
    /// # Errors
    /// If the operating system refuses the thread.
    pub fn serve(self, limits: Limits, handler: impl Handler) -> Result<(), String> {
        let limits = limits.within(&self.broker.node().memory);
        crate::serve(self.listener, limits, Secured { handler, broker: self.broker })
            .map_err(|e| format!("cannot start an HTTP thread: {e}"))
    }
}

fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let is_shared = a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified();
    is_shared && a.port() == b.port() && a.port() != 0
}

struct Secured<H> {
    handler: H,
    broker: Broker,
}

impl<H: Handler> Handler for Secured<H> {
    fn respond(&self, request: Request) -> impl Future<Output = Response> {
        self.handler.respond(request)
    }

    fn screen(&self, head: &Request) -> impl Future<Output = Option<Response>> {
        self.handler.screen(head)
    }

    fn own_body_bytes_max(&self, head: &Request) -> Option<usize> {
        self.handler.own_body_bytes_max(head)
    }

    fn reject(&self, head: &Request, status: StatusCode, message: &str) -> Response {
        self.handler.reject(head, status, message)
    }

    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.broker.shared.logins.security.tls()
    }
}
