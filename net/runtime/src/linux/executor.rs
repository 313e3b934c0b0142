//! The executor of a shard: tasks, run queues, parking.
//!
//! A wake-up from the shard's own thread pushes to its run queue. From another thread it pushes to
//! a lock-free queue and, if the shard's `parked` flag is set, writes to its eventfd. The shard
//! sets that flag and then rechecks the queue, with a sequentially consistent fence on both sides,
//! so no wake-up is lost. A task is in at most one queue (`queued`), and the flag is cleared before
//! it is polled, so a wake-up during the poll queues it again.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::task::{Context, Poll, Wake, Waker};

use super::affinity::SHARD_CPUS;
use super::queue::Queue;
use super::reactor::{Poller, Reactor};
use super::realtime::Realtime;
use super::run_queues::{Cause, Phase, RunQueues, Running};
use super::shard::Shard;
use super::shared_streams::SharedStreams;
use super::stall_detector::StallDetector;
use super::thread_usage::ThisThread;
use super::time::now_ns;
use super::timers::Timers;
use crate::load::{ACTIVITY, Load};
use crate::shards::{self, Options};
use crate::task::Class;

/// The most tasks polled in one phase of a turn. The reactor, the timers and remote wake-ups are
/// checked between turns.
const POLLS_PER_PHASE: u32 = 64;
/// A task runs this long before it yields to pending events, unless it is background work. On a
/// saturated shard events are always pending. A connection that yielded after each request would
/// spread its pipelined requests over several commits, and their responses over several sends.
const RUN_NS_MIN: u64 = 100_000;
/// The activity of the executor itself, in the log line of a stall.
const REACTOR_ACTIVITY: &str = "timers and I/O events";
/// The longest sleep without a timer.
const SLEEP_MAX_NS: u64 = 3600 * 1_000_000_000;

pub(super) struct Executor {
    tasks: RefCell<Tasks>,
    ready: RefCell<RunQueues<Arc<Header>>>,
    running: Cell<Option<Running>>,
    cancelled: RefCell<Vec<Arc<Header>>>,
    pub timers: Timers,
    remote: Arc<Remote>,
    /// The watch on the eventfd of `remote`.
    wakeups: RefCell<Poller>,
    pub shared_streams: SharedStreams,
    slice_ns: u64,
    spin_ns: u64,
    realtime: Realtime,
    polled_since: Cell<u64>,
    /// How long the running task ignores pending events.
    run_ns_min: Cell<u64>,
    stalls: RefCell<StallDetector<ThisThread>>,
    load: Arc<Load>,
}

#[derive(Default)]
struct Tasks {
    slots: Vec<Option<Task>>,
    free: Vec<usize>,
    /// The number of control tasks, ready or not.
    control: usize,
}

struct Task {
    header: Arc<Header>,
    name: &'static str,
    future: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

/// The part of the shard that other threads access.
struct Remote {
    woken: Queue<Arc<Header>>,
    parked: AtomicBool,
    /// The executor takes nothing from `woken` any more.
    is_closed: AtomicBool,
    eventfd: OwnedFd,
}

/// The part of a task that wakers access.
pub(super) struct Header {
    slot: usize,
    class: Class,
    queued: AtomicBool,
    ended: AtomicBool,
    remote: Arc<Remote>,
}

impl Wake for Header {
    fn wake(self: Arc<Self>) {
        if self.queued.swap(true, Ordering::AcqRel) {
            return;
        }
        let ours = Shard::with(|shard| {
            let shard = shard.filter(|s| Arc::ptr_eq(&s.executor.remote, &self.remote));
            if let Some(shard) = shard {
                shard.executor.queue(Arc::clone(&self));
            }
            shard.is_some()
        });
        if !ours {
            self.wake_remote();
        }
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.load(Ordering::Acquire) {
            Arc::clone(self).wake();
        }
    }
}

impl Header {
    fn wake_remote(self: Arc<Self>) {
        let remote = Arc::clone(&self.remote);
        remote.woken.push(self);
        fence(Ordering::SeqCst);
        // A header that stays in the queue would keep the queue and the eventfd alive.
        if remote.is_closed.load(Ordering::Relaxed) {
            return drop(remote.woken.take());
        }
        if remote.parked.load(Ordering::Relaxed) && remote.parked.swap(false, Ordering::AcqRel) {
            let one = 1u64.to_ne_bytes();
            // SAFETY: `one` is eight readable bytes. The counter cannot overflow in practice, and
            // an error would mean that the shard is awake or gone.
            unsafe { libc::write(remote.eventfd.as_raw_fd(), one.as_ptr().cast(), 8) };
        }
    }
}

impl Executor {
    /// An executor for this thread.
    pub fn new(opts: &Options, realtime_priority: u8, reactor: &Reactor) -> io::Result<Executor> {
        let is_required = matches!(opts.realtime, shards::Realtime::Priority(_));
        // SAFETY: plain system call; the descriptor is ours.
        let eventfd = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
        if eventfd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: just opened, owned by nobody else.
        let eventfd = unsafe { OwnedFd::from_raw_fd(eventfd) };
        Ok(Executor {
            tasks: RefCell::default(),
            ready: RefCell::default(),
            running: Cell::new(None),
            cancelled: RefCell::default(),
            timers: Timers::default(),
            wakeups: RefCell::new(reactor.watch(eventfd.as_raw_fd())?),
            remote: Arc::new(Remote {
                woken: Queue::new(),
                parked: AtomicBool::new(false),
                is_closed: AtomicBool::new(false),
                eventfd,
            }),
            shared_streams: SharedStreams::default(),
            slice_ns: opts.slice.as_nanos() as u64,
            spin_ns: opts.spin.as_nanos() as u64,
            realtime: Realtime::of_this_thread(realtime_priority, is_required)?,
            polled_since: Cell::new(0),
            run_ns_min: Cell::new(0),
            stalls: RefCell::new(StallDetector::new(Load::current(), ThisThread::new())),
            load: Load::current(),
        })
    }

    /// Adds a task; it runs later.
    pub fn spawn(
        &self,
        class: Class,
        name: &'static str,
        future: Pin<Box<dyn Future<Output = ()>>>,
    ) -> Arc<Header> {
        let header = {
            let mut tasks = self.tasks.borrow_mut();
            let slot = tasks.free.pop().unwrap_or_else(|| {
                tasks.slots.push(None);
                tasks.slots.len() - 1
            });
            let header = Arc::new(Header {
                slot,
                class,
                queued: AtomicBool::new(true),
                ended: AtomicBool::new(false),
                remote: Arc::clone(&self.remote),
            });
            tasks.control += usize::from(class == Class::Control);
            tasks.slots[slot] =
                Some(Task { header: Arc::clone(&header), name, future: Some(future) });
            header
        };
        self.queue(Arc::clone(&header));
        header
    }

    /// Schedules a task to be dropped before the next one runs.
    pub fn cancel(&self, header: &Arc<Header>) {
        if !header.ended.swap(true, Ordering::Relaxed) {
            self.cancelled.borrow_mut().push(Arc::clone(header));
        }
    }

    fn queue(&self, header: Arc<Header>) {
        match self.running.get().filter(|running| running.slot == header.slot) {
            // It is queued after the poll, which may yet defer it.
            Some(running) => self.running.set(Some(Running { has_yielded: true, ..running })),
            None => {
                let class = header.class;
                self.ready.borrow_mut().push(header, class, Cause::Woken);
            }
        }
    }

    /// Queues the running task with the long work if it wakes itself in this poll.
    pub fn defer(&self) {
        self.running.update(|it| it.map(|running| Running { cause: Cause::Deferred, ..running }));
    }

    /// Whether the running task's bulk work has to wait for its next poll in the deferred phase.
    pub fn must_defer(&self, reactor: &Reactor) -> bool {
        let running = self.running.get().filter(|running| running.class == Class::Latency);
        running.is_some_and(|it| it.phase != Phase::Deferred || self.should_yield(reactor))
    }

    /// The class of the task that is being polled.
    pub fn running_class(&self) -> Option<Class> {
        self.running.get().map(|running| running.class)
    }

    /// When the running task's poll began, if one is running.
    pub fn poll_began_ns(&self) -> Option<u64> {
        self.running.get().map(|_| self.polled_since.get())
    }

    /// Whether the running task should yield: its time slice is over, or it has had its minimum
    /// time and events are pending.
    pub fn should_yield(&self, reactor: &Reactor) -> bool {
        let ran_ns = now_ns().saturating_sub(self.polled_since.get());
        ran_ns > self.slice_ns || (ran_ns >= self.run_ns_min.get() && self.has_events(reactor))
    }

    fn has_events(&self, reactor: &Reactor) -> bool {
        reactor.has_events() || !self.remote.woken.is_empty() || self.shared_streams.has_due()
    }

    pub fn is_slice_used(&self) -> bool {
        now_ns().saturating_sub(self.polled_since.get()) > self.slice_ns
    }

    /// Runs until `done`.
    pub fn run(&self, reactor: &Reactor, done: impl Fn() -> bool) {
        while !done() {
            let ready = self.ready.borrow().len();
            self.load.ready_tasks.store(ready as u64, Ordering::Relaxed);
            self.run_tasks(reactor);
            self.timers.fire(self.polled_since.get());
            self.take_remote();
            reactor.collect();
            self.shared_streams.wake_due();
            if done() {
                break;
            }
            let has_round_ended = self.ready.borrow_mut().end_turn(self.polled_since.get());
            if self.has_ready() {
                self.realtime.ran(self.polled_since.get());
                // Within a round, only a control task would run sooner for this system call.
                if has_round_ended || self.tasks.borrow().control > 0 {
                    reactor.poll();
                }
            } else {
                self.park(reactor);
            }
        }
        reactor.unwatch(&self.wakeups.borrow());
    }

    /// The priority of this shard's threads in the real-time class, 0 for the ordinary one.
    pub fn realtime_priority(&self) -> u8 {
        self.realtime.priority()
    }

    /// Whether no other task is ready and no events are pending.
    pub fn is_otherwise_idle(&self, reactor: &Reactor) -> bool {
        !self.has_ready() && !self.has_events(reactor)
    }

    fn has_ready(&self) -> bool {
        self.ready.borrow().len() > 0 || !self.cancelled.borrow().is_empty()
    }

    fn run_tasks(&self, reactor: &Reactor) {
        self.end_stretch(REACTOR_ACTIVITY);
        self.ready.borrow_mut().begin_turn(self.polled_since.get());
        self.run_phase(reactor, Phase::Control, 2 * self.slice_ns);
        self.run_phase(reactor, Phase::Main, 2 * self.slice_ns);
        self.run_phase(reactor, Phase::Deferred, self.slice_ns);
    }

    fn run_phase(&self, reactor: &Reactor, phase: Phase, duration_ns: u64) {
        let end = self.polled_since.get() + duration_ns;
        for _ in 0..POLLS_PER_PHASE {
            self.drop_cancelled();
            let Some(header) = self.ready.borrow_mut().pop(phase) else { return };
            self.poll(&header, phase);
            self.end_stretch(ACTIVITY.get());
            let gives_way = self.ready.borrow().gives_way_to_events(phase);
            if self.polled_since.get() >= end || (gives_way && self.has_events(reactor)) {
                return;
            }
        }
    }

    fn poll(&self, header: &Arc<Header>, phase: Phase) {
        header.queued.store(false, Ordering::Release);
        if header.ended.load(Ordering::Relaxed) {
            return;
        }
        let slot = header.slot;
        let take = |task: &mut Task| Some((task.name, task.future.take()?));
        let taken = self.tasks.borrow_mut().slots[slot].as_mut().and_then(take);
        let Some((name, mut future)) = taken else { return };
        ACTIVITY.set(name);
        self.run_ns_min.set(if header.class == Class::Background { 0 } else { RUN_NS_MIN });
        let (class, cause) = (header.class, Cause::Yielded);
        self.running.set(Some(Running { slot, class, phase, cause, has_yielded: false }));
        let waker = Waker::from(Arc::clone(header));
        let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
        if let Some(running) = self.running.take().filter(|running| running.has_yielded) {
            self.ready.borrow_mut().push(Arc::clone(header), class, running.cause);
        }
        if polled == Poll::Ready(()) {
            drop(future);
            header.ended.store(true, Ordering::Relaxed);
            self.remove(header);
        } else if let Some(task) = &mut self.tasks.borrow_mut().slots[slot] {
            task.future = Some(future);
        }
    }

    /// Ends a stretch without a task switch, and begins the time slice of the next task.
    fn end_stretch(&self, activity: &'static str) {
        self.polled_since.set(self.stalls.borrow_mut().end_stretch(now_ns(), activity));
    }

    /// Frees a task's slot. A task that was cancelled in the very poll in which it ended comes here
    /// twice, and its slot may have a new owner by then.
    fn remove(&self, header: &Arc<Header>) {
        let task = {
            let mut tasks = self.tasks.borrow_mut();
            let slot = &mut tasks.slots[header.slot];
            if !slot.as_ref().is_some_and(|task| Arc::ptr_eq(&task.header, header)) {
                return;
            }
            let task = slot.take();
            tasks.free.push(header.slot);
            tasks.control -= usize::from(header.class == Class::Control);
            task
        };
        drop(task);
    }

    fn drop_cancelled(&self) {
        loop {
            let Some(header) = self.cancelled.borrow_mut().pop() else { return };
            self.remove(&header);
        }
    }

    fn take_remote(&self) {
        for header in self.remote.woken.take() {
            self.queue(header);
        }
    }

    /// Sleeps until something happens.
    fn park(&self, reactor: &Reactor) {
        // io_uring ends a repeated poll when the completion queue overflows.
        if self.wakeups.borrow().watch.ended.get() {
            let renewed = reactor.watch(self.remote.eventfd.as_raw_fd());
            self.wakeups.replace(renewed.expect("only the ring ends watches, and it cannot fail"));
        }
        self.load.ready_tasks.store(0, Ordering::Relaxed);
        let mut now = self.stalls.borrow_mut().end_stretch(now_ns(), REACTOR_ACTIVITY);
        if self.spin_ns > 0 {
            let (began, has_work) = (now, self.spin(reactor, &mut now));
            self.load.spin_ns.fetch_add(now - began, Ordering::Relaxed);
            if has_work {
                return;
            }
        }
        self.remote.parked.store(true, Ordering::Release);
        fence(Ordering::SeqCst);
        if self.remote.woken.is_empty() && !self.has_ready() && self.shared_streams.prepare_sleep()
        {
            now = self.stalls.borrow_mut().prepare_sleep();
            let timeout_ns = self.timers.next_ns().saturating_sub(now).clamp(1, SLEEP_MAX_NS);
            let end = reactor.wait(timeout_ns);
            let woke = now_ns();
            self.stalls.borrow_mut().resume(woke, timeout_ns, end);
            self.realtime.parked(now, woke);
        }
        self.remote.parked.store(false, Ordering::Relaxed);
        self.shared_streams.end_sleep();
    }

    /// Spins until an event arrives (true) or the spin time is over, and keeps `now` current.
    fn spin(&self, reactor: &Reactor, now: &mut u64) -> bool {
        let is_committing = Shard::with(|it| it.is_some_and(|it| it.threads.commit.is_busy()));
        let shares_cpu = is_committing && SHARD_CPUS.with_borrow(|it| it.commit == it.shard);
        let next = self.timers.next_ns();
        let end = next.min(*now + self.spin_ns);
        while *now < end {
            // In the real-time class, the shard would starve the kernel threads that end the write.
            if is_committing && self.realtime.is_raised() {
                return false;
            }
            self.shared_streams.wake_due();
            if self.has_ready() || reactor.poll() || self.has_events(reactor) {
                return true;
            }
            // Spinning in the real-time class would starve the kernel's threads on this CPU.
            self.realtime.ran(*now);
            match shares_cpu {
                true => std::thread::yield_now(),
                false => std::hint::spin_loop(),
            }
            *now = now_ns();
            self.stalls.borrow_mut().spun_until(*now);
        }
        next <= end
    }

    /// Drops every task, and those that their destructors spawn.
    pub fn clear(&self) {
        loop {
            let tasks: Vec<Task> =
                self.tasks.borrow_mut().slots.iter_mut().filter_map(Option::take).collect();
            if tasks.is_empty() {
                break;
            }
            for task in &tasks {
                task.header.ended.store(true, Ordering::Relaxed);
            }
            // One by one: a second panic while the first unwinds would abort the process.
            for task in tasks {
                crate::embedding::contain(|| drop(task));
            }
        }
        drop(self.ready.take());
        self.timers.clear();
        self.remote.is_closed.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        drop(self.remote.woken.take());
        self.cancelled.borrow_mut().clear();
        *self.tasks.borrow_mut() = Tasks::default();
    }
}
