//! Socket readiness and parking through epoll, for hosts without io_uring.
//!
//! Each descriptor has one edge-triggered registration, for the union of what its waiters want.
//! Changing a registration makes the kernel check readiness again, so a new waiter also sees what
//! was ready before it came. Invariant: a waiter is removed before its descriptor is closed.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::rc::Rc;

use super::reactor::WaitEnd;
use super::socket::cvt;
use super::time::now_ns;
use super::watch::Watch;
use crate::collections::HashMap;

/// Maximum events per system call; the rest wait for the next loop iteration.
const EVENTS_MAX: usize = 256;
/// From this wait on, rounding up to `epoll_wait`'s milliseconds does not matter.
const COARSE_WAIT_NS_MIN: u64 = 10_000_000;

const READABLE: u32 = (libc::EPOLLIN | libc::EPOLLRDHUP) as u32;
/// Reported whether requested or not.
const FAILED: u32 = (libc::EPOLLHUP | libc::EPOLLERR) as u32;
const HUNG_UP: u32 = FAILED | libc::EPOLLRDHUP as u32;

pub(super) struct Epoll {
    fd: OwnedFd,
    waiters: RefCell<HashMap<RawFd, Vec<Waiter>>>,
    events: RefCell<Box<[libc::epoll_event; EVENTS_MAX]>>,
    /// When `epoll_wait` was last called.
    polled_ns: Cell<u64>,
}

struct Waiter {
    events: u32,
    watch: Rc<Watch>,
}

impl Epoll {
    pub fn new() -> io::Result<Epoll> {
        // SAFETY: plain system call.
        let fd = cvt(unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) })?;
        // SAFETY: just opened, with no other owner.
        let fd = unsafe { OwnedFd::from_raw_fd(fd) };
        let events = RefCell::new(Box::new([libc::epoll_event { events: 0, u64: 0 }; EVENTS_MAX]));
        Ok(Epoll { fd, events, waiters: RefCell::default(), polled_ns: Cell::new(0) })
    }

    /// Time since `epoll_wait` was last called.
    pub fn unpolled_ns(&self) -> u64 {
        now_ns().saturating_sub(self.polled_ns.get())
    }

    /// Wakes the waiters of ready descriptors, waiting up to `wait_ns` for one.
    pub fn turn(&self, wait_ns: u64) -> WaitEnd {
        let timeout_ms = match wait_ns {
            0 => 0,
            1..COARSE_WAIT_NS_MIN => {
                self.wait_precisely(wait_ns);
                0
            }
            _ => i32::try_from(wait_ns.div_ceil(1_000_000)).unwrap_or(i32::MAX),
        };
        let mut events = self.events.borrow_mut();
        // SAFETY: `events` has room for `EVENTS_MAX` entries.
        let count = cvt(unsafe {
            libc::epoll_wait(
                self.fd.as_raw_fd(),
                events.as_mut_ptr(),
                EVENTS_MAX as i32,
                timeout_ms,
            )
        });
        self.polled_ns.set(now_ns());
        let count = match count {
            Ok(count) => count as usize,
            // Also after SIGSTOP and SIGCONT, without any handler.
            Err(e) if e.kind() == io::ErrorKind::Interrupted => return WaitEnd::Interrupted,
            Err(e) => panic!("epoll_wait failed: {e}"),
        };
        // Waking only queues a task, so the table does not change meanwhile.
        let waiters = self.waiters.borrow();
        for event in &events[..count] {
            let (fd, ready) = (event.u64 as RawFd, event.events);
            for waiter in waiters.get(&fd).into_iter().flatten() {
                if ready & (waiter.events | FAILED) != 0 {
                    waiter.watch.notify(ready & HUNG_UP != 0);
                }
            }
        }
        if count > 0 { WaitEnd::Event } else { WaitEnd::Timeout }
    }

    /// `epoll_pwait2` would save this call, but hosts that lack io_uring often lack it too.
    fn wait_precisely(&self, wait_ns: u64) {
        let mut poll = libc::pollfd { fd: self.fd.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        let timeout = libc::timespec { tv_sec: 0, tv_nsec: wait_ns as libc::c_long };
        // SAFETY: both pointers are valid for the call. After an error the caller finds no events.
        unsafe { libc::ppoll(&mut poll, 1, &timeout, std::ptr::null()) };
    }

    /// Reports each arrival on `fd` until [`Epoll::remove`].
    pub fn watch(&self, fd: RawFd) -> io::Result<Rc<Watch>> {
        self.add(fd, READABLE)
    }

    /// Waits once until `fd` has one of `events`.
    pub async fn poll_once(&self, fd: RawFd, events: i16) -> io::Result<()> {
        struct Registration<'a>(&'a Epoll, RawFd, Rc<Watch>);
        impl Drop for Registration<'_> {
            fn drop(&mut self) {
                self.0.remove(self.1, &self.2);
            }
        }
        // POLLIN and POLLOUT have the values of EPOLLIN and EPOLLOUT.
        let registration = Registration(self, fd, self.add(fd, events as u32)?);
        poll_fn(|cx| registration.2.poll_ready(cx)).await;
        Ok(())
    }

    fn add(&self, fd: RawFd, events: u32) -> io::Result<Rc<Watch>> {
        let mut waiters = self.waiters.borrow_mut();
        match waiters.get(&fd) {
            Some(others) => self.control(libc::EPOLL_CTL_MOD, fd, events | interest(others))?,
            None => self.control(libc::EPOLL_CTL_ADD, fd, events)?,
        }
        let watch = Rc::new(Watch::default());
        waiters.entry(fd).or_default().push(Waiter { events, watch: Rc::clone(&watch) });
        Ok(watch)
    }

    pub fn remove(&self, fd: RawFd, watch: &Rc<Watch>) {
        let mut waiters = self.waiters.borrow_mut();
        let Some(others) = waiters.get_mut(&fd) else { return };
        others.retain(|waiter| !Rc::ptr_eq(&waiter.watch, watch));
        // Neither operation allocates, and a registration left too wide only causes spare wake-ups.
        let _ = if others.is_empty() {
            waiters.remove(&fd);
            self.control(libc::EPOLL_CTL_DEL, fd, 0)
        } else {
            self.control(libc::EPOLL_CTL_MOD, fd, interest(others))
        };
    }

    fn control(&self, operation: i32, fd: RawFd, events: u32) -> io::Result<()> {
        let mut event = libc::epoll_event { events: events | libc::EPOLLET as u32, u64: fd as u64 };
        // SAFETY: `event` is valid for the call.
        cvt(unsafe { libc::epoll_ctl(self.fd.as_raw_fd(), operation, fd, &mut event) }).map(drop)
    }
}

fn interest(waiters: &[Waiter]) -> u32 {
    waiters.iter().fold(0, |all, waiter| all | waiter.events)
}
