//! The threads of a port. Each accepts connections, and passes them to the thread with the fewest.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::{HttpDrain, NodeContext};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{LocalSet, spawn_local, yield_now};
use tokio::time::sleep;
use tokio_rustls::rustls::ServerConfig;

use crate::activity::{Entered, Stage};
use crate::budget::Budget;
use crate::open_connections::{OpenConnection, OpenConnections};
use crate::service::{Service, WholeBodies};
use crate::workers::{self, Workers};
use crate::{Handler, Limits, connection, http2};

/// Pause after a failed accept, which usually means that the process is out of descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// How often a new connection that waits checks for room.
const ROOM_INTERVAL: Duration = Duration::from_millis(5);

type Tls = Box<dyn Fn() -> Option<Arc<ServerConfig>> + Send + Sync>;
type Accepted = (std::net::TcpStream, OpenConnection, Entered);

/// What all connections of a port share.
pub(crate) struct Site {
    pub limits: Limits,
    pub budget: Arc<Budget>,
    /// The TLS configuration for the next connection, or `None` for plain HTTP.
    pub tls: Tls,
    pub has_http2: bool,
    pub grpc_age_max: Duration,
    /// Whether each piece of a body renews its connection's deadline. Only a port whose budget
    /// bounds its requests may allow that, or dripping clients could keep all connections.
    pub has_slow_bodies: bool,
    pub drain: Arc<HttpDrain>,
    /// Whether new requests are served during a drain, which then does not wait for them.
    pub serves_while_stopping: bool,
    /// The node whose health warns about this port.
    pub node: Option<Arc<NodeContext>>,
}

impl Site {
    /// A port with plain HTTP/1. Without a `node` it is never drained.
    pub fn new(limits: Limits, budget: &Arc<Budget>, node: Option<&Arc<NodeContext>>) -> Site {
        Site {
            limits,
            budget: budget.clone(),
            tls: Box::new(|| None),
            has_http2: false,
            grpc_age_max: http2::GRPC_AGE_MAX,
            has_slow_bodies: false,
            drain: node.map(|it| it.http_drain.clone()).unwrap_or_default(),
            serves_while_stopping: false,
            node: node.cloned(),
        }
    }

    /// Serves `listener` until the process exits, with a thread for each of `services`.
    pub fn serve<S: Service>(
        self,
        listener: std::net::TcpListener,
        services: Vec<S>,
    ) -> io::Result<()> {
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        let open = OpenConnections::new(self.limits, services.len());
        let (workers, site) = (Workers::new(self.limits.workers_max), Arc::new(self));
        // The limit of connections bounds these queues.
        let (inboxes, queues): (Vec<_>, Vec<_>) =
            services.iter().map(|_| unbounded_channel()).unzip();
        for (index, (service, queue)) in services.into_iter().zip(queues).enumerate() {
            let mut executor = tokio::runtime::Builder::new_current_thread();
            executor.enable_all().thread_name("http-worker");
            let executor = executor.thread_stack_size(workers::STACK_BYTES).build()?;
            let listener = {
                let _context = executor.enter();
                TcpListener::from_std(listener.try_clone()?)?
            };
            let (site, workers) = (site.clone(), workers.clone());
            let (open, inboxes) = (open.clone(), inboxes.clone());
            let run = move || {
                workers.install();
                let thread = Rc::new(Thread { index, service: Rc::new(service), site });
                let tasks = LocalSet::new();
                tasks.spawn_local(thread.clone().run_inbox_loop(queue));
                if let Some(node) = thread.site.node.clone().filter(|_| index == 0) {
                    tasks.spawn_local(open.clone().run_warning_loop(node, port));
                }
                tasks.block_on(&executor, thread.run_accept_loop(listener, open, inboxes));
            };
            std::thread::Builder::new().name("http".into()).spawn(run)?;
        }
        Ok(())
    }
}

/// Serves `listener` with plain HTTP on a new thread until the process exits.
///
/// # Errors
/// If the operating system refuses the thread or its event loop.
pub fn serve(
    listener: std::net::TcpListener,
    limits: Limits,
    handler: impl Handler,
) -> io::Result<()> {
    let service = WholeBodies::new(handler, &limits);
    Site::new(limits, &service.budget, None).serve(listener, vec![service])
}

struct Thread<S> {
    index: usize,
    service: Rc<S>,
    site: Arc<Site>,
}

impl<S: Service> Thread<S> {
    async fn run_accept_loop(
        &self,
        listener: TcpListener,
        open: Arc<OpenConnections>,
        inboxes: Vec<UnboundedSender<Accepted>>,
    ) {
        loop {
            let accepted = listener.accept().await;
            let (stream, peer) = match accepted.and_then(|(it, peer)| Ok((it.into_std()?, peer))) {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::debug!(%error, "failed to accept an HTTP connection");
                    sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            let (entry, silent) = loop {
                match open.add(self.index, peer.ip(), |it| it.enter(Stage::Transferring)) {
                    Some(added) => break added,
                    None => sleep(ROOM_INTERVAL).await,
                }
            };
            match entry.thread == self.index {
                true => self.start((stream, entry, silent)),
                false => drop(inboxes[entry.thread].send((stream, entry, silent))),
            }
            // Requests that queued up while the process was paused are served before further
            // accepts can evict their connections.
            yield_now().await;
        }
    }

    async fn run_inbox_loop(self: Rc<Self>, mut queue: UnboundedReceiver<Accepted>) {
        while let Some(accepted) = queue.recv().await {
            self.start(accepted);
        }
    }

    fn start(&self, (stream, entry, silent): Accepted) {
        let Ok(stream) = TcpStream::from_std(stream) else { return };
        let (service, site) = (self.service.clone(), self.site.clone());
        spawn_local(async move {
            connection::run(stream, service, site, entry.activity.clone(), silent).await;
            drop(entry);
        });
    }
}
