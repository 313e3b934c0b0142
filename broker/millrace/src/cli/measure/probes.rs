//! Runs the probes of `host_probe` and the WAL's two write paths the way a node would use the host.
//! Every function blocks, on a hung drive without limit.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;
use std::{io, panic, thread};

use host_probe::{Limit, PAGE_BYTES, Pauses, SYNC_INTERVAL, ScratchFile};
use runtime::fs::{AlignedBuf, DirectFile, WriteBackend};
use runtime::shards::{self, CpuLatency, IoBackend, Options, StartError};
use runtime::time::Instant;

use super::directory::Site;
use super::figures::{DriveFigures, Latency};
use crate::cli::check::start_error;

/// The size of a WAL's first file.
const WAL_PAGES: usize = 1024;
/// Large transfers in flight. Each has its own file, since file systems serialize a file's appends.
const SEGMENTS: u64 = 8;
const LARGE_BYTES: usize = 1 << 20;
/// The number of windows that [`DriveProbe::measure`] takes.
pub(super) const WINDOWS_PER_DRIVE: u32 = 5;

/// How the node's shards would run on this host.
#[derive(Clone)]
pub(super) struct Placement {
    /// The options of one shard, with a definite I/O backend.
    shard: Options,
    shards: usize,
    /// The CPUs of the shards; empty if shards are not pinned.
    pinned: Vec<usize>,
}

impl Placement {
    pub fn of(node: &Options) -> Result<Placement, StartError> {
        let plan = node.cpu_plan();
        let pinned = BTreeSet::from_iter((0..node.count).filter_map(|it| plan.pinned_cpu(it)));
        let mut shard = Options { count: 1, cpus: Some(plan), ..node.clone() };
        start_error(shard.clone()).map_or(Ok(()), Err)?;
        let if_granted = |wanted: Options| start_error(wanted.clone()).is_none().then_some(wanted);
        if shard.io_backend == IoBackend::Auto {
            shard.io_backend = IoBackend::Epoll;
            let on_ring = Options { io_backend: IoBackend::IoUring, ..shard.clone() };
            shard = if_granted(on_ring).unwrap_or(shard);
        }
        // A node requests the bound after a second of writes, which a probe cannot wait for.
        if shard.cpu_latency == CpuLatency::WhileWriting {
            let cpu_latency = CpuLatency::AtMost(Duration::ZERO);
            shard = if_granted(Options { cpu_latency, ..shard.clone() }).unwrap_or(shard);
        }
        Ok(Placement { shard, shards: node.count, pinned: Vec::from_iter(pinned) })
    }

    /// Polls on the CPUs of all shards at once.
    pub fn pauses(&self, window: Duration) -> io::Result<Vec<(Option<usize>, Pauses)>> {
        // More threads than CPUs would measure each other.
        let unpinned = self.shards.min(thread::available_parallelism().map_or(1, usize::from));
        let mut threads = Vec::new();
        for shard in 0..unpinned.max(self.pinned.len()) {
            let cpu = self.pinned.get(shard).copied();
            threads.push(thread::Builder::new().spawn(move || {
                (cpu.filter(|cpu| host_probe::pin_to(&[*cpu]).is_ok()), Pauses::measure(window))
            })?);
        }
        let joined = threads.into_iter().map(thread::JoinHandle::join);
        Ok(joined.map(|it| it.unwrap_or_else(|payload| panic::resume_unwind(payload))).collect())
    }

    /// Runs `work` on a shard that has the CPUs of the node's first shard.
    fn on_shard<T: Send + 'static, Fut: Future<Output = io::Result<T>> + 'static>(
        &self,
        work: impl Fn() -> Fut + Clone + Send + 'static,
    ) -> io::Result<T> {
        let (sender, result) = mpsc::channel();
        let main = move |_: shards::Context<()>| {
            let (work, sender) = (work(), sender.clone());
            async move { drop(sender.send(work.await)) }
        };
        shards::run(self.shard.clone(), main).map_err(io::Error::other)?;
        result.try_recv().map_err(io::Error::other)?
    }
}

/// The temporary files on one drive. They stay open between probes, because freeing their blocks
/// would disturb the next probe.
pub(super) struct DriveProbe {
    wal: ScratchFile,
    segments: Vec<ScratchFile>,
}

impl DriveProbe {
    pub fn create(site: &Site) -> io::Result<DriveProbe> {
        let bytes = (site.scratch_bytes - (WAL_PAGES * PAGE_BYTES) as u64) / SEGMENTS;
        let segment = |_| ScratchFile::growing(&site.at, LARGE_BYTES, bytes / LARGE_BYTES as u64);
        let segments = (0..SEGMENTS).map(segment).collect::<io::Result<_>>()?;
        Ok(DriveProbe { wal: ScratchFile::filled(&site.at, WAL_PAGES)?, segments })
    }

    /// Fills in the drive's `figures`. Latency comes first, while the drive is still idle.
    pub fn measure(
        &mut self,
        mut figures: DriveFigures,
        placement: &Placement,
        window: Duration,
    ) -> io::Result<DriveFigures> {
        let writes = host_probe::synced_writes(&mut self.wal, Limit::Time(window))?;
        figures.alone = Latency::of(writes.iter().map(|write| write.duration).collect());
        let (path, has_ring) = (self.wal.path(), placement.shard.io_backend == IoBackend::IoUring);
        (figures.commit_thread, figures.ring) =
            placement.on_shard(move || commits(path.clone(), has_ring, 2 * window))?;
        figures.write_mb_s = self.write_mb_s(window)?;
        if self.wal.is_direct() {
            let (read, limit) = (ScratchFile::read_next, Limit::Time(window));
            figures.read_mb_s = Some(host_probe::bandwidth(&mut self.segments, read, limit)?);
        }
        Ok(figures)
    }

    pub fn write_mb_s(&mut self, window: Duration) -> io::Result<f64> {
        host_probe::bandwidth(&mut self.segments, ScratchFile::write_next, Limit::Time(window))
    }
}

/// The latency through the commit thread and through the ring. The paths alternate, so that a
/// disturbance affects both.
async fn commits(
    path: PathBuf,
    has_ring: bool,
    window: Duration,
) -> io::Result<(Latency, Option<Latency>)> {
    let thread = DirectFile::open(&path, 0, WriteBackend::CommitThread).await?;
    let ring = DirectFile::open(&path, 0, WriteBackend::IoUring).await?;
    // Virtual disks may skip a write of zeros.
    let mut page = AlignedBuf::zeroed(PAGE_BYTES);
    page.fill(2);
    let (page, mut position, start) = (page.freeze(), 0, Instant::now());
    let mut commit = async |file: &DirectFile| {
        runtime::time::sleep(SYNC_INTERVAL).await;
        position = (position + PAGE_BYTES as u64) % file.len();
        let began = Instant::now();
        file.write_durable(position, vec![page.clone()]).await.map(|()| began.elapsed())
    };
    let (mut on_thread, mut on_ring) = (Vec::new(), Vec::new());
    while on_thread.is_empty() || start.elapsed() < window {
        on_thread.push(commit(&thread).await?);
        if has_ring {
            on_ring.push(commit(&ring).await?);
        }
    }
    Ok((Latency::of(on_thread), has_ring.then(|| Latency::of(on_ring))))
}
