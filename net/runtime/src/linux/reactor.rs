//! The event source of a shard's executor: its io_uring ring, or epoll without io_uring.

use std::io;
use std::os::fd::RawFd;
use std::rc::Rc;

use super::epoll::Epoll;
use super::ring::Ring;
use super::watch::Watch;

/// epoll cannot report pending events without a system call, so after this long without one the
/// executor assumes that there are some.
const EPOLL_INTERVAL_NS_MAX: u64 = 250_000;

pub(super) enum Reactor {
    IoUring(Rc<Ring>),
    Epoll(Epoll),
}

/// Why a wait ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitEnd {
    /// Events were pending before the wait.
    Pending,
    Event,
    Timeout,
    /// A signal, such as one that stopped the process, or no known reason.
    Interrupted,
}

/// A descriptor that is being watched; pass it to [`Reactor::unwatch`] before closing that.
pub(super) struct Poller {
    pub watch: Rc<Watch>,
    /// The ring's slot, or the descriptor for epoll.
    key: usize,
}

impl Reactor {
    pub fn ring(&self) -> Option<Rc<Ring>> {
        match self {
            Reactor::IoUring(ring) => Some(Rc::clone(ring)),
            Reactor::Epoll(_) => None,
        }
    }

    /// Whether events are pending, or may be. No system call.
    pub fn has_events(&self) -> bool {
        match self {
            Reactor::IoUring(ring) => ring.has_completions(),
            Reactor::Epoll(epoll) => epoll.unpolled_ns() > EPOLL_INTERVAL_NS_MAX,
        }
    }

    /// Delivers the events that need no system call.
    pub fn collect(&self) {
        if let Reactor::IoUring(ring) = self {
            ring.collect();
        }
    }

    /// Submits queued work and delivers pending events without waiting. True if there were events.
    pub fn poll(&self) -> bool {
        match self {
            Reactor::IoUring(ring) => {
                // Some completions are only posted when the kernel is entered.
                let has_events = ring.has_completions();
                if has_events || ring.has_entries() {
                    ring.turn(0);
                }
                has_events
            }
            Reactor::Epoll(epoll) => epoll.turn(0) == WaitEnd::Event,
        }
    }

    /// Waits up to `wait_ns` for an event, and delivers it.
    pub fn wait(&self, wait_ns: u64) -> WaitEnd {
        match self {
            Reactor::IoUring(ring) => ring.turn(wait_ns),
            Reactor::Epoll(epoll) => epoll.turn(wait_ns),
        }
    }

    /// Reports each arrival on `fd`, including data that is already there.
    pub fn watch(&self, fd: RawFd) -> io::Result<Poller> {
        let (watch, key) = match self {
            Reactor::IoUring(ring) => ring.watch(fd),
            Reactor::Epoll(epoll) => (epoll.watch(fd)?, fd as usize),
        };
        Ok(Poller { watch, key })
    }

    pub fn unwatch(&self, poller: &Poller) {
        match self {
            Reactor::IoUring(ring) => ring.unwatch(&poller.watch, poller.key),
            Reactor::Epoll(epoll) => epoll.remove(poller.key as RawFd, &poller.watch),
        }
    }

    /// Waits once until `fd` has one of the `poll(2)` `events`.
    pub async fn poll_once(&self, fd: RawFd, events: i16) -> io::Result<()> {
        match self {
            Reactor::IoUring(ring) => ring.poll_once(fd, events).await,
            Reactor::Epoll(epoll) => epoll.poll_once(fd, events).await,
        }
    }
}
