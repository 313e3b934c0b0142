//! Tasks of a shard: spawned on the shard that runs, never moved to another.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::world;

/// Which scheduling queue a task runs in.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// Raft ticks, commits and peer connections. They wait for at most one turn of the executor,
    /// however many other tasks are ready, so that load on a shard causes no elections.
    Control,
    /// Latency-sensitive work: client connections, coordinators.
    Latency,
    /// Retention, compaction and replica catch-up. It gets a small share of the CPU while latency
    /// work is ready, so nothing latency-sensitive may wait for it.
    Background,
}

/// A spawned task. Awaiting it gives its output; dropping it cancels it: it is not polled again and
/// its future is dropped soon after, not within the call.
#[must_use = "dropping a task cancels it; call detach() to let it run"]
pub struct Task<T>(world::task::Task<T>);

impl<T: 'static> Task<T> {
    /// Lets the task run to completion in the background.
    pub fn detach(self) {
        self.0.detach();
    }
}

impl<T: 'static> Future for Task<T> {
    type Output = T;
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        Pin::new(&mut self.0).poll(cx)
    }
}

/// Spawns a task on this shard; it is first polled later, not within the call. Tasks of one class
/// begin in the order in which they were spawned.
///
/// Tasks still alive when the shard's main future returns are dropped.
pub fn spawn<T: 'static>(class: Class, f: impl Future<Output = T> + 'static) -> Task<T> {
    Task(world::task::spawn(class, f))
}

/// Lets every other ready task of this class run once.
pub async fn yield_now() {
    futures_lite::future::yield_now().await;
}

/// Yields if this task has used up its time slice or urgent input is waiting. A few nanoseconds if
/// not: call it in every loop whose length a client or a file decides. Only a background task
/// yields to input at once; the others first run for a fraction of their slice.
pub async fn yield_if_needed() {
    world::task::yield_if_needed().await;
}

/// Whether this task has used up its time slice. About 25 ns. For a loop that must release a borrow
/// before it calls [`yield_if_slice_used`].
///
/// In the simulator a slice lasts a fixed number of calls, so no random number is drawn.
pub fn is_slice_used() -> bool {
    world::task::is_slice_used()
}

/// Yields if this task has used up its time slice: call it in loops over partitions, topics or
/// groups. Unlike [`yield_if_needed`] it ignores pending input, so a short loop never yields and a
/// long one advances by a whole slice on a saturated shard too.
///
/// A latency task that yields here continues after the tasks with short work, so hundreds of long
/// requests delay a short one by one slice, not by one slice each.
pub async fn yield_if_slice_used() {
    if is_slice_used() {
        world::task::defer();
        yield_now().await;
    }
}

/// Runs bulk work of a latency task, such as reading or sending a backlog, after the tasks with
/// short work. That holds after every wake-up, so any number of such tasks delay a short one by at
/// most one slice. `work` itself must still call [`yield_if_needed`] in its loops.
pub fn deferred<F: Future + Unpin>(mut work: F) -> impl Future<Output = F::Output> {
    std::future::poll_fn(move |cx| {
        world::task::defer();
        if world::task::must_defer() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        Pin::new(&mut work).poll(cx)
    })
}

/// Collects `items` like [`Iterator::collect`], yielding whenever the time slice is used up.
pub async fn collect_sliced<T, C: Default + Extend<T>>(items: impl IntoIterator<Item = T>) -> C {
    let mut collected = C::default();
    for item in items {
        collected.extend([item]);
        yield_if_slice_used().await;
    }
    collected
}

/// The most buffers that are freed without a check of the time slice.
pub const FREES_PER_STEP: usize = 256;

/// Drops `items`, for a caller that cannot yield. More than [`FREES_PER_STEP`] are left to a new
/// task, which keeps the time slice. Outside a task of the built-in executor, all are dropped now.
pub fn drop_sliced<T: 'static>(items: VecDeque<T>) {
    if items.len() > FREES_PER_STEP && world::task::can_spawn_in_drop() {
        let free = async move {
            for item in items {
                drop(item);
                yield_if_slice_used().await;
            }
        };
        spawn(Class::Latency, free).detach();
    }
}

/// Runs a computation of milliseconds, such as an assignor, on the shard's low-priority compute
/// thread, so that it does not delay other tasks. Computations run one at a time, in order. If the
/// future is dropped before `f` starts, `f` never runs.
pub async fn compute<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    #[cfg(not(simulation))]
    return world::blocking::compute(f).await;
    #[cfg(simulation)]
    return f();
}

/// Like [`compute`], on a thread of normal priority: for work that holds a lock of the cluster.
pub async fn compute_urgent<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    #[cfg(not(simulation))]
    return world::blocking::compute_urgent(f).await;
    #[cfg(simulation)]
    return f();
}

/// Like [`compute`], for a step of a login or a TLS handshake. These have a thread of their own, so
/// that they never wait for the work of requests.
pub async fn compute_login<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    #[cfg(not(simulation))]
    return world::blocking::compute_login(f).await;
    #[cfg(simulation)]
    return f();
}

/// Like [`compute`], for compression that may take seconds. It has a thread of its own, so that
/// short computations do not wait for it.
pub async fn compress<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    #[cfg(not(simulation))]
    return world::blocking::compress(f).await;
    #[cfg(simulation)]
    {
        crate::time::sleep(std::time::Duration::from_millis(3)).await;
        f()
    }
}

/// Runs `f`, which may block for seconds, on a thread of its own.
pub async fn blocking<R: Send + 'static>(f: impl FnOnce() -> R + Send + 'static) -> R {
    #[cfg(not(simulation))]
    return world::blocking::run_on_new_thread(f).await;
    #[cfg(simulation)]
    return f();
}
