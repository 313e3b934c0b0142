//! Starts the schema registry, the console and the HTTP gateway, and connects them to the shards.
//!
//! Nothing here runs or allocates unless one of their keys is set.

use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use api::ApiShard;
use context::in_process::{Request, Response};
use context::node_stats::{NodeStats, Query};
use context::{Message, NodeContext, Router, Sharded};
use http_server::{Broker, Port, Respond, ShardChannel};
use metadata::NodeId;
use registry::Registry;
use runtime::shards::{Mailbox, ShardId};
use runtime::task::Class;

/// A key with an address, its usual port, and its name in the line of addresses.
struct Service {
    key: &'static str,
    port: u16,
    label: &'static str,
}

const CONSOLE: Service = Service { key: "millrace.console.listen", port: 8080, label: "console" };
const REGISTRY: Service =
    Service { key: "millrace.registry.listen", port: 8081, label: "schema.registry.url" };
const GATEWAY: Service = Service { key: http_gateway::LISTEN_KEY, port: 8082, label: "gateway" };
const SERVICES: [Service; 3] = [CONSOLE, REGISTRY, GATEWAY];

static ADDRESS_LINE: OnceLock<String> = OnceLock::new();
static MAILBOX: OnceLock<Mailbox<Message>> = OnceLock::new();

/// The settings with which `millrace dev` turns on all three and the metrics, except those that the
/// user has `set`. Without `has_usual_ports`, the system chooses the ports.
pub(super) fn dev_properties(has_usual_ports: bool, set: &[String]) -> String {
    let address = |port| format!("127.0.0.1:{}", if has_usual_ports { port } else { 0 });
    let addresses = SERVICES.map(|service| (service.key, address(service.port)));
    // The node logs this port, so it needs no fixed one that could be in use.
    let metrics = ("millrace.metrics.listen", address(0));
    let fallback = ("millrace.http.port.fallback", "true".into());
    let settings = addresses.into_iter().chain([metrics, fallback]);
    let unset = settings.filter(|(key, _)| !set.iter().any(|pair| pair.starts_with(key)));
    unset.map(|(key, value)| [key, "=", &value, "\n"].concat()).collect()
}

/// Binds the configured ports and starts their threads, before the shards start.
pub(super) fn start(node: &Arc<NodeContext>) -> Result<(), String> {
    let is_on = |service: &Service| address_of(node, service).is_some();
    if !SERVICES.iter().any(is_on) {
        return Ok(());
    }
    let broker = broker_of(node)?;
    let mut line = "millrace serves HTTP:".to_owned();
    let mut bind = |service: Service| {
        let port =
            is_on(&service).then(|| Port::bind(&broker, service.key, service.port)).transpose()?;
        line.extend(port.as_ref().map(|port| format!(" {}={}", service.label, port.url())));
        Ok::<_, String>(port)
    };
    let (console_port, registry_port) = (bind(CONSOLE)?, bind(REGISTRY)?);
    let gateway_port = bind(GATEWAY)?;
    let registry = Registry::new(&broker);
    if let Some(port) = console_port {
        web_console::serve(&broker, &registry, port)?;
    }

    if let Some(port) = registry_port {
        let _ = node.registry_address.set(port.address());
        registry.serve(port)?;
    }
    if let Some(port) = gateway_port {
        http_gateway::serve(&broker, &registry, port)?;
    }
    let _ = ADDRESS_LINE.set(line + "\n");
    Ok(())
}

/// Binds the ports as [`start`] does, and releases them. With `is_running`, a port that is in use
/// is taken to be the running node's.
pub fn check(node: &Arc<NodeContext>, is_running: bool) -> Result<(), String> {
    let is_in_use = |text: &str| {
        let address = config::Endpoint::parse(text)
            .and_then(|endpoint| context::addresses::resolve_side_port(&endpoint).ok());
        let error = address.and_then(|address| runtime::net::check_free(address).err());
        error.is_some_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
    };
    if address_of(node, &CONSOLE).is_some() {
        web_console::check(&broker_of(node)?)?;
    }
    if address_of(node, &GATEWAY).is_some() {
        http_gateway::check(&node.config)?;
    }
    let mut held = Vec::new();
    for service in SERVICES {
        let Some(address) = address_of(node, &service) else { continue };
        let broker = broker_of(node)?;
        if !(is_running && is_in_use(address)) {
            held.push(Port::bind(&broker, service.key, service.port)?);
        }
    }
    drop(held);
    Ok(())
}

fn address_of<'a>(node: &'a NodeContext, service: &Service) -> Option<&'a str> {
    node.config.values.get(service.key).filter(|address| !address.is_empty())
}

fn broker_of(node: &Arc<NodeContext>) -> Result<Broker, String> {
    let channel = Shards { count: node.metrics.shards.len(), next: AtomicUsize::new(0) };
    Broker::new(Arc::clone(node), channel)
}

/// Lets the side threads send to the shards. Every shard calls it when it starts.
pub fn attach(mailbox: &Mailbox<Message>) {
    if ADDRESS_LINE.get().is_some() {
        MAILBOX.get_or_init(|| mailbox.clone());
    }
}

/// The line with the addresses, or nothing if all are off.
pub fn address_line() -> &'static str {
    ADDRESS_LINE.get().map_or("", String::as_str)
}

/// Spreads the calls of the side threads over the shards.
struct Shards {
    count: usize,
    next: AtomicUsize,
}

impl Shards {
    fn spawn<Fut: Future<Output = ()> + 'static>(
        &self,
        call: impl FnOnce(Rc<ApiShard>) -> Fut + Send + 'static,
    ) {
        let to = ShardId((self.next.fetch_add(1, Ordering::Relaxed) % self.count) as u16);
        let mailbox = MAILBOX.get().expect("the shards of a ready node have started");
        let start = Box::new(move |router: &Rc<Router>| {
            router.service::<ApiShard>().spawn(Class::Latency, call);
        });
        mailbox.send(to, Message::Call(start));
    }
}

impl ShardChannel for Shards {
    fn submit(&self, request: Request, respond: Respond<Response>) {
        self.spawn(|shard| async move { respond(api::in_process::call(shard, request).await) });
    }

    fn query(&self, node: NodeId, query: Query, respond: Respond<NodeStats>) {
        self.spawn(
            move |shard| async move { respond(api::node_stats::call(shard, node, query).await) },
        );
    }
}
