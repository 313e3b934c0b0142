//! The blocking write back end: one operating-system thread per shard that commits.
//!
//! Each request travels through a channel with a handle for its result. The thread exits when the
//! shard drops its end.
//!
//! An otherwise idle shard may write small frames inline ([`CommitThread::write_inline`]). That
//! saves two thread switches and two wake-ups, a third of the latency of a single synced write on a
//! fast disk. The shard is blocked meanwhile, so it does this only while recent writes average less
//! than [`INLINE_NS_MAX`]; after a stalled write, the next few dozen go through the thread.
//!
//! The thread is in the real-time class only while its shard may be (`realtime.rs`). At a higher
//! priority than a busy shard it would preempt the shard three times per write, which doubles the
//! p99 with three nodes on one CPU (benchmark scenario 2).

use std::cell::Cell;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::affinity::SHARD_CPUS;
use super::completion::{Completer, completion_pair};
use super::queue::{Receiver, Sender, start_worker_on};
use super::realtime;
use super::run_queue_clock::RunQueueClock;
use super::syscalls;
use super::time::now_ns;
use crate::recorder::{Span, record_writer_delay};
use crate::time::Instant;

/// Larger writes than this always go to the thread.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// A shard writes inline only while the average write takes less than this: the time slice of a
/// task, for which the shard's other work may have to wait anyway.
const INLINE_NS_MAX: u64 = 500_000;
/// The latest write has a weight of 1/N in that average.
const LATENCY_WEIGHT: u64 = 8;

/// The thread's wait for a CPU is read after a request that took this long.
const EXAMINED_NS_MIN: u64 = 2_000_000;
/// It is also read after this many requests, so that their short waits do not add up.
const UNEXAMINED_MAX: usize = 32;

thread_local! {
    /// The shard has slept in a write, which its stall detector has yet to account for.
    pub(super) static HAS_WRITTEN_INLINE: Cell<bool> = const { Cell::new(false) };
}

pub(super) struct CommitThread {
    requests: Sender<Request>,
    /// Moving average of the latency of small writes; starts high because it is unknown.
    latency_ns: Cell<u64>,
    in_flight: Cell<usize>,
    priority: Cell<u8>,
}

struct Request {
    /// `None` for a request that only marks a position in the queue.
    fd: Option<Arc<OwnedFd>>,
    pos: u64,
    bufs: Vec<Bytes>,
    priority: u8,
    sent_ns: u64,
    completer: Completer<Written>,
}

/// The result of a write, its duration, and the thread's wait for a CPU, in nanoseconds.
type Written = (io::Result<()>, u64, u64);

impl CommitThread {
    /// Starts the thread.
    pub fn start() -> io::Result<CommitThread> {
        let cpus = SHARD_CPUS.with_borrow(|it| it.commit.clone());
        let requests = start_worker_on(cpus, "commit", serve)?;
        Ok(CommitThread {
            requests,
            latency_ns: Cell::new(INLINE_NS_MAX * LATENCY_WEIGHT),
            in_flight: Cell::new(0),
            priority: Cell::new(0),
        })
    }

    /// The thread's priority in the real-time class from the next write on, 0 for the ordinary
    /// class.
    #[cfg_attr(
        feature = "glommio",
        allow(dead_code, reason = "only the built-in executor uses it")
    )]
    pub fn set_priority(&self, priority: u8) {
        self.priority.set(priority);
    }

    /// Writes all of `bufs` from `pos`; on stable storage when it returns. Returns the time that the
    /// drive took.
    pub async fn write(
        &self,
        fd: Arc<OwnedFd>,
        pos: u64,
        bufs: Vec<Bytes>,
    ) -> io::Result<Duration> {
        let small = bytes_of(&bufs) <= INLINE_BYTES_MAX;
        let (completer, completion) = completion_pair();
        // The frames are then freed on this thread, whose allocator keeps them for the next ones.
        let _frames = bufs.clone();
        let (priority, sent_ns) = (self.priority.get(), Instant::recent().as_nanos());
        let request = Request { fd: Some(fd), pos, bufs, priority, sent_ns, completer };
        let _busy = Busy::new(&self.in_flight);
        self.requests.send(request).map_err(|_| io::Error::other("the commit thread has ended"))?;
        let (result, took_ns, queued_ns) = completion.await;
        if queued_ns > 0 {
            record_writer_delay(Span::from_nanos(sent_ns, sent_ns + queued_ns));
        }
        if small {
            self.record_latency(took_ns);
        }
        result.map(|()| Duration::from_nanos(took_ns))
    }

    /// Blocks until the writes queued so far have ended.
    pub fn drain(&self) {
        let (completer, completion) = completion_pair();
        let marker =
            Request { fd: None, pos: 0, bufs: Vec::new(), priority: 0, sent_ns: 0, completer };
        if self.requests.send(marker).is_ok() {
            drop(futures_lite::future::block_on(completion));
        }
    }

    /// Whether the shard may perform this write inline.
    pub fn may_write_inline(&self, bufs: &[Bytes]) -> bool {
        self.in_flight.get() == 0
            && self.latency_ns.get() < INLINE_NS_MAX
            && bytes_of(bufs) <= INLINE_BYTES_MAX
    }

    /// As [`CommitThread::write`], on the calling thread.
    pub fn write_inline(&self, fd: &OwnedFd, pos: u64, bufs: Vec<Bytes>) -> io::Result<Duration> {
        let begin = now_ns();
        let result = write_all(fd, pos, bufs);
        let took_ns = now_ns() - begin;
        HAS_WRITTEN_INLINE.set(true);
        self.record_latency(took_ns);
        result.map(|()| Duration::from_nanos(took_ns))
    }

    /// Whether the thread has something to write.
    #[cfg_attr(feature = "glommio", expect(dead_code, reason = "unused with glommio"))]
    pub fn is_busy(&self) -> bool {
        self.in_flight.get() > 0
    }

    fn record_latency(&self, took_ns: u64) {
        let latency_ns = self.latency_ns.get();
        self.latency_ns.set(latency_ns - latency_ns / LATENCY_WEIGHT + took_ns / LATENCY_WEIGHT);
    }
}

/// Counts a write as in flight until its future is dropped.
struct Busy<'a>(&'a Cell<usize>);

impl Busy<'_> {
    fn new(in_flight: &Cell<usize>) -> Busy<'_> {
        in_flight.set(in_flight.get() + 1);
        Busy(in_flight)
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

fn bytes_of(bufs: &[Bytes]) -> usize {
    bufs.iter().map(Bytes::len).sum()
}

fn serve(requests: Receiver<Request>) {
    let mut last_priority = 0;
    let (run_queue, mut queued_ns) = (RunQueueClock::of_this_thread(), 0);
    for (number, Request { fd, pos, bufs, priority, sent_ns, completer }) in requests.enumerate() {
        if std::mem::replace(&mut last_priority, priority) != priority {
            // The permission granted at startup may have been revoked.
            let _ = realtime::set_class(priority);
        }
        let begin = now_ns();
        let result = fd.map_or(Ok(()), |fd| write_all(&fd, pos, bufs));
        let (end, queued_before) = (now_ns(), queued_ns);
        if end - sent_ns >= EXAMINED_NS_MIN {
            queued_ns = run_queue.read_ns();
        }
        completer.complete((
            result,
            end - begin,
            queued_ns.saturating_sub(queued_before).min(end - sent_ns),
        ));
        if number.is_multiple_of(UNEXAMINED_MAX) {
            queued_ns = run_queue.read_ns();
        }
    }
}

fn write_all(fd: &OwnedFd, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
    syscalls::write_all(fd, pos, bufs, libc::RWF_DSYNC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_writes_inline_only_after_fast_writes_and_not_after_a_stall() {
        let commit = CommitThread::start().expect("a thread");
        let small = [Bytes::from_static(&[0; 4096])];
        assert!(!commit.may_write_inline(&small), "the disk latency is not known yet");
        let mut writes = 0;
        while !commit.may_write_inline(&small) {
            commit.record_latency(INLINE_NS_MAX / 2);
            writes += 1;
            assert!(writes < 100);
        }
        assert!(!commit.may_write_inline(&[Bytes::from(vec![0; INLINE_BYTES_MAX + 1])]));
        commit.record_latency(100 * INLINE_NS_MAX);
        assert!(!commit.may_write_inline(&small));
        let busy = Busy::new(&commit.in_flight);
        (0..100).for_each(|_| commit.record_latency(INLINE_NS_MAX / 2));
        assert!(!commit.may_write_inline(&small), "the thread is busy");
        drop(busy);
        assert!(commit.may_write_inline(&small));
    }
}
