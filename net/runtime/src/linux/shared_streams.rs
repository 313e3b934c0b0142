//! The connections of a shard whose bytes pass through shared memory.
//!
//! The kernel reports nothing about that memory. So the executor looks at the streams that a task
//! waits for, in every turn and while it spins. Before it sleeps, it asks their clients for a byte
//! on the socket, which ends the reactor's wait. The node limits the number of these connections.

use std::cell::RefCell;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::{BufMut, Bytes};
use shared_memory::{Channel, Interest, drain_wake_ups};

use super::reactor::Poller;
use super::shard::Shard;

const INTERESTS: [Interest; 2] = [Interest::Bytes, Interest::Room];

/// The shared memory of one connection.
pub(super) struct SharedStream(Rc<State>);

struct State {
    channel: Channel,
    socket: Rc<std::net::TcpStream>,
    /// The watch on the socket. The shard lists the stream while it has one.
    poller: RefCell<Option<Poller>>,
    /// By interest.
    wakers: [RefCell<Option<Waker>>; 2],
}

impl State {
    fn is_awaited(&self, interest: Interest) -> bool {
        self.wakers[interest as usize].borrow().is_some()
    }

    /// Whether a task waits for `interest` and has something to do.
    fn is_due(&self, interest: Interest) -> bool {
        let is_broken = |it: &Poller| it.watch.hung_up.get() || it.watch.ended.get();
        self.is_awaited(interest)
            && (self.channel.is_ready(interest)
                || self.poller.borrow().as_ref().is_some_and(is_broken))
    }
}

impl SharedStream {
    pub fn new(channel: Channel, socket: Rc<std::net::TcpStream>) -> SharedStream {
        let (poller, wakers) = Default::default();
        SharedStream(Rc::new(State { channel, socket, poller, wakers }))
    }

    /// Removes the stream from this shard.
    pub fn detach(self) -> Channel {
        let state = Rc::clone(&self.0);
        drop(self);
        Rc::into_inner(state).expect("only the shard's list shared it").channel
    }

    /// Reads at least one byte; 0 once the client has closed the socket and all bytes are read.
    pub fn poll_read(&self, buf: &mut impl BufMut, cx: &Context<'_>) -> Poll<io::Result<usize>> {
        match self.0.channel.read(self.0.socket.as_fd(), buf)? {
            0 => self.poll_closed(Interest::Bytes, cx).map_ok(|()| 0),
            count => Poll::Ready(Ok(count)),
        }
    }

    /// Writes at least one byte.
    pub fn poll_write(&self, bufs: &[Bytes], cx: &Context<'_>) -> Poll<io::Result<usize>> {
        match self.0.channel.write(self.0.socket.as_fd(), bufs)? {
            0 => self
                .poll_closed(Interest::Room, cx)?
                .map(|()| Err(io::ErrorKind::BrokenPipe.into())),
            count => Poll::Ready(Ok(count)),
        }
    }

    /// Ready if the socket is closed. Otherwise the task is woken for that, or for `interest`.
    fn poll_closed(&self, interest: Interest, cx: &Context<'_>) -> Poll<io::Result<()>> {
        let mut poller = self.0.poller.borrow_mut();
        match &*poller {
            Some(known) if known.watch.ended.get() => {
                *poller = Some(Shard::current().reactor.watch(self.0.socket.as_raw_fd())?);
            }
            Some(known) if known.watch.hung_up.get() => return Poll::Ready(Ok(())),
            Some(_) => {}
            None => {
                let shard = Shard::current();
                *poller = Some(shard.reactor.watch(self.0.socket.as_raw_fd())?);
                shard.executor.shared_streams.0.borrow_mut().push(Rc::clone(&self.0));
            }
        }
        match &mut *self.0.wakers[interest as usize].borrow_mut() {
            Some(known) => known.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        Poll::Pending
    }
}

impl Drop for SharedStream {
    fn drop(&mut self) {
        let Some(poller) = self.0.poller.take() else { return };
        Shard::with(|shard| {
            if let Some(shard) = shard {
                shard.reactor.unwatch(&poller);
                shard.executor.shared_streams.0.borrow_mut().retain(|it| !Rc::ptr_eq(it, &self.0));
            }
        });
    }
}

/// The streams of a shard that have had to wait.
#[derive(Default)]
pub(super) struct SharedStreams(RefCell<Vec<Rc<State>>>);

impl SharedStreams {
    /// Whether [`Self::wake_due`] would wake a task.
    pub fn has_due(&self) -> bool {
        self.0.borrow().iter().any(|stream| INTERESTS.iter().any(|it| stream.is_due(*it)))
    }

    /// Wakes the tasks that can continue.
    pub fn wake_due(&self) {
        for stream in self.0.borrow().iter() {
            for interest in INTERESTS.into_iter().filter(|it| stream.is_due(*it)) {
                stream.wakers[interest as usize].take().into_iter().for_each(Waker::wake);
            }
        }
    }

    /// Asks the clients for wake-ups. Returns whether the shard may sleep.
    pub fn prepare_sleep(&self) -> bool {
        for stream in self.0.borrow().iter() {
            // Here, because no request waits for this system call.
            if stream.poller.borrow().as_ref().is_some_and(|it| it.watch.ready.take()) {
                drain_wake_ups(stream.socket.as_fd());
            }
            for interest in INTERESTS.into_iter().filter(|it| stream.is_awaited(*it)) {
                stream.channel.request_wake_up(interest);
            }
        }
        !self.has_due()
    }

    /// Follows [`Self::prepare_sleep`], whether or not the shard has slept.
    pub fn end_sleep(&self) {
        self.0.borrow().iter().for_each(|stream| stream.channel.cancel_wake_ups());
        self.wake_due();
    }
}
