//! The socket of the schema registry, the console or the gateway, bound before the shards start.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use config::Endpoint;
use context::addresses::resolve_side_port;
use runtime::net::listen_exclusively;

use crate::server::Site;
use crate::service::WholeBodies;
use crate::{Broker, Budget, Handler, Limits, Service};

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

    /// Serves HTTP/1 on a new thread, with the broker's TLS, until the process exits.
    ///
    /// # Errors
    /// If the operating system refuses the thread.
    pub fn serve(self, limits: Limits, handler: impl Handler) -> Result<(), String> {
        let limits = limits.within(self.broker.node());
        let service = WholeBodies::new(handler, &limits);
        let site = Site::new(limits, &service.budget, Some(self.broker.node()));
        self.start(site, vec![service])
    }

    /// Like [`Port::serve`], with HTTP/2 as well, and a thread for each CPU up to `threads_max`.
    /// `budget` replaces the limits of bodies together and of their wait.
    ///
    /// # Errors
    /// If the operating system refuses a thread.
    pub fn serve_on_threads(
        self,
        threads_max: usize,
        limits: Limits,
        budget: &Arc<Budget>,
        service: impl Service + Clone,
    ) -> Result<(), String> {
        let site = Site::new(limits, budget, Some(self.broker.node()));
        let site = Site { has_http2: true, has_slow_bodies: true, ..site };
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let services = vec![service; cpus.min(threads_max)];
        self.start(site, services)
    }

    fn start(self, site: Site, services: Vec<impl Service>) -> Result<(), String> {
        let Port { listener, broker, .. } = self;
        let site = Site { tls: Box::new(move || broker.shared.logins.security.tls()), ..site };
        site.serve(listener, services).map_err(|e| format!("cannot start an HTTP thread: {e}"))
    }
}

fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let is_shared = a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified();
    is_shared && a.port() == b.port() && a.port() != 0
}
