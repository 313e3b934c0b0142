//! A shard's listeners, and the graceful shutdown of a node.

use std::rc::Rc;

use api::KafkaService;
use config::{NodeConfig, SocketListener};
use context::{ListenError, MemoryBudget, MemoryShare, NodeContext, Sharded, addresses};
use futures_util::future::{join, join_all};
use runtime::net::{PortClaim, UnixListener};
use runtime::task::{self, Class};
use server::{Listener, Options, Server};

use super::takeover::{self, final_offsets};
use crate::node::shard::Shard;

/// Claims the port for peers; hold the result until the shards have bound it.
pub(super) async fn claim_peer_port(node: &NodeContext) -> Result<PortClaim, String> {
    addresses::claim(node.setup.addresses.peers.as_slice()).await.map_err(|e| e.to_string())
}

/// The memory of a running request beyond its bytes: its future, its parts and its waiters.
const REQUEST_OVERHEAD_BYTES: usize = 2 << 10;

fn options(config: &NodeConfig, memory: &MemoryBudget) -> Options {
    let limits = &config.limits;
    // Kafka's default of 50 drops connections in a storm that `connection_rate_max` spreads over
    // several seconds.
    let is_set = config.values.set_value("socket.listen.backlog.size").is_some();
    let backlog = if is_set { limits.backlog } else { Options::default().backlog };
    // Kafka's default of 100 KiB keeps socket buffers from growing with the data in flight.
    let if_set = |name, bytes| config.values.set_value(name).and(bytes);
    Options {
        frame_bytes_max: limits.frame_bytes_max,
        request_bytes_max: limits.request_memory_bytes,
        request_overhead_bytes: REQUEST_OVERHEAD_BYTES,
        login_bytes_max: memory.login_bytes_max(),
        in_flight_max: limits.connection_requests_max,
        unsent_bytes_max: limits.connection_unsent_bytes_max,
        // The other half is for the minimal responses that fetches get above this limit.
        unsent_bytes_shard_max: (memory.shard_bytes(MemoryShare::Responses) / 2)
            .min(Options::default().unsent_bytes_shard_max),
        detaches_early: memory.is_tight(),
        partial_frame_timeout: limits.frame_timeout,
        idle_timeout: limits.idle_timeout,
        accepts_per_second: limits.connection_rate_max,
        backlog,
        // As in Kafka, the only listener is not protected.
        protected_listener: (config.listeners.len() > 1)
            .then(|| config.values.inter_broker_listener().name),
        low_latency: config.low_latency_sockets,
        send_buffer_bytes: if_set("socket.send.buffer.bytes", limits.send_buffer_bytes),
        receive_buffer_bytes: if_set("socket.receive.buffer.bytes", limits.receive_buffer_bytes),
    }
}

impl Shard {
    /// Opens the first sockets of the node, unless another process has the ports. Clients
    /// wait until `Shard::open_listeners`. Returns the addresses of shard 0, followed by the
    /// shard-direct ones of each further shard.
    pub(super) async fn bind_first(self: &Rc<Self>) -> Result<Vec<Listener>, String> {
        let addresses = &self.node.setup.addresses;
        let all: Vec<Listener> = addresses.for_clients().cloned().collect();
        let _claim = addresses::claim(&all).await.map_err(|e| e.to_string())?;
        let mut bound = self.bind(&addresses.clients)?;
        let is_direct =
            |it: &Listener| addresses.shard_ports.iter().any(|(_, of)| of.name == it.name);
        let shared: Vec<Listener> = bound.iter().filter(|it| !is_direct(it)).cloned().collect();
        // The node's registration needs the shards' ports, which the system may choose, and a Unix
        // socket is bound once for all of them.
        let binds_all = !addresses.shard_ports.is_empty() || !addresses.sockets.is_empty();
        for to in self.shards().skip(1).filter(|_| binds_all) {
            let own = addresses.shard_ports.iter().filter(|(shard, _)| *shard == to);
            let listeners: Vec<Listener> =
                shared.iter().chain(own.map(|it| &it.1)).cloned().collect();
            let there = self.on(to, move |there| async move { there.bind(&listeners) }).await?;
            bound.extend(there.into_iter().skip(shared.len()));
        }
        for socket in &addresses.sockets {
            self.bind_socket(socket)
                .await
                .map_err(|e| ListenError::of_socket(socket, e).to_string())?;
        }
        Ok(bound)
    }

    /// Gives the bound server of every shard a clone of a new Unix socket.
    async fn bind_socket(self: &Rc<Self>, config: &SocketListener) -> std::io::Result<()> {
        let backlog = options(&self.node.config, &self.node.memory).backlog;
        let socket = UnixListener::bind(&config.path, config.mode, backlog).await?;
        for to in self.shards() {
            let (name, socket) = (config.name.clone(), socket.clone());
            let add = move |there: Rc<Shard>| async move {
                let mut server = there.bound_server.borrow_mut();
                server.as_mut().expect("every shard has bound").add_unix_socket(&name, socket);
            };
            self.on(to, add).await;
        }
        Ok(())
    }

    fn bind(&self, listeners: &[Listener]) -> Result<Vec<Listener>, String> {
        let limits = self.node.connections.clone();
        let options = options(&self.replicas.images.settings(), &self.node.memory);
        let server = Server::bind(options, limits, listeners);
        let server = server.map_err(|e| {
            format!("{e}; stop the process that uses the address or change `listeners`")
        })?;
        let bound = server.listeners();
        self.bound_server.replace(Some(server));
        Ok(bound)
    }

    /// Starts accepting on `bound`, the addresses that shard 0 bound.
    pub(super) fn open_listeners(self: Rc<Self>, bound: Vec<Listener>) -> Result<(), String> {
        if self.bound_server.borrow().is_none() {
            self.bind(&bound)?;
        }
        let server = self.bound_server.take();
        if let Some(mut server) = server {
            let config = &self.node.config;
            let ports = config.listeners.iter().map(|it| (&it.name, it.is_shard_direct));
            let sockets = config.socket_listeners.iter().map(|it| (&it.name, false));
            for (name, is_shard_direct) in ports.chain(sockets) {
                if is_shard_direct {
                    server.mark_shard_port(name);
                }
                let accounts = super::security::accounts(&self);
                if let Some(authenticator) = self.node.authentication().listener(name, accounts) {
                    server.secure(name, authenticator);
                }
            }
            super::controller_listener::open(&self, &mut server);
            let running = KafkaService::start(self.api.clone(), server);
            let _ = self.metrics.network.set(running.counters());
            self.api.server.replace(Some(running));
        }
        Ok(())
    }

    async fn stop_serving(self: Rc<Self>) {
        let running = self.api.server.take();
        if let Some(running) = running {
            let timeout = self.node.config.stop_timeout;
            // The coordinators' pending appends may be blocked by a full disk.
            let close =
                join(self.groups.clone().close(), self.transactions.coordinators.clone().close());
            let coordinators = runtime::time::timeout(timeout, close);
            let _ = join(running.stop(timeout), coordinators).await;
        }
    }
}

/// Writes the files that Kafka writes at a clean shutdown.
async fn write_shutdown_files(shard: &Rc<Shard>) {
    let has_closed =
        |there: Rc<Shard>| async move { there.replicas.checkpointer.has_closed_logs() };
    let is_closed =
        !join_all(shard.shards().map(|to| shard.on(to, has_closed))).await.contains(&false);
    let left = join_all(shard.shards().map(|to| {
        shard.on(to, move |there| async move { final_offsets(&there, is_closed).await })
    }))
    .await;
    // Kafka ignores the offsets of partitions that are in another directory.
    for drive in shard.node.drives.online() {
        if let Err(error) = takeover::write(&drive.path, left.concat(), is_closed).await {
            tracing::warn!(%error, "failed to write Kafka's clean shutdown files");
        }
    }
}

/// Waits for SIGTERM, SIGINT or SIGHUP. After this call, they no longer terminate the process.
pub fn stop_requested() -> impl Future<Output = ()> {
    let requested = runtime::signal::stop_requested();
    async move {
        match requested.await {
            Ok(signal) => tracing::info!(?signal, "received a signal; stopping"),
            Err(error) => {
                tracing::warn!(%error, "failed to install signal handlers");
                std::future::pending::<()>().await;
            }
        }
    }
}

/// HTTP requests are clients of the shards, so they end while everything else still serves.
async fn drain_http(node: &NodeContext) {
    let requests = node.http_drain.run(node.config.stop_timeout).await;
    if requests > 0 {
        tracing::warn!(requests, "HTTP requests outlast millrace.stop.timeout.ms; closing them");
    }
}

/// Shuts the node down gracefully once `requested` resolves: drains the HTTP ports, transfers
/// leadership, fences the node, stops accepting requests, responds to the accepted ones, flushes
/// everything to segments and ends the shards.
pub fn shut_down_gracefully(shard: &Rc<Shard>, requested: impl Future<Output = ()> + 'static) {
    let shard = shard.clone();
    let stop =
        async move {
            requested.await;
            drain_http(&shard.node).await;
            shard.node.set_ready(false);
            shard.flush_features().await;
            join_all(shard.shards().map(|to| {
                shard.on(to, |there| async move {
                    there.cluster.transfers.transfer_all_leadership().await
                })
            }))
            .await;
            let stopped = shard.shards().map(|to| shard.on(to, Shard::stop_serving));
            join(join_all(stopped), shard.cluster.liveness.end_session()).await;
            let flushed = join_all(shard.shards().map(|to| {
                shard.on(to, |there| async move { there.replicas.group_host.stop().await })
            }))
            .await;
            let is_clean = flushed.iter().all(|durable| *durable);
            if is_clean {
                write_shutdown_files(&shard).await;
            }
            tracing::info!(is_clean, "node stopped");
            for to in shard.shards().filter(|to| *to != shard.id) {
                shard.send_to(to, |there| there.router.finish());
            }
            shard.router.finish();
        };
    task::spawn(Class::Latency, stop).detach();
}
