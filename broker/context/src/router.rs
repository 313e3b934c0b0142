//! Calls between shards: a closure is sent to the owning shard, and its result is sent back.
//!
//! Lives on: every shard, which owns one [`Router`] for all its services. A request that touches several shards makes
//! one call per shard and joins the results, so the number of messages does not depend on the
//! number of partitions.
//!
//! Contract: a call to the caller's own shard runs at once, without a message. Calls from one shard
//! to another start in the order in which they were made, with or without a reply; replies arrive
//! in any order. Sending never blocks, so it cannot deadlock. The number of open calls is bounded
//! by the callers (connections in flight), and counted.

use std::any::{Any, TypeId};
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use runtime::collections::HashMap;
use runtime::helper_time;
use runtime::load;
use runtime::shards::{Mailbox, ShardId};
use runtime::sync::{Notify, oneshot};
use runtime::task::{self, Class};

/// Work for the shard that receives it.
pub type RemoteCall = Box<dyn FnOnce(&Rc<Router>) + Send>;

/// A message between shards.
pub enum Message {
    /// Run this on the shard that receives it.
    Call(RemoteCall),
    /// A step of the boot sequence; never sent after boot.
    Boot(Box<dyn Any + Send>),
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

/// A shard's mailbox, its services, and its calls that await a reply.
pub struct Router {
    /// This shard's number.
    pub id: ShardId,
    /// The number of shards of the node.
    pub count: usize,
    mailbox: Mailbox<Message>,
    /// Sorted by type.
    services: RefCell<Vec<(TypeId, Weak<dyn Any>)>>,
    next_call: Cell<u64>,
    open: RefCell<HashMap<u64, oneshot::Sender<Box<dyn Any + Send>>>>,
    is_finished: Cell<bool>,
    finished: Notify,
}

impl Router {
    /// The router of shard `id` of `count`, which sends through `mailbox`.
    pub fn new(id: ShardId, count: usize, mailbox: Mailbox<Message>) -> Rc<Router> {
        assert!(id.index() < count, "shard {id} is not one of {count}");
        Rc::new(Router {
            id,
            count,
            mailbox,
            services: RefCell::default(),
            next_call: Cell::new(0),
            open: RefCell::default(),
            is_finished: Cell::new(false),
            finished: Notify::new(),
        })
    }

    /// Makes a service reachable from other shards. Every shard registers the same types before it
    /// receives calls, and keeps them alive for as long as it does.
    pub fn register<S: Sharded>(&self, service: S) -> Rc<S> {
        let (service, mut services) = (Rc::new(service), self.services.borrow_mut());
        let Err(at) = services.binary_search_by_key(&TypeId::of::<S>(), |(id, _)| *id) else {
            panic!("{} is registered twice", std::any::type_name::<S>());
        };
        services.insert(at, (TypeId::of::<S>(), Rc::downgrade(&service) as Weak<dyn Any>));
        service
    }

    /// This shard's service of type `S`.
    ///
    /// # Panics
    /// If it is not registered.
    pub fn service<S: Sharded>(&self) -> Rc<S> {
        let services = self.services.borrow();
        let found = services.binary_search_by_key(&TypeId::of::<S>(), |(id, _)| *id).ok();
        let service = found.and_then(|at| services[at].1.upgrade()?.downcast().ok());
        service.unwrap_or_else(|| panic!("{} is not registered", std::any::type_name::<S>()))
    }

    /// The number of calls that await a reply.
    pub fn open_calls(&self) -> usize {
        self.open.borrow().len()
    }

    /// Runs the receive loop; spawned once per shard.
    pub async fn receive(self: &Rc<Self>) {
        loop {
            // Not deferred with the long work, because short calls wait in the same mailbox.
            if task::is_slice_used() {
                task::yield_now().await;
            }
            let (_, message) = self.mailbox.recv().await;
            match message {
                Message::Call(call) => call(self),
                Message::Reply { call, value } => self.complete(call, value),
                Message::Abort => self.finish(),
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

    /// Ends the shard's main function.
    pub fn finish(&self) {
        self.is_finished.set(true);
        self.finished.notify_waiters();
    }

    /// Ends the main functions of all shards, also of those that are still starting.
    pub fn abort_all(&self) {
        let others = (0..self.count as u16).map(ShardId).filter(|to| *to != self.id);
        others.for_each(|to| self.mailbox.send(to, Message::Abort));
        self.finish();
    }

    /// Waits for [`Router::finish`].
    pub async fn finished(&self) {
        while !self.is_finished.get() {
            self.finished.notified().await;
        }
    }
}

/// Runs `work` to completion on this shard, even if the caller is cancelled.
pub async fn run_to_completion<T: 'static>(work: impl Future<Output = T> + 'static) -> T {
    let (tx, rx) = oneshot::channel();
    let run = async move {
        let _ = tx.send(work.await);
    };
    task::spawn(Class::Latency, run).detach();
    rx.await.expect("a task ends only with the process")
}

/// A service that has one instance on every shard, and calls the others through the mailbox.
#[allow(async_fn_in_trait, reason = "the futures never leave their shard")]
pub trait Sharded: Sized + 'static {
    /// The router with which this instance is registered.
    fn router(&self) -> &Router;

    /// All shards of this node.
    fn shards(&self) -> ShardIds {
        (0..self.router().count as u16).map(ShardId)
    }

    /// Runs a detached task on this shard.
    fn spawn<Fut>(self: &Rc<Self>, class: Class, f: impl FnOnce(Rc<Self>) -> Fut)
    where
        Fut: Future<Output = ()> + 'static,
    {
        task::spawn(class, f(self.clone())).detach();
    }

    /// Runs `f` on every shard of this node and returns whether all returned true.
    async fn all_shards<F, Fut>(self: &Rc<Self>, f: F) -> bool
    where
        F: FnOnce(Rc<Self>) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = bool> + 'static,
    {
        let calls = self.shards().map(|to| self.on(to, f.clone()));
        join_all(calls).await.into_iter().all(|yes| yes)
    }

    /// Runs `f` on shard `to` and returns its result; at once if that is this shard.
    ///
    /// The synchronous part of `f` completes before a later [`Sharded::send_to`] runs on that
    /// shard. The future may be dropped: the remote part still runs to completion, and its result
    /// is discarded. Its time on helper threads counts for the caller.
    async fn on<T, F, Fut>(self: &Rc<Self>, to: ShardId, f: F) -> T
    where
        T: Send + 'static,
        F: FnOnce(Rc<Self>) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
    {
        let router = self.router();
        if to == router.id {
            return f(self.clone()).await;
        }
        let call = router.next_call.replace(router.next_call.get() + 1);
        let (tx, rx) = oneshot::channel();
        router.open.borrow_mut().insert(call, tx);
        let from = router.id;
        let run = move |there: &Rc<Router>| {
            let activity = std::any::type_name::<F>();
            load::set_activity(activity);
            let (there, work) = (there.clone(), f(there.service()));
            let response = async move {
                let work = pin!(work);
                let work = pin!(helper_time::measure(work));
                let value = Box::new(load::named(activity, work).await);
                there.mailbox.send(from, Message::Reply { call, value });
            };
            task::spawn(Class::Latency, response).detach();
        };
        router.mailbox.send(to, Message::Call(Box::new(run)));
        let value = rx.await.expect("a shard ends only with the process");
        let (value, time) =
            *value.downcast::<(T, Duration)>().expect("a reply has the type of its call");
        helper_time::add(time);
        value
    }

    /// Runs the synchronous `f` on shard `to` without waiting; at once if that is this shard.
    fn send_to(self: &Rc<Self>, to: ShardId, f: impl FnOnce(&Rc<Self>) + Send + 'static) {
        let router = self.router();
        if to == router.id {
            return f(self);
        }
        router.mailbox.send(to, Message::Call(Box::new(move |there| f(&there.service()))));
    }
}

/// The shards of a node, in order.
pub type ShardIds = std::iter::Map<std::ops::Range<u16>, fn(u16) -> ShardId>;
