//! The executor of a world: tasks, virtual time, events, the trace.
//!
//! Invariants: at most one kernel is current on a thread, set while it runs or drops tasks; no
//! `RefCell` of the kernel is borrowed while a task is polled, dropped or an event fires. A task
//! belongs to one incarnation of one node and is dropped with it.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Wake, Waker};

use super::network::Network;
use super::node::{Crash, Node};
use super::rng::{Rng, mix};
use super::time::ClockRate;
use crate::task::Class;

/// Virtual time that polling a task takes, at most.
const POLL_NS_MAX: u64 = 2_000;
/// The checks after which a task's time slice is used up.
const SLICE_CHECKS: u32 = 64;
/// With more runnable tasks than this, every second poll goes to a control task. With fewer the
/// order is arbitrary, as it is within one turn of the built-in executor.
const TURN_TASKS_MAX: usize = 64;

/// Where a task runs.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub node: usize,
    pub incarnation: u64,
}

pub(super) type TaskId = u64;

/// A runnable task.
#[derive(Copy, Clone)]
struct Ready {
    id: TaskId,
    class: Class,
}

struct Slot {
    location: Location,
    future: Option<Pin<Box<dyn Future<Output = ()>>>>,
    waker: Arc<TaskWaker>,
    /// The spawning task and the class, until this task is first polled.
    spawned_by: Option<(TaskId, Class)>,
}

struct TaskWaker {
    task: Ready,
    queued: AtomicBool,
    ready: Arc<Mutex<Vec<Ready>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            self.ready.lock().expect("no panic while locked").push(self.task);
        }
    }
}

type Call = Box<dyn FnOnce(&Rc<Kernel>)>;

pub(super) enum Event {
    Wake(Waker),
    Call(Call),
}

/// Identifies an event by its time and a sequence number.
pub(super) type EventKey = (u64, u64);

/// The panic payload with which a task stops its node; not a failure of the run.
pub(super) struct FailStop;

pub(super) struct Kernel {
    pub seed: u64,
    pub rng: RefCell<Rng>,
    pub nodes: RefCell<Vec<Node>>,
    pub network: RefCell<Network>,
    steps_max: u64,
    now: Cell<u64>,
    steps: Cell<u64>,
    pub mailbox_messages: Cell<u64>,
    pub timer_wakeups: Cell<u64>,
    /// The deadline of the timer that expired last, by node.
    last_expiries: RefCell<BTreeMap<usize, u64>>,
    pub cores: Cell<u64>,
    trace: Cell<u64>,
    numbers: Cell<u64>,
    location: Cell<Option<Location>>,
    /// The task that is being polled.
    running: Cell<Option<TaskId>>,
    tasks: RefCell<BTreeMap<TaskId, Slot>>,
    ready: Arc<Mutex<Vec<Ready>>>,
    /// How often the running task has checked its time slice.
    slice_checks: Cell<u32>,
    control_ran_last: Cell<bool>,
    /// Clocks that run faster or slower than the world's, by node.
    pub clock_rates: RefCell<BTreeMap<usize, ClockRate>>,
    /// Nodes that get no CPU, with their tasks that could run.
    paused: RefCell<BTreeMap<usize, Vec<Ready>>>,
    cancelled: RefCell<Vec<TaskId>>,
    pending_crashes: RefCell<Vec<(Location, Crash)>>,
    events: RefCell<BTreeMap<EventKey, Event>>,
}

thread_local! {
    static CURRENT: RefCell<Option<Rc<Kernel>>> = const { RefCell::new(None) };
}

impl Kernel {
    pub fn new(seed: u64, steps_max: u64) -> Rc<Kernel> {
        Rc::new(Kernel {
            seed,
            rng: RefCell::new(Rng::new(seed)),
            nodes: RefCell::default(),
            network: RefCell::default(),
            steps_max,
            now: Cell::new(1_000_000_000),
            steps: Cell::new(0),
            mailbox_messages: Cell::new(0),
            timer_wakeups: Cell::new(0),
            last_expiries: RefCell::default(),
            cores: Cell::new(1),
            trace: Cell::new(mix(seed)),
            numbers: Cell::new(0),
            location: Cell::new(None),
            running: Cell::new(None),
            tasks: RefCell::default(),
            ready: Arc::default(),
            slice_checks: Cell::new(0),
            control_ran_last: Cell::new(false),
            clock_rates: RefCell::default(),
            paused: RefCell::default(),
            cancelled: RefCell::default(),
            pending_crashes: RefCell::default(),
            events: RefCell::default(),
        })
    }

    /// The kernel that runs on this thread.
    ///
    /// # Panics
    /// Outside a world.
    pub fn current() -> Rc<Kernel> {
        Kernel::try_current().expect("runtime used outside a shard: see sim::World and block_on")
    }

    pub fn try_current() -> Option<Rc<Kernel>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Runs `f` with this kernel current.
    pub fn enter<T>(self: &Rc<Self>, f: impl FnOnce() -> T) -> T {
        struct Leave(Option<Rc<Kernel>>);
        impl Drop for Leave {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }
        let before = CURRENT.replace(Some(Rc::clone(self)));
        if let Some(other) = &before {
            assert!(Rc::ptr_eq(other, self), "one world at a time runs on a thread");
        }
        let _leave = Leave(before);
        f()
    }

    /// Where the running task is.
    pub fn location(&self) -> Location {
        self.location.get().expect("runtime used outside a task of a simulated shard")
    }

    /// Where the running task is, if one runs.
    pub fn running(&self) -> Option<Location> {
        self.location.get()
    }

    /// The class of the task that is being polled.
    pub fn running_class(&self) -> Option<Class> {
        self.tasks.borrow().get(&self.running.get()?).map(|slot| slot.waker.task.class)
    }

    pub fn now(&self) -> u64 {
        self.now.get()
    }

    pub fn number(&self) -> u64 {
        self.numbers.set(self.numbers.get() + 1);
        self.numbers.get()
    }

    /// Folds a fact about this run into its trace.
    pub fn trace(&self, fact: u64) {
        self.trace.set(mix(self.trace.get().rotate_left(5) ^ fact ^ self.now.get()));
    }

    pub fn trace_hash(&self) -> u64 {
        self.trace.get()
    }

    pub fn steps(&self) -> u64 {
        self.steps.get()
    }

    /// Counts a timer of the running task, unless another of its node had the same deadline.
    pub fn count_expiry(&self, deadline: u64) {
        let Some(Location { node, .. }) = self.running() else { return };
        if self.last_expiries.borrow_mut().insert(node, deadline) != Some(deadline) {
            self.timer_wakeups.update(|count| count + 1);
        }
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.rng.borrow_mut().below(bound)
    }

    pub fn chance(&self, p: f64) -> bool {
        self.rng.borrow_mut().chance(p)
    }

    pub fn is_slice_used(&self) -> bool {
        self.slice_checks.set(self.slice_checks.get().saturating_add(1));
        self.slice_checks.get() > SLICE_CHECKS
    }

    pub fn at(&self, time: u64, event: Event) -> EventKey {
        let key = (time.max(self.now()), self.number());
        self.events.borrow_mut().insert(key, event);
        key
    }

    pub fn forget(&self, key: EventKey) {
        let event = self.events.borrow_mut().remove(&key);
        drop(event);
    }

    pub fn spawn(
        &self,
        location: Location,
        class: Class,
        future: Pin<Box<dyn Future<Output = ()>>>,
    ) -> TaskId {
        let id = self.number();
        let spawned_by = self.running.get().map(|spawner| (spawner, class));
        let waker = Arc::new(TaskWaker {
            task: Ready { id, class },
            queued: AtomicBool::new(true),
            ready: Arc::clone(&self.ready),
        });
        self.tasks
            .borrow_mut()
            .insert(id, Slot { location, future: Some(future), waker, spawned_by });
        self.ready.lock().expect("no panic while locked").push(Ready { id, class });
        id
    }

    /// Schedules a task to be dropped before the next one runs.
    pub fn cancel(&self, id: TaskId) {
        self.cancelled.borrow_mut().push(id);
    }

    /// Schedules a crash of an incarnation before the next task runs.
    pub fn schedule_crash(&self, location: Location, crash: Crash) {
        self.pending_crashes.borrow_mut().push((location, crash));
    }

    /// Runs no task of a node from now on.
    pub fn pause(&self, node: usize) {
        self.paused.borrow_mut().entry(node).or_default();
    }

    /// Ends a pause: everything that became due meanwhile can run at once.
    pub fn resume(&self, node: usize) {
        let held = self.paused.borrow_mut().remove(&node).unwrap_or_default();
        self.ready.lock().expect("no panic while locked").extend(held);
    }

    /// Runs until `done`.
    ///
    /// # Panics
    /// With the seed, when nothing can happen any more or the steps run out.
    pub fn run_until(self: &Rc<Self>, done: impl Fn() -> bool) {
        self.enter(|| {
            loop {
                self.apply_pending();
                if done() {
                    return;
                }
                self.step();
            }
        });
    }

    /// Applies the pending cancellations and crashes.
    fn apply_pending(self: &Rc<Self>) {
        loop {
            let pending_crashes = std::mem::take(&mut *self.pending_crashes.borrow_mut());
            let cancelled = std::mem::take(&mut *self.cancelled.borrow_mut());
            if pending_crashes.is_empty() && cancelled.is_empty() {
                return;
            }
            for id in cancelled {
                let slot = self.tasks.borrow_mut().remove(&id);
                self.drop_slot(slot);
            }
            for (location, crash) in pending_crashes {
                super::node::end_incarnation(self, location, crash);
            }
        }
    }

    fn drop_slot(&self, slot: Option<Slot>) {
        if let Some(slot) = slot {
            let before = self.location.replace(Some(slot.location));
            drop(slot);
            self.location.set(before);
        }
    }

    /// Drops every task of an incarnation.
    pub fn drop_tasks(&self, location: Location) {
        loop {
            let ids: Vec<TaskId> = self
                .tasks
                .borrow()
                .iter()
                .filter(|(_, slot)| slot.location == location)
                .map(|(&id, _)| id)
                .collect();
            if ids.is_empty() {
                return;
            }
            for id in ids {
                let slot = self.tasks.borrow_mut().remove(&id);
                self.drop_slot(slot);
            }
        }
    }

    fn step(self: &Rc<Self>) {
        self.steps.set(self.steps.get() + 1);
        if self.steps.get() > self.steps_max {
            panic!("seed {}: still running after {} steps", self.seed, self.steps_max);
        }
        let due = self.events.borrow().keys().next().is_some_and(|key| key.0 <= self.now());
        if !due && let Some(id) = self.pick() {
            self.now.set(self.now() + self.below(POLL_NS_MAX) / self.cores.get());
            self.poll(id);
            return;
        }
        let next = self.events.borrow_mut().pop_first();
        let Some(((time, number), event)) = next else {
            panic!("seed {}: deadlock: no runnable tasks and no events", self.seed);
        };
        self.now.set(time.max(self.now()));
        self.trace(number);
        match event {
            Event::Wake(waker) => waker.wake(),
            Event::Call(call) => call(self),
        }
    }

    /// Picks a random runnable task. Unstarted tasks with the same spawner and class start in spawn
    /// order ([`crate::task::spawn`]).
    fn pick(&self) -> Option<TaskId> {
        let mut ready = self.ready.lock().expect("no panic while locked");
        let tasks = self.tasks.borrow();
        let mut paused = self.paused.borrow_mut();
        if !paused.is_empty() {
            ready.retain(|task| {
                let node = tasks.get(&task.id).map(|slot| slot.location.node);
                let held = node.and_then(|node| paused.get_mut(&node));
                held.map(|held| held.push(*task)).is_none()
            });
        }
        if ready.is_empty() {
            return None;
        }
        let mut index = self.below(ready.len() as u64) as usize;
        if ready.len() > TURN_TASKS_MAX && !self.control_ran_last.get() {
            let control =
                (index..ready.len()).chain(0..index).find(|at| ready[*at].class == Class::Control);
            index = control.unwrap_or(index);
        }
        self.control_ran_last.set(ready[index].class == Class::Control);
        let spawned_by = |task: &Ready| tasks.get(&task.id).and_then(|slot| slot.spawned_by);
        if let Some(spawner) = spawned_by(&ready[index]) {
            let siblings =
                ready.iter().enumerate().filter(|(_, task)| spawned_by(task) == Some(spawner));
            index = siblings.min_by_key(|(_, task)| task.id).map_or(index, |(first, _)| first);
        }
        Some(ready.swap_remove(index).id)
    }

    fn poll(self: &Rc<Self>, id: TaskId) {
        let (mut future, location, waker) = {
            let mut tasks = self.tasks.borrow_mut();
            let Some(slot) = tasks.get_mut(&id) else { return };
            let Some(future) = slot.future.take() else { return };
            slot.spawned_by = None;
            slot.waker.queued.store(false, Ordering::Relaxed);
            (future, slot.location, Waker::from(Arc::clone(&slot.waker)))
        };
        self.trace(id);
        self.slice_checks.set(0);
        let before = self.location.replace(Some(location));
        let spawner = self.running.replace(Some(id));
        let mut cx = std::task::Context::from_waker(&waker);
        let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(&mut cx)));
        self.running.set(spawner);
        match polled {
            Ok(Poll::Pending) => {
                if let Some(slot) = self.tasks.borrow_mut().get_mut(&id) {
                    slot.future = Some(future);
                } else {
                    unreachable!("tasks are removed between polls only");
                }
            }
            Ok(Poll::Ready(())) => {
                drop(future);
                self.tasks.borrow_mut().remove(&id);
            }
            Err(payload) => {
                drop(future);
                self.tasks.borrow_mut().remove(&id);
                self.location.set(before);
                self.handle_panic(location, payload);
                return;
            }
        }
        self.location.set(before);
    }

    /// A panic ends the run, unless it is a fail-stop of the node.
    fn handle_panic(&self, location: Location, payload: Box<dyn Any + Send>) {
        if payload.is::<FailStop>() {
            self.schedule_crash(location, Crash::Kill);
        } else {
            resume_unwind(payload);
        }
    }

    /// Drops everything that could refer back to this kernel.
    pub fn tear_down(self: &Rc<Self>) {
        self.enter(|| {
            loop {
                let places: BTreeSet<(usize, u64)> = self
                    .tasks
                    .borrow()
                    .values()
                    .map(|slot| (slot.location.node, slot.location.incarnation))
                    .collect();
                if places.is_empty() {
                    break;
                }
                for (node, incarnation) in places {
                    self.drop_tasks(Location { node, incarnation });
                }
            }
            let events = std::mem::take(&mut *self.events.borrow_mut());
            drop(events);
            let nodes = std::mem::take(&mut *self.nodes.borrow_mut());
            drop(nodes);
            let network = std::mem::take(&mut *self.network.borrow_mut());
            drop(network);
        });
    }
}
