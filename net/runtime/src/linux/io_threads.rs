//! A shard's pool of threads for blocking file operations.
//!
//! It gives the guarantees of the ring: an operation whose future is dropped still runs to its
//! end, a slow operation does not delay others while a thread is left, writes to one descriptor
//! run in submission order, and [`IoThreads::drain`] waits for all of them.
//!
//! Each thread has its own lock-free queue (`queue.rs`), so a shard in the real-time class never
//! waits for a lock held by one of them. The first thread starts with the shard; if no more can be
//! started, operations queue on the existing ones.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::blocking::HelperThread;
use super::completion::{Completion, completion_pair};

/// Threads per shard, and so the number of file operations that it has in the kernel at once.
const THREADS_MAX: usize = 16;

pub(super) struct IoThreads {
    workers: RefCell<Vec<Worker>>,
}

struct Worker {
    thread: HelperThread,
    /// Unfinished operations, oldest first: for a write, its descriptor.
    queued: VecDeque<Option<RawFd>>,
    /// Operations finished since `queued` was last updated.
    finished: Arc<AtomicUsize>,
}

impl Worker {
    fn start() -> io::Result<Worker> {
        let thread = HelperThread::start("io")?;
        Ok(Worker { thread, queued: VecDeque::new(), finished: Arc::default() })
    }

    fn forget_finished(&mut self) {
        self.queued.drain(..self.finished.swap(0, Ordering::Acquire));
    }
}

impl IoThreads {
    pub fn start() -> io::Result<IoThreads> {
        Ok(IoThreads { workers: RefCell::new(vec![Worker::start()?]) })
    }

    /// Runs `operation` on a thread, after earlier operations with the same `writes_to`.
    pub fn run<R: Send + 'static>(
        &self,
        writes_to: Option<RawFd>,
        operation: impl FnOnce() -> R + Send + 'static,
    ) -> Completion<R> {
        let mut workers = self.workers.borrow_mut();
        let index = choose(&mut workers, writes_to);
        let worker = &mut workers[index];
        worker.queued.push_back(writes_to);
        let finished = Arc::clone(&worker.finished);
        let (completer, completion) = completion_pair();
        worker.thread.queue(move || {
            let result = operation();
            finished.fetch_add(1, Ordering::Release);
            completer.complete(result);
        });
        completion
    }

    /// Blocks until no operation is in flight, at the end of the shard.
    pub fn drain(&self) {
        self.workers.borrow().iter().for_each(|worker| worker.thread.drain());
    }
}

/// The worker that is writing to the same descriptor, else an idle one, else a new one, else the
/// least busy.
fn choose(workers: &mut Vec<Worker>, writes_to: Option<RawFd>) -> usize {
    workers.iter_mut().for_each(Worker::forget_finished);
    if writes_to.is_some()
        && let Some(index) = workers.iter().position(|worker| worker.queued.contains(&writes_to))
    {
        return index;
    }
    let least_busy = (0..workers.len()).min_by_key(|&index| workers[index].queued.len());
    let least_busy = least_busy.expect("the first thread starts with the pool");
    if !workers[least_busy].queued.is_empty()
        && workers.len() < THREADS_MAX
        && let Ok(worker) = Worker::start()
    {
        workers.push(worker);
        return workers.len() - 1;
    }
    least_busy
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, mpsc};

    use futures_lite::future::block_on;

    use super::*;

    #[test]
    fn a_stalled_write_delays_only_later_writes_to_its_descriptor() {
        let pool = IoThreads::start().unwrap();
        let order = Arc::new(Mutex::new(Vec::new()));
        let step = |name: &'static str| {
            let order = Arc::clone(&order);
            move || order.lock().unwrap().push(name)
        };
        let (release, stalled) = mpsc::channel::<()>();
        drop(pool.run(Some(7), move || stalled.recv()));
        drop(pool.run(Some(7), step("same file")));
        block_on(pool.run(Some(8), step("other file")));
        block_on(pool.run(None, step("read")));
        drop(release);
        pool.drain();
        assert_eq!(*order.lock().unwrap(), ["other file", "read", "same file"]);
    }

    #[test]
    fn the_pool_grows_only_under_load_and_up_to_its_bound() {
        let pool = IoThreads::start().unwrap();
        (0..100).for_each(|_| block_on(pool.run(None, || ())));
        assert_eq!(pool.workers.borrow().len(), 1);
        let stall = |_| {
            let (release, stalled) = mpsc::channel::<()>();
            drop(pool.run(None, move || stalled.recv()));
            release
        };
        let releases: Vec<_> = (0..3 * THREADS_MAX).map(stall).collect();
        assert_eq!(pool.workers.borrow().len(), THREADS_MAX);
        drop(releases);
        pool.drain();
    }
}
