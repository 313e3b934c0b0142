//! State shared by the connections of one shard: options, memory, counters and the connection list.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use limiter::{LogLimiter, Requester};
use runtime::{sync::Notify, time::Instant};

use crate::{
    byte_budget::ByteBudget,
    close_reason::CloseReason,
    connection_info::{ConnectionId, ConnectionInfo},
    counters::Counters,
    deadlines::{ConnectionDeadlines, Pressure, Timeouts},
    frame::FrameSplitter,
    options::Options,
    pending_logins::PendingLogins,
    read_buffer::ReadPool,
    response_room::{ReadPace, ResponseRoom},
};

/// Maximum log lines about bad input per second; the rest is only counted.
const LOG_LINES_PER_SECOND: u64 = 10;

struct Registered {
    info: Rc<ConnectionInfo>,
    deadlines: Rc<ConnectionDeadlines>,
}

/// The server's state on one shard.
pub struct ShardState {
    pub options: Options,
    pub splitter: FrameSplitter,
    pub timeouts: Timeouts,
    pub budget: Rc<ByteBudget>,
    pub pending_logins: Rc<PendingLogins>,
    pub pool: ReadPool,
    pub response_room: Rc<ResponseRoom>,
    pub counters: Arc<Counters>,
    /// As configured now; may change while the server runs.
    pub accepts_per_second: Cell<u32>,
    connections: RefCell<BTreeMap<ConnectionId, Registered>>,
    stopping: Cell<bool>,
    abandoned: Cell<bool>,
    /// Notified when the first connection opens, the last one closes, or the server stops.
    pub changed: Notify,
    log_lines: RefCell<LogLimiter>,
}

impl ShardState {
    pub fn new(options: Options) -> Rc<ShardState> {
        let counters = Arc::<Counters>::default();
        Rc::new(ShardState {
            splitter: FrameSplitter::new(options.frame_bytes_max),
            timeouts: Timeouts::new(&options),
            budget: Rc::new(ByteBudget::new(options.request_bytes_max, counters.clone())),
            pending_logins: Rc::new(PendingLogins::new(options.login_bytes_max, counters.clone())),
            pool: ReadPool::within(options.request_bytes_max / 2),
            response_room: Rc::default(),
            counters,
            accepts_per_second: Cell::new(options.accepts_per_second),
            connections: RefCell::default(),
            stopping: Cell::new(false),
            abandoned: Cell::new(false),
            changed: Notify::new(),
            log_lines: RefCell::default(),
            options,
        })
    }

    /// Registers a connection until `leave` is called.
    pub fn enter(&self, info: &Rc<ConnectionInfo>) -> Rc<ConnectionDeadlines> {
        let deadlines = Rc::new(ConnectionDeadlines::new(Instant::now()));
        let mut connections = self.connections.borrow_mut();
        connections
            .insert(info.id, Registered { info: info.clone(), deadlines: deadlines.clone() });
        self.counters.connections.add(1);
        if connections.len() == 1 {
            self.changed.notify_waiters();
        }
        deadlines
    }

    pub fn leave(&self, id: ConnectionId) {
        let mut connections = self.connections.borrow_mut();
        connections.remove(&id).expect("a registered connection leaves once");
        self.counters.connections.subtract(1);
        if connections.is_empty() {
            self.changed.notify_waiters();
        }
    }

    pub fn connections(&self, from: ConnectionId, count_max: usize) -> Vec<Rc<ConnectionInfo>> {
        self.connections
            .borrow()
            .range(from..)
            .take(count_max)
            .map(|(_, it)| it.info.clone())
            .collect()
    }

    pub fn unmute(&self, is_affected: impl Fn(&Requester) -> bool) {
        for Registered { info, deadlines } in self.connections.borrow().values() {
            let mut activity = info.activity.borrow_mut();
            if activity.muted_until.is_some() && is_affected(&activity.requester) {
                activity.unmute(Instant::now());
                deadlines.wake();
            }
        }
    }

    pub fn has_connections(&self) -> bool {
        !self.connections.borrow().is_empty()
    }

    /// True once the server accepts no new connections or requests.
    pub fn is_stopping(&self) -> bool {
        self.stopping.get()
    }

    /// True once the shutdown no longer waits for requests.
    pub fn is_abandoned(&self) -> bool {
        self.abandoned.get()
    }

    /// Stops reading; each connection closes after responding to the requests that it has received.
    pub fn stop(&self) {
        self.stopping.set(true);
        self.changed.notify_waiters();
        self.connections.borrow().values().for_each(|it| it.deadlines.wake());
    }

    /// Ends all connections now.
    pub fn abandon(&self) {
        self.abandoned.set(true);
        for Registered { deadlines, .. } in self.connections.borrow().values() {
            deadlines.close(CloseReason::Abandoned);
        }
    }

    /// Whether unsent responses exceed the shard's limit, so that slow readers are not served.
    pub fn is_over_unsent_limit(&self) -> bool {
        self.counters.unsent_bytes.get() > self.options.unsent_bytes_shard_max as u64
    }

    /// Closes every connection that is past a deadline, and notifies those whose client has
    /// stalled.
    pub fn sweep(&self) {
        let now = Instant::now();
        self.budget.sweep(now.since_origin(), self.timeouts.partial_frame);
        let pressure = Pressure {
            requests: self.budget.is_exhausted(),
            responses: self.is_over_unsent_limit(),
            blocks_requests: self.is_over_unsent_limit()
                && self.response_room.is_awaited(ReadPace::Prompt),
        };
        for Registered { deadlines, .. } in self.connections.borrow().values() {
            if let Some(reason) = deadlines.overdue(now, &self.timeouts, pressure) {
                if pressure.responses && matches!(reason, CloseReason::SlowReader { .. }) {
                    self.counters.response_memory_shortages.add(1);
                }
                deadlines.close(reason);
            }
            deadlines.check_stalled_reader(now, &self.timeouts);
        }
    }

    /// Frees the pooled read buffers, and has unsent responses copied out of shared buffers.
    pub fn release_buffers(&self) {
        self.pool.clear();
        for Registered { deadlines, .. } in
            self.connections.borrow().values().filter(|it| it.deadlines.unsent.get() > 0)
        {
            deadlines.stalled.set(true);
            deadlines.wake();
        }
    }

    /// Whether one more line about bad input may be logged now.
    pub fn may_log(&self) -> bool {
        let (second, now) = (Duration::from_secs(1), Instant::now().since_origin());
        self.log_lines.borrow_mut().admit(LOG_LINES_PER_SECOND, second, now).is_some()
    }
}
