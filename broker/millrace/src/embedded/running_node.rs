//! One run of an embedded node: its threads, and what the program's threads can see of it.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;

use context::{NodeContext, Sharded};
use futures_util::future::LocalBoxFuture;
use runtime::embedding::Embedding;
use runtime::shards::{self, CpuLatency, Pinning, Realtime};
use runtime::task::Class;
use rustix::process::{Resource, getrlimit};

use super::Error;
use super::founders::Founders;
use crate::cli::free_ports;
use crate::cli::startup::{self, Prepared};
use crate::node::{BootHook, BootStep, Extras, NodeSetup, Shard, shard_main};

/// With fewer descriptors in its budget, a node would accept hardly any connections.
const DESCRIPTORS_MIN: u64 = 256;

/// Dropping it halts the node and waits for its threads.
pub(super) struct RunningNode {
    context: Arc<NodeContext>,
    embedding: Embedding,
    /// A bit for each node id that this node reports as live. Zero until it serves.
    live_nodes: Arc<AtomicU32>,
    thread: Option<JoinHandle<()>>,
}

impl RunningNode {
    /// Starts one of `nodes` nodes, without waiting for it. Only a new cluster has `founders`.
    pub fn start(
        properties: &str,
        overrides: &[String],
        nodes: usize,
        founders: Option<Arc<Founders>>,
    ) -> Result<RunningNode, Error> {
        let invalid = |message| Error::InvalidConfig { message };
        let (config, warnings) = startup::load(properties, overrides, true).map_err(invalid)?;
        let id = config.node_id;
        let span = tracing::error_span!(parent: None, "node", id);
        let _entered = span.clone().entered();
        warnings.iter().for_each(|warning| tracing::debug!("{warning}"));
        let limit = getrlimit(Resource::Nofile).current;
        let descriptors = limit.map(|limit| (limit / nodes as u64).max(DESCRIPTORS_MIN));
        let small = |setup: &mut NodeSetup| setup.wants_small_wal_files = true;
        let Prepared { context, options } =
            startup::prepare_within(config, small, descriptors).map_err(invalid)?;
        // A child process that the program has just forked still holds the previous run's sockets.
        free_ports::wait_until_free_with(&context.setup.addresses, |message| {
            tracing::warn!("{message}")
        })
        .map_err(|error| Error::NodeFailed { node: id, reason: error.to_string() })?;
        let options = shards::Options {
            pin: Pinning::Never,
            realtime: Realtime::Never,
            cpu_latency: CpuLatency::OfHost,
            name: format!("node-{id}-shard"),
            ..options
        };
        let (embedding, live_nodes) = (Embedding::default(), Arc::<AtomicU32>::default());
        let hook: Arc<dyn BootHook> = Arc::new(Hook { founders, live_nodes: live_nodes.clone() });
        let (node, own_embedding) = (context.clone(), embedding.clone());
        let on_shard = move |shard| {
            let (node, hook, span) = (node.clone(), hook.clone(), span.clone());
            async move {
                // Held across awaits on purpose: every task of this thread belongs to the node.
                let _entered = span.entered();
                shard_main(shard, node, Extras { store: None, hook: Some(hook) }).await;
            }
        };
        let thread = embedding.spawn(format!("node-{id}"), move || {
            if let Err(error) = shards::run(options, on_shard) {
                own_embedding.fail(error.to_string());
            }
        });
        let thread = thread.map_err(|source| Error::io("start a node's thread", source))?;
        Ok(RunningNode { context, embedding, live_nodes, thread: Some(thread) })
    }

    pub fn id(&self) -> i32 {
        self.context.config.node_id
    }

    /// Whether this node serves, and reports `other` to clients.
    pub fn reports(&self, other: &RunningNode) -> bool {
        self.live_nodes.load(Ordering::Acquire) & (1 << other.id()) != 0
    }

    /// The node's failure, if it has one.
    pub fn check(&self) -> Result<(), Error> {
        // Before a fail-stop the node records a longer reason, with the remedy.
        let halted_by = self.embedding.failure();
        match self.context.failure.get().map(String::as_str).or(halted_by) {
            Some(reason) => Err(Error::NodeFailed { node: self.id(), reason: reason.to_owned() }),
            None => Ok(()),
        }
    }

    /// Begins a graceful shutdown.
    pub fn request_stop(&self) {
        self.embedding.request_stop();
    }

    /// Begins to end the threads at once.
    pub fn halt(&self) {
        self.embedding.halt();
    }

    pub fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.halt();
        // The thread contains its panics.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

struct Hook {
    founders: Option<Arc<Founders>>,
    live_nodes: Arc<AtomicU32>,
}

impl BootHook for Hook {
    fn reached<'a>(&'a self, step: BootStep, shard: &'a Rc<Shard>) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            match (step, &self.founders) {
                (BootStep::PeerPortOpen, Some(founders)) => founders.meet(shard).await,
                (BootStep::MetadataStarted, Some(founders)) => founders.elect(shard).await,
                (BootStep::PeerPortOpen | BootStep::MetadataStarted, None) => {}
                (BootStep::Ready, _) => {
                    let live_nodes = self.live_nodes.clone();
                    shard.spawn(Class::Latency, |shard| publish_live_nodes(shard, live_nodes));
                }
            }
        })
    }
}

/// Asking as a client instead would need the credentials of a secured listener.
async fn publish_live_nodes(shard: Rc<Shard>, live_nodes: Arc<AtomicU32>) {
    loop {
        let image = shard.image();
        let index = image.index;
        let has_installed = move |there: Rc<Shard>| async move {
            there.replicas.images.wait_index(index).await;
            true
        };
        shard.all_shards(has_installed).await;
        // A node from outside may join with any id.
        let bits = image.live_nodes().filter_map(|(id, _)| 1u32.checked_shl(id.0 as u32));
        live_nodes.store(bits.sum(), Ordering::Release);
        if Arc::ptr_eq(&image, &shard.image()) {
            shard.replicas.images.next().await;
        }
    }
}
