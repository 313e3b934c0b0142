//! The thread-local state of the shard that runs on this thread.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use super::blocking::Threads;
use super::commit_thread::CommitThread;
use super::cpu_latency::SyncedWrites;
use super::executor::Executor;
use super::file_io::FileIo;
use super::reactor::Reactor;

pub(super) struct Shard {
    pub reactor: Reactor,
    pub files: FileIo,
    pub executor: Executor,
    pub threads: Threads,
    pub writes: SyncedWrites,
}

thread_local! {
    static CURRENT: RefCell<Option<Rc<Shard>>> = const { RefCell::new(None) };
}

impl Shard {
    /// Starts the threads that the shard cannot work without.
    pub fn new(
        reactor: Reactor,
        executor: Executor,
        writes: SyncedWrites,
    ) -> io::Result<Rc<Shard>> {
        let (files, threads) = (FileIo::start(reactor.ring())?, Threads::start()?);
        Ok(Rc::new(Shard { reactor, files, executor, threads, writes }))
    }

    /// Makes this the shard of this thread.
    ///
    /// # Panics
    /// If the thread has one.
    pub fn enter(self: &Rc<Self>) {
        let before = CURRENT.replace(Some(Rc::clone(self)));
        assert!(before.is_none(), "one shard runs on a thread");
    }

    /// Clears this thread's shard.
    pub fn leave() {
        drop(CURRENT.take());
    }

    pub fn try_current() -> Option<Rc<Shard>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// The shard of this thread.
    ///
    /// # Panics
    /// Outside a shard.
    pub fn current() -> Rc<Shard> {
        Shard::try_current().expect("runtime used outside a shard: see shards::run and block_on")
    }

    /// Borrows this thread's shard without cloning the reference.
    pub fn with<T>(f: impl FnOnce(Option<&Rc<Shard>>) -> T) -> T {
        CURRENT.with_borrow(|current| f(current.as_ref()))
    }

    /// The commit thread of this shard, in the shard's scheduling class.
    pub fn commit_thread(&self) -> &CommitThread {
        self.threads.commit.set_priority(self.executor.realtime_priority());
        &self.threads.commit
    }

    /// Whether the running task is the only one with something to do.
    pub fn is_otherwise_idle(&self) -> bool {
        self.executor.is_otherwise_idle(&self.reactor)
    }
}
