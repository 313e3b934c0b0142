//! Calls between shards: a closure is sent to the owning shard, and its result is sent back.
//!
//! Lives on: every shard, which owns one [`Router`]. A request that touches several shards makes
//! one call per shard and joins the results, so the number of messages does not depend on the
//! number of partitions.
//!
//! Contract: a call to the caller's own shard runs at once, without a message. Calls from one shard
//! to another start in the order in which they were made, with or without a reply; replies arrive
//! in any order. Sending never blocks, so it cannot deadlock. The number of open calls is bounded
//! by the callers (connections in flight), and counted.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;

use futures_util::future::join_all;
use runtime::collections::HashMap;
use runtime::shards::{Mailbox, ShardId};
use runtime::sync::oneshot;
use runtime::task::{self, Class};

use super::Shard;
use crate::node::BootMessage;

/// Work for the shard that receives it.
pub type RemoteCall = Box<dyn FnOnce(&Rc<Shard>) + Send>;

/// A message between shards.
pub enum Message {
    /// Run this on the shard that receives it.
    Call(RemoteCall),
    /// A step of the boot sequence; never sent after boot.
    Boot(Box<BootMessage>),
    /// The node cannot continue: stop without another write.
    Abort,
    /// The result of a call this shard made.
    Reply {
        /// The id of the call.
        call: u64,
        /// Its result, of the type that the caller knows.
        value: Box<dyn Any + Send>,
    },
}

/// A shard's mailbox and its calls that await a reply.
pub struct Router {
    id: ShardId,
    mailbox: Mailbox<Message>,
    next_call: Cell<u64>,
    open: RefCell<HashMap<u64, oneshot::Sender<Box<dyn Any + Send>>>>,
}

impl Router {
    /// A router that sends through `mailbox`.
    pub fn new(id: ShardId, mailbox: Mailbox<Message>) -> Router {
        Router { id, mailbox, next_call: Cell::new(0), open: RefCell::default() }
    }

    /// The number of calls that await a reply.
    pub fn open_calls(&self) -> usize {
        self.open.borrow().len()
    }

    /// Runs the receive loop; spawned once per shard.
    pub async fn receive(shard: Rc<Shard>) {
        loop {
            let (_, message) = shard.router.mailbox.recv().await;
            match message {
                Message::Call(call) => call(&shard),
                Message::Reply { call, value } => shard.router.complete(call, value),
                Message::Abort => shard.finish(),
                Message::Boot(_) => tracing::warn!("ignoring a boot message after boot"),
            }
        }
    }

    fn complete(&self, call: u64, value: Box<dyn Any + Send>) {
        let waiting = self.open.borrow_mut().remove(&call);
        if let Some(tx) = waiting {
            let _ = tx.send(value);
        }
    }
}

/// Runs `work` to completion on this shard, even if the caller is cancelled.
pub(crate) async fn run_to_completion<T: 'static>(work: impl Future<Output = T> + 'static) -> T {
    let (tx, rx) = oneshot::channel();
    let run = async move {
        let _ = tx.send(work.await);
    };
    task::spawn(Class::Latency, run).detach();
    rx.await.expect("a task ends only with the process")
}

impl Shard {
    /// Runs `f` on every shard of this node and returns whether all returned true.
    pub(crate) async fn all_shards<F, Fut>(self: &Rc<Self>, f: F) -> bool
    where
        F: FnOnce(Rc<Shard>) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = bool> + 'static,
    {
        let calls = self.shards().map(|to| self.on(to, f.clone()));
        join_all(calls).await.into_iter().all(|yes| yes)
    }

    /// Runs `f` on shard `to` and returns its result; at once if that is this shard.
    ///
    /// The synchronous part of `f` completes before a later [`Shard::send_to`] runs on that shard. The
    /// future may be dropped: the remote part still runs to completion, and its result is
    /// discarded.
    pub async fn on<T, F, Fut>(self: &Rc<Self>, to: ShardId, f: F) -> T
    where
        T: Send + 'static,
        F: FnOnce(Rc<Shard>) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
    {
        if to == self.id {
            return f(self.clone()).await;
        }
        let router = &self.router;
        let call = router.next_call.replace(router.next_call.get() + 1);
        let (tx, rx) = oneshot::channel();
        router.open.borrow_mut().insert(call, tx);
        let from = router.id;
        let run = move |there: &Rc<Shard>| {
            let (there, work) = (there.clone(), f(there.clone()));
            let response = async move {
                let value = Box::new(work.await);
                there.router.mailbox.send(from, Message::Reply { call, value });
            };
            task::spawn(Class::Latency, response).detach();
        };
        router.mailbox.send(to, Message::Call(Box::new(run)));
        let value = rx.await.expect("a shard ends only with the process");
        *value.downcast::<T>().expect("a reply has the type of its call")
    }

    /// Runs the synchronous `f` on shard `to` without waiting; at once if that is this shard.
    pub fn send_to(self: &Rc<Self>, to: ShardId, f: impl FnOnce(&Rc<Shard>) + Send + 'static) {
        if to == self.id {
            return f(self);
        }
        self.router.mailbox.send(to, Message::Call(Box::new(f)));
    }
}
