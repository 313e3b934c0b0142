//! Blocking work of a listener's handlers, on a bounded number of threads.

use std::cell::OnceCell;
use std::sync::Arc;

use tokio::sync::Semaphore;

/// Parsers of schemas and JSON recurse up to their depth limits.
pub(crate) const STACK_BYTES: usize = 8 << 20;

thread_local! {
    static WORKERS: OnceCell<Arc<Semaphore>> = const { OnceCell::new() };
}

/// Sets the number of workers for the listener of this thread.
pub(crate) fn set_limit(workers_max: usize) {
    WORKERS.with(|workers| drop(workers.set(Arc::new(Semaphore::new(workers_max)))));
}

/// Runs `work` on a worker thread, once one is free. If the connection closes before that, the work
/// never starts, so the backlog is bounded by the connections.
///
/// # Panics
/// If not called by a [`Handler`](crate::Handler), or if `work` panics.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let workers = WORKERS.with(|it| it.get().cloned()).expect("a listener's thread has workers");
    let permit = workers.acquire_owned().await;
    let run = move || {
        let _permit = permit;
        work()
    };
    tokio::task::spawn_blocking(run).await.expect("a worker does not panic")
}
