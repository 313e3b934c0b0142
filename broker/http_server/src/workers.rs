//! Blocking work of a listener's handlers, on a bounded number of threads.

use std::cell::OnceCell;
use std::sync::Arc;
use std::thread::LocalKey;

use tokio::sync::Semaphore;

/// Parsers of schemas and JSON recurse up to their depth limits.
pub(crate) const STACK_BYTES: usize = 8 << 20;

type Pool = OnceCell<Arc<Semaphore>>;

thread_local! {
    static WORKERS: Pool = const { OnceCell::new() };
    /// Logins have their own workers, so that they never wait for the work of requests.
    static LOGIN_WORKERS: Pool = const { OnceCell::new() };
}

/// The workers that all threads of a port share.
#[derive(Clone)]
pub(crate) struct Workers([Arc<Semaphore>; 2]);

impl Workers {
    pub fn new(workers_max: usize) -> Workers {
        Workers([(); 2].map(|()| Arc::new(Semaphore::new(workers_max))))
    }

    /// Lets the handlers of this thread use them.
    pub fn install(self) {
        for (pool, permits) in [&WORKERS, &LOGIN_WORKERS].into_iter().zip(self.0) {
            pool.with(|workers| drop(workers.set(permits)));
        }
    }
}

/// Runs `work` on a worker thread, once one is free. If the connection closes before that, the work
/// never starts, so the backlog is bounded by the connections.
///
/// # Panics
/// If not called by a [`Handler`](crate::Handler), or if `work` panics.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    run_in(&WORKERS, work).await
}

/// Like [`blocking`], for the check of credentials.
pub(crate) async fn blocking_login<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    run_in(&LOGIN_WORKERS, work).await
}

async fn run_in<T: Send + 'static>(
    pool: &'static LocalKey<Pool>,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let workers = pool.with(|it| it.get().cloned()).expect("a listener's thread has workers");
    let permit = workers.acquire_owned().await;
    let run = move || {
        let _permit = permit;
        work()
    };
    tokio::task::spawn_blocking(run).await.expect("a worker does not panic")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_login_runs_while_requests_occupy_every_worker() {
        Workers::new(1).install();
        let workers = WORKERS.with(|it| it.get().cloned()).unwrap();
        let _occupied = workers.try_acquire().unwrap();
        let executor = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let login =
            async { tokio::time::timeout(Duration::from_secs(30), blocking_login(|| 7)).await };
        assert_eq!(executor.block_on(login), Ok(7));
    }
}
