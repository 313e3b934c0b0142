//! This node's copy of the registry's state.
//!
//! A thread catches up with `_schemas` when a request asks for it, once for all requests that are
//! waiting. It polls only while the registry is nearly full, so an idle one costs nothing.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use context::pools::PoolUsage;
use http_server::Broker;
use registry_log::{Entry, Store};

use crate::capacity::Capacity;
use crate::error::ApiError;
use crate::topic::{SchemasTopic, Snapshot, TopicError};

/// How long a request waits for `_schemas`. It covers a leader election.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// For so long after a catch-up, a schema is served by its id without another.
const RECENT: Duration = Duration::from_millis(100);
/// How soon the warning about a nearly full registry follows a deletion on another node.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Follower {
    broker: Broker,
    state: Mutex<State>,
    requested: Condvar,
    completed: Condvar,
    /// Whether the state exists only here, without a topic.
    pub is_detached: bool,
}

#[derive(Default)]
struct State {
    /// The result of the last successful catch-up.
    snapshot: Option<Snapshot>,
    /// Until when it may be served without a catch-up.
    recent_until: Option<Instant>,
    /// Requests are numbered. A catch-up completes those made before it started.
    requested: u64,
    completed: u64,
    /// The last deadline of a waiting request. `None` until the thread has started.
    wanted_until: Option<Instant>,
    error: Option<TopicError>,
}

impl Follower {
    pub(crate) fn new(broker: &Broker) -> Arc<Follower> {
        Follower::create(broker, false)
    }

    pub(crate) fn detached(broker: &Broker) -> Arc<Follower> {
        Follower::create(broker, true)
    }

    fn create(broker: &Broker, is_detached: bool) -> Arc<Follower> {
        let (state, requested, completed) = Default::default();
        Arc::new(Follower { broker: broker.clone(), state, requested, completed, is_detached })
    }

    /// Changes a detached state by way of the stored form, as a catch-up would.
    pub(crate) fn apply(&self, entries: &[Entry]) {
        let mut state = self.lock();
        let store = &mut state.snapshot.get_or_insert_default().store;
        for (key, value) in entries.iter().map(Entry::encode) {
            store.apply(
                Entry::decode(&key, value.as_deref()).expect("a written record is readable"),
            );
        }
    }

    /// The state with every change that was acknowledged before the call, on any node.
    pub(crate) fn latest(self: &Arc<Self>, deadline: Instant) -> Result<Snapshot, ApiError> {
        let mut state = self.lock();
        if self.is_detached {
            return Ok(state.snapshot.clone().unwrap_or_default());
        }
        if state.wanted_until.is_none() {
            let (follower, thread) = (self.clone(), std::thread::Builder::new());
            let spawned = thread.name("registry-log".into()).spawn(move || follower.run_loop());
            spawned.map_err(|error| ApiError::Unavailable { reason: error.to_string() })?;
        }
        state.wanted_until = state.wanted_until.max(Some(deadline));
        state.requested += 1;
        let (number, timeout) =
            (state.requested, deadline.saturating_duration_since(Instant::now()));
        self.requested.notify_one();
        let waited = self.completed.wait_timeout_while(state, timeout, |it| it.completed < number);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let reason = match (&state.error, &state.snapshot) {
            (Some(error @ TopicError::Misconfigured(_)), _) => error.to_string(),
            (_, Some(snapshot)) if state.completed >= number => return Ok(snapshot.clone()),
            (Some(error), _) => error.to_string(),
            (None, _) => "its leader does not respond".to_owned(),
        };
        Err(ApiError::Unavailable { reason })
    }

    /// The last known state, however old.
    pub(crate) fn cached(&self) -> Option<Store> {
        self.lock().snapshot.as_ref().map(|it| it.store.clone())
    }

    /// The last known state, if it is recent.
    pub(crate) fn recent(&self) -> Option<Store> {
        let state = self.lock();
        let is_recent = state.recent_until.is_some_and(|until| Instant::now() < until);
        state.snapshot.as_ref().filter(|_| is_recent).map(|it| it.store.clone())
    }

    /// Lets the cached state count as recent for `period`.
    pub(crate) fn trust_for(&self, period: Duration) {
        self.lock().recent_until = Some(Instant::now() + period);
    }

    fn run_loop(&self) {
        let (mut topic, mut snapshot) = (SchemasTopic::new(&self.broker), Snapshot::default());
        let mut warned_percent = None;
        loop {
            let is_idle = |it: &mut State| {
                it.completed == it.requested || it.wanted_until < Some(Instant::now())
            };
            let pause = warned_percent.map_or(Duration::MAX, |_| WARNING_INTERVAL);
            let waited = self.requested.wait_timeout_while(self.lock(), pause, is_idle);
            let number = waited.unwrap_or_else(PoisonError::into_inner).0.requested;
            let started = Instant::now();
            let result = topic.catch_up(&mut snapshot);
            let mut state = self.lock();
            match &result {
                Ok(()) => {
                    (state.snapshot, state.recent_until) =
                        (Some(snapshot.clone()), Some(started + RECENT));
                    state.completed = number;
                }
                Err(TopicError::Misconfigured(_)) => state.completed = number,
                Err(error) => tracing::debug!(%error, "failed to read _schemas; will retry"),
            }
            let is_failed = result.is_err();
            state.error = result.err();
            drop(state);
            self.completed.notify_all();
            warned_percent = self.report_usage(&snapshot.store, warned_percent);
            if is_failed {
                std::thread::sleep(RETRY_BACKOFF);
            }
        }
    }

    /// Updates the health warning, and returns its percentage.
    fn report_usage(&self, store: &Store, warned_percent: Option<usize>) -> Option<usize> {
        let node = self.broker.node();
        let usage = PoolUsage {
            name: "schemas",
            used: store.bytes(),
            limit: Capacity::of(node.memory.total_bytes()).state_bytes,
            remedy: "delete unused versions permanently, or raise millrace.memory.bytes",
        };
        let percent = usage.is_nearly_full().then(|| usage.percent());
        if percent != warned_percent {
            usage.report(&node.warnings, || usage.largest("subject", store.bytes_by_pattern()));
        }
        percent
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
