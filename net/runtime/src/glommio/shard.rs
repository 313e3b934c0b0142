//! The thread-local state of the shard that runs on this thread.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

use glommio::{Latency, Shares, TaskQueueHandle};

use super::blocking::Threads;
use super::commit_thread::CommitThread;
use super::cpu_latency::SyncedWrites;
use super::file_io::FileIo;
use super::heartbeat::Activity;

/// Shares of the CPU while several classes have ready tasks. glommio has no strict priorities, but
/// it runs the queue that has used the least of its share first.
const SHARES_CONTROL: usize = 1000;
const SHARES_LATENCY: usize = 1000;
const SHARES_BACKGROUND: usize = 100;

pub(super) struct Shard {
    pub files: FileIo,
    pub threads: Threads,
    pub control: TaskQueueHandle,
    pub latency: TaskQueueHandle,
    pub background: TaskQueueHandle,
    pub live: LiveTasks,
    pub activity: Rc<Activity>,
    pub writes: SyncedWrites,
}

thread_local! {
    static CURRENT: RefCell<Option<Rc<Shard>>> = const { RefCell::new(None) };
}

impl Shard {
    /// Creates this thread's shard; must be called on its executor.
    pub fn enter(
        files: FileIo,
        threads: Threads,
        writes: SyncedWrites,
        slice: Duration,
    ) -> Rc<Shard> {
        let executor = glommio::executor();
        let shard = Rc::new(Shard {
            files,
            threads,
            control: executor.create_task_queue(
                Shares::Static(SHARES_CONTROL),
                Latency::Matters(slice),
                "control",
            ),
            latency: executor.create_task_queue(
                Shares::Static(SHARES_LATENCY),
                Latency::Matters(slice),
                "latency",
            ),
            background: executor.create_task_queue(
                Shares::Static(SHARES_BACKGROUND),
                Latency::NotImportant,
                "background",
            ),
            live: LiveTasks::default(),
            activity: Rc::default(),
            writes,
        });
        CURRENT.with_borrow_mut(|current| *current = Some(Rc::clone(&shard)));
        shard
    }

    /// Clears this thread's shard.
    pub fn leave() {
        drop(CURRENT.take());
    }

    /// The shard of this thread.
    ///
    /// # Panics
    /// Outside a shard.
    pub fn current() -> Rc<Shard> {
        CURRENT.with_borrow(|current| {
            current.clone().expect("runtime used outside a shard: see shards::run and block_on")
        })
    }

    /// glommio does not expose this, so the shard never writes inline.
    pub fn is_otherwise_idle(&self) -> bool {
        false
    }

    pub fn commit_thread(&self) -> &CommitThread {
        &self.threads.commit
    }
}

/// The tasks that have been polled and have not ended, so that they can be dropped with the shard:
/// glommio leaks tasks that sleep on its reactor, and with them their sockets.
#[derive(Default)]
pub(super) struct LiveTasks {
    closing: Cell<bool>,
    slots: RefCell<Slots>,
}

#[derive(Default)]
struct Slots {
    wakers: Vec<Option<Waker>>,
    free: Vec<usize>,
}

impl LiveTasks {
    /// Whether tasks must end at their next poll.
    pub fn closing(&self) -> bool {
        self.closing.get()
    }

    /// Registers a task.
    pub fn insert(&self, waker: &Waker) -> usize {
        let mut slots = self.slots.borrow_mut();
        match slots.free.pop() {
            Some(slot) => {
                slots.wakers[slot] = Some(waker.clone());
                slot
            }
            None => {
                slots.wakers.push(Some(waker.clone()));
                slots.wakers.len() - 1
            }
        }
    }

    /// Removes a task.
    pub fn remove(&self, slot: usize) {
        let waker = {
            let mut slots = self.slots.borrow_mut();
            slots.free.push(slot);
            slots.wakers[slot].take()
        };
        drop(waker);
    }

    /// Makes every task drop its future, and waits until all have done so.
    pub async fn close(&self) {
        self.closing.set(true);
        loop {
            let wakers: Vec<Waker> = self.slots.borrow().wakers.iter().flatten().cloned().collect();
            if wakers.is_empty() {
                return;
            }
            for waker in wakers {
                waker.wake();
            }
            glommio::executor().yield_task_queue_now().await;
        }
    }
}
