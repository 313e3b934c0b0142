//! Runs a node inside another program, which it must neither change nor end.
//!
//! A node normally owns its process: it raises limits, handles signals, trims the heap and exits
//! on a fatal error. On the threads of an [`Embedding`] this crate does none of that. A panic or a
//! fail-stop unwinds, is recorded, and halts the node's other shards.
//!
//! Invariant: a thread that this crate starts belongs to the embedding of the thread that started
//! it, and has ended before the thread of [`Embedding::spawn`] ends.

use std::any::Any;
use std::cell::OnceCell;
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Poll, Waker};
use std::thread::{Builder, JoinHandle};

/// Signals that a fault or a profiler sends to one thread; blocking them would defeat the handlers.
const UNBLOCKED_SIGNALS: [libc::c_int; 8] = [
    libc::SIGABRT,
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGILL,
    libc::SIGPROF,
    libc::SIGSEGV,
    libc::SIGSYS,
    libc::SIGTRAP,
];

thread_local! {
    static CURRENT: OnceCell<Embedding> = const { OnceCell::new() };
}

/// The threads of one run of a node. Any thread may use a clone.
#[derive(Clone, Default)]
pub struct Embedding(Arc<State>);

#[derive(Default)]
struct State {
    stop: Latch,
    halt: Latch,
    failure: OnceLock<String>,
    workers: Mutex<Vec<Worker>>,
}

/// A helper thread of a shard.
struct Worker {
    thread: JoinHandle<()>,
    /// Ends the thread even if its shard was leaked.
    close: Box<dyn FnOnce() + Send>,
}

impl Embedding {
    /// Runs `main`, which calls [`crate::shards::run`] once, on a new thread. The shards use epoll:
    /// probing for io_uring may fork, and a ring keeps sockets open after its shard has ended.
    pub fn spawn(
        &self,
        name: String,
        main: impl FnOnce() + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let embedding = self.clone();
        Builder::new().name(name).spawn(move || {
            block_signals();
            enter(Some(embedding.clone()));
            contain(main);
            embedding.finish();
        })
    }

    /// Resolves [`crate::signal::stop_requested`] on the node's shards.
    pub fn request_stop(&self) {
        self.0.stop.set();
    }

    /// Ends the shards at their next task switch. The files are left as after a crash.
    pub fn halt(&self) {
        self.0.halt.set();
    }

    /// Halts the node, and records `reason` if it is the first.
    pub fn fail(&self, reason: String) {
        let _ = self.0.failure.set(reason);
        self.halt();
    }

    /// The first panic, fail-stop or [`Embedding::fail`].
    pub fn failure(&self) -> Option<&str> {
        self.0.failure.get().map(String::as_str)
    }

    /// The embedding of this thread.
    pub(crate) fn current() -> Option<Embedding> {
        CURRENT.try_with(|current| current.get().cloned()).ok().flatten()
    }

    pub(crate) async fn stop_requested(&self) {
        self.0.stop.wait().await;
    }

    pub(crate) async fn halted(&self) {
        self.0.halt.wait().await;
    }

    /// Joins `thread` at the end of the node, after calling `close`.
    pub(crate) fn adopt(&self, thread: JoinHandle<()>, close: impl FnOnce() + Send + 'static) {
        let mut workers = lock(&self.0.workers);
        // Long calls get a thread each, so the list would grow with the node's age.
        workers.extract_if(.., |worker| worker.thread.is_finished()).for_each(Worker::join);
        workers.push(Worker { thread, close: Box::new(close) });
    }

    fn finish(&self) {
        // A waker holds a descriptor of its shard.
        self.0.stop.set();
        self.0.halt.set();
        let workers = std::mem::take(&mut *lock(&self.0.workers));
        workers.into_iter().for_each(Worker::join);
    }
}

impl Worker {
    fn join(self) {
        (self.close)();
        // The thread has recorded its own panic.
        let _ = self.thread.join();
    }
}

/// Whether this thread belongs to an embedded node.
pub(crate) fn is_embedded() -> bool {
    Embedding::current().is_some()
}

/// Starts a thread in the embedding of this one, if it has one.
pub(crate) fn spawn_thread(
    name: String,
    main: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let embedding = Embedding::current();
    Builder::new().name(name).spawn(move || {
        enter(embedding);
        contain(main);
    })
}

/// Calls `f`. In an embedding, a panic fails the node and yields `None`; elsewhere it propagates.
pub(crate) fn contain<T>(f: impl FnOnce() -> T) -> Option<T> {
    let Some(embedding) = Embedding::current() else { return Some(f()) };
    // State that the panic left inconsistent is only dropped, because the node halts.
    let result = catch_unwind(AssertUnwindSafe(f));
    result.map_err(|payload| embedding.fail(describe_panic(&*payload))).ok()
}

fn describe_panic(payload: &(dyn Any + Send)) -> String {
    let owned = || payload.downcast_ref::<String>().map(String::as_str);
    let message = payload.downcast_ref::<&str>().copied().or_else(owned).unwrap_or("no message");
    let thread = std::thread::current();
    format!("thread {} panicked: {message}", thread.name().unwrap_or_default())
}

fn enter(embedding: Option<Embedding>) {
    if let Some(embedding) = embedding {
        CURRENT.with(|current| drop(current.set(embedding)));
    }
}

/// The program's signals then reach only its own threads, and SIGPIPE and SIGXFSZ
/// become errors whatever their handlers are. New threads inherit the mask.
fn block_signals() {
    // SAFETY: an all-zero sigset_t is valid, and the calls change only `set` and this thread.
    unsafe {
        let mut set: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&mut set);
        for signal in UNBLOCKED_SIGNALS {
            libc::sigdelset(&mut set, signal);
        }
        libc::pthread_sigmask(libc::SIG_BLOCK, &set, std::ptr::null_mut());
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A flag that any thread sets once, and that at most one task per shard awaits.
#[derive(Default)]
struct Latch(Mutex<LatchState>);

#[derive(Default)]
struct LatchState {
    is_set: bool,
    wakers: Vec<Waker>,
}

impl Latch {
    fn set(&self) {
        let set = LatchState { is_set: true, wakers: Vec::new() };
        let before = std::mem::replace(&mut *lock(&self.0), set);
        before.wakers.into_iter().for_each(Waker::wake);
    }

    async fn wait(&self) {
        let mut slot: Option<usize> = None;
        poll_fn(|cx| {
            let mut state = lock(&self.0);
            if state.is_set {
                return Poll::Ready(());
            }
            match slot {
                Some(slot) => state.wakers[slot].clone_from(cx.waker()),
                None => {
                    slot = Some(state.wakers.len());
                    state.wakers.push(cx.waker().clone());
                }
            }
            Poll::Pending
        })
        .await;
    }
}
