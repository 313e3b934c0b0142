//! Starts the built-in executor, on io_uring where the host allows it and on epoll elsewhere.

use std::cell::RefCell;
use std::future::Future;
use std::rc::Rc;

use super::epoll::Epoll;
use super::executor::Executor;
pub use super::launch::fail_stop;
use super::launch::{Prepared, Setup, launch, requested_backend, shard_error};
use super::reactor::Reactor;
use super::ring::Ring;
use super::shard::Shard;
use super::{affinity, io_uring_probe, limits, realtime};
use crate::shards::{Context, IoBackend, Options, StartError};

pub fn run<M, F, Fut>(opts: Options, main: F) -> Result<(), StartError>
where
    M: Send + 'static,
    F: Fn(Context<M>) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = ()> + 'static,
{
    limits::prepare(opts.descriptors_min)?;
    let priority = realtime::granted(opts.realtime)?;
    with_fallback(&opts, |backend| {
        let prepare = move |opts: &Options, setup| prepare(opts, setup, backend, priority);
        let on_start = || tracing::info!(shards = opts.count, "I/O backend: {backend}");
        launch(&opts, prepare, on_start, main.clone())
    })
}

pub fn block_on<T: 'static>(f: impl Future<Output = T> + 'static) -> T {
    let opts = Options::default();
    let shard = limits::prepare(0).and_then(|()| {
        with_fallback(&opts, |backend| prepare(&opts, Setup::default(), backend, 0))
    });
    shard.unwrap_or_else(|error| panic!("{error}")).run(f)
}

/// Calls `start` with the backend to use, and again with epoll if io_uring was only preferred and
/// turns out to be unavailable. The probe alone cannot tell: each shard's ring counts against the
/// user's limit of locked memory.
fn with_fallback<T>(
    opts: &Options,
    start: impl Fn(IoBackend) -> Result<T, StartError>,
) -> Result<T, StartError> {
    let requested = requested_backend(opts)?;
    if requested == IoBackend::Epoll {
        return start(IoBackend::Epoll);
    }
    let probed = io_uring_probe::probe().map_err(StartError::IoUring);
    match probed.and_then(|()| start(IoBackend::IoUring)) {
        Err(StartError::IoUring(reason)) if requested == IoBackend::Auto => {
            tracing::warn!(
                "using epoll and I/O threads, which give the same guarantees with more system \
                 calls, because {reason}, or set millrace.io.backend=epoll to silence this warning"
            );
            start(IoBackend::Epoll)
        }
        started => started,
    }
}

fn prepare(
    opts: &Options,
    setup: Setup,
    backend: IoBackend,
    priority: u8,
) -> Result<Rc<Shard>, StartError> {
    let id = setup.id;
    affinity::confine_thread(&setup.cpu.into_iter().collect());
    let reactor = match backend {
        IoBackend::Epoll => Reactor::Epoll(Epoll::new().map_err(|e| shard_error(id, e))?),
        _ => Reactor::IoUring(Rc::new(Ring::for_executor().map_err(io_uring_probe::explain)?)),
    };
    let executor = Executor::new(opts, priority, &reactor).map_err(|e| shard_error(id, e))?;
    Shard::new(reactor, executor, setup.writes).map_err(|e| shard_error(id, e))
}

impl Prepared for Rc<Shard> {
    fn run<T: 'static>(self, main: impl Future<Output = T> + 'static) -> T {
        self.enter();
        // Also leaves when a task panics; the tasks are then dropped with the shard.
        let leave = Leave(&self);
        let output = Rc::new(RefCell::new(None));
        let slot = Rc::clone(&output);
        let main = crate::task::spawn(crate::task::Class::Latency, async move {
            *slot.borrow_mut() = Some(main.await);
        });
        self.executor.run(&self.reactor, || output.borrow().is_some());
        drop(main);
        drop(leave);
        output.take().expect("the executor ran until it was set")
    }
}

struct Leave<'a>(&'a Rc<Shard>);

impl Drop for Leave<'_> {
    fn drop(&mut self) {
        self.0.executor.clear();
        self.0.files.drain();
        self.0.threads.drain();
        Shard::leave();
    }
}
