//! The worker processes of a node. Together they never exceed the memory that they are given.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::error::WorkerError;
use crate::executor::Executor;
use crate::messages::{Key, Source, read_frame};
use crate::process::{POLL_INTERVAL, Process, Task};
use crate::queue::Queue;

/// There is a further worker only if each then has this much.
const SHARED_WORKER_BYTES_MIN: usize = 256 << 20;
const WORKERS_MAX: usize = 4;

/// The worker processes of a node. None runs before the first job.
pub struct Workers {
    /// `None` if jobs run in the calling thread.
    worker_bytes: Option<usize>,
    /// Secret, so that no client can choose two schemas with one key.
    keys: RandomState,
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    /// The workers without a job, the most recently used last. `None` is one that is not running.
    idle: Vec<Option<Process>>,
    queue: Queue,
}

impl Workers {
    /// Workers that share `memory_bytes`. The executable must pass [`COMMAND`](crate::COMMAND) to
    /// [`run`](crate::run).
    pub fn new(memory_bytes: usize) -> Workers {
        let count = (memory_bytes / SHARED_WORKER_BYTES_MIN).clamp(1, WORKERS_MAX);
        Workers::with(count, Some(memory_bytes / count))
    }

    /// Runs jobs in the calling thread and without limits, so that a fuzzer sees their panics.
    pub fn uncontained() -> Workers {
        Workers::with(0, None)
    }

    fn with(count: usize, worker_bytes: Option<usize>) -> Workers {
        let state = State { idle: (0..count).map(|_| None).collect(), queue: Queue::default() };
        let (keys, changed) = (RandomState::new(), Condvar::new());
        Workers { worker_bytes, keys, state: Mutex::new(state), changed }
    }

    pub(crate) fn key(&self, source: &Source<'_>) -> Key {
        self.keys.hash_one(source)
    }

    /// Waits for the user's turn, and returns the value of the response.
    pub(crate) fn run(&self, user: &str, task: &Task<'_>) -> Result<Vec<u8>, WorkerError> {
        let Some(worker_bytes) = self.worker_bytes else {
            let frame = Executor::default().execute(&task.request(false, |_, _| true));
            return read_frame(&mut &frame[..], usize::MAX).map_err(WorkerError::unavailable);
        };
        let mut worker = self.acquire(user, task)?;
        let (was_running, started) = (worker.is_some(), Instant::now());
        let mut response = attempt(&mut worker, worker_bytes, task);
        // Earlier jobs may have used up its memory, or it was killed while idle.
        if was_running
            && matches!(response, Err(WorkerError::Memory { .. } | WorkerError::Unavailable { .. }))
        {
            response = attempt(&mut worker, worker_bytes, task);
        }
        let mut state = self.lock();
        state.queue.finish(user, started, Instant::now());
        let place = if worker.is_some() { state.idle.len() } else { 0 };
        state.idle.insert(place, worker);
        self.changed.notify_all();
        response
    }

    fn acquire(&self, user: &str, task: &Task<'_>) -> Result<Option<Process>, WorkerError> {
        let mut state = self.lock();
        let ticket = state.queue.join(user);
        let acquired = loop {
            if let Err(abandoned) = (task.check_wanted)() {
                state.queue.leave(ticket);
                break Err(abandoned);
            }
            if state.queue.is_next(ticket, Instant::now())
                && let Some(worker) = state.idle.pop()
            {
                state.queue.start(ticket);
                break Ok(worker);
            }
            let waited = self.changed.wait_timeout(state, POLL_INTERVAL);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        };
        self.changed.notify_all();
        acquired
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Starts the worker if necessary, and ends it if the job fails.
fn attempt(
    worker: &mut Option<Process>,
    memory_bytes: usize,
    task: &Task<'_>,
) -> Result<Vec<u8>, WorkerError> {
    let mut process = match worker.take() {
        Some(process) => process,
        None => Process::start(memory_bytes)
            .map_err(|error| WorkerError::unavailable(format!("it cannot be started: {error}")))?,
    };
    let response = process.run(task)?;
    *worker = Some(process);
    Ok(response)
}
