//! Starts glommio executors: all of a node's shards, or one for a test.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement, PoolPlacement};

use super::blocking::Threads;
use super::cpu_latency::SyncedWrites;
use super::file_io::FileIo;
use super::heartbeat::{Heartbeat, SPIN_MAX};
pub use super::launch::fail_stop;
use super::launch::{Prepared, Setup, launch, requested_backend, shard_error};
use super::ring::Ring;
use super::shard::Shard;
use super::{io_uring_probe, limits};
use crate::shards::{Context, IoBackend, IoUringUnavailable, Options, Realtime, StartError};

/// Entries in each of glommio's three rings. A shard submits on every loop iteration, so a ring
/// only needs to hold the requests of one iteration.
const RING_DEPTH: usize = 128;

/// The minimum size of glommio's registered memory, which is unused here.
const IO_MEMORY: usize = 64 * 1024;

/// glommio fails to start with a lower limit of locked memory.
const MEMLOCK_BYTES_MIN: u64 = 512 * 1024;

pub fn run<M, F, Fut>(opts: Options, main: F) -> Result<(), StartError>
where
    M: Send + 'static,
    F: Fn(Context<M>) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = ()> + 'static,
{
    check(&opts)?;
    let on_start = || tracing::info!(shards = opts.count, "I/O backend: io_uring, through glommio");
    launch(&opts, prepare, on_start, main)
}

pub fn block_on<T: 'static>(f: impl Future<Output = T> + 'static) -> T {
    let opts = Options { descriptors_min: 0, ..Options::default() };
    let shard = check(&opts).and_then(|()| prepare(&opts, Setup::default()));
    shard.unwrap_or_else(|error| panic!("{error}")).run(f)
}

/// Returns errors for host limitations, on most of which glommio would panic.
fn check(opts: &Options) -> Result<(), StartError> {
    if requested_backend(opts)? == IoBackend::Epoll {
        return Err(StartError::NotOnGlommio { feature: "the epoll backend" });
    }
    if let Realtime::Priority(_) = opts.realtime {
        return Err(StartError::NotOnGlommio { feature: "a real-time priority" });
    }
    limits::prepare(opts.descriptors_min)?;
    let limit = limits::memlock_bytes();
    if limit < MEMLOCK_BYTES_MIN {
        return Err(StartError::GlommioNeedsIoUring(IoUringUnavailable::Memlock { limit }));
    }
    io_uring_probe::probe().map_err(StartError::GlommioNeedsIoUring)
}

struct GlommioShard {
    executor: LocalExecutor,
    ring: Rc<Ring>,
    files: FileIo,
    threads: Threads,
    heartbeat: Heartbeat,
    writes: SyncedWrites,
    slice: Duration,
}

fn prepare(opts: &Options, setup: Setup) -> Result<GlommioShard, StartError> {
    let Setup { id, cpu, writes } = setup;
    let ring = Ring::new().map_err(io_uring_probe::explain);
    let ring = Rc::new(ring.map_err(StartError::GlommioNeedsIoUring)?);
    let mut builder = LocalExecutorBuilder::new(cpu.map_or(Placement::Unbound, Placement::Fixed))
        .name(&opts.name)
        .io_memory(IO_MEMORY)
        .ring_depth(RING_DEPTH)
        .preempt_timer(opts.slice)
        .blocking_thread_pool_placement(PoolPlacement::Unbound(1));
    if !opts.spin.is_zero() {
        builder = builder.spin_before_park(opts.spin.min(SPIN_MAX));
    }
    Ok(GlommioShard {
        executor: builder.make().map_err(|e| shard_error(id, e))?,
        files: FileIo::start(Some(Rc::clone(&ring))).map_err(|e| shard_error(id, e))?,
        threads: Threads::start().map_err(|e| shard_error(id, e))?,
        heartbeat: Heartbeat::start().map_err(|e| shard_error(id, e))?,
        ring,
        writes,
        slice: opts.slice,
    })
}

impl Prepared for GlommioShard {
    fn run<T: 'static>(self, main: impl Future<Output = T> + 'static) -> T {
        let GlommioShard { executor, ring, files, threads, heartbeat, writes, slice } = self;
        executor.run(async move {
            let shard = Shard::enter(files, threads, writes, slice);
            let reaper = glommio::spawn_local_into(async move { ring.reap().await }, shard.latency)
                .expect("the queue was just created");
            let heartbeat = heartbeat.beat(Rc::clone(&shard.activity));
            let heartbeat = glommio::spawn_local_into(heartbeat, shard.latency)
                .expect("the queue was just created");
            let output = crate::task::spawn(crate::task::Class::Latency, main).await;
            shard.live.close().await;
            shard.files.drain();
            shard.threads.drain();
            reaper.cancel().await;
            heartbeat.cancel().await;
            Shard::leave();
            output
        })
    }
}
