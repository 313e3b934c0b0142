//! A consumer instance, which its requests and its background task share.
//!
//! `state` is never locked across a wait. `membership` is locked for one call to the group, and
//! `fetcher` for one poll with its response.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http_server::{Caller, StatusCode};
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::time::{Instant, timeout};

use super::membership::{GroupCall, HEARTBEAT_INTERVAL, Membership};
use super::settings::Settings;
use super::state::{State, Subscription};
use crate::call::{Gateway, NAME};
use crate::error::{GatewayError, Result};
use crate::gauge::Counted;
use crate::read::{Fetcher, offsets};
use crate::user::User;

/// How long a request waits for a rebalance.
pub(super) const REBALANCE_WAIT: Duration = Duration::from_secs(15);
/// An instance without a request for this long frees its buffers.
const BUFFER_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(super) struct Instance {
    pub group: String,
    pub settings: Settings,
    pub fetcher: Arc<AsyncMutex<Fetcher>>,
    /// Notifies the requests that wait, after a change of the state.
    pub changed: Notify,
    /// Wakes the background task.
    pub due: Notify,
    state: Mutex<State>,
    membership: Arc<AsyncMutex<Membership>>,
    /// The login of the latest request.
    caller: Mutex<Caller>,
    _counted: Counted,
}

pub(super) fn rebalancing() -> GatewayError {
    GatewayError::Unavailable("the group is rebalancing".to_owned())
}

impl Instance {
    pub fn new(group: &str, settings: Settings, caller: Caller, counted: Counted) -> Instance {
        Instance {
            group: group.to_owned(),
            settings,
            fetcher: Arc::default(),
            changed: Notify::new(),
            due: Notify::new(),
            state: Mutex::new(State::new(Instant::now())),
            membership: Arc::new(AsyncMutex::new(Membership::new(group))),
            caller: Mutex::new(caller),
            _counted: counted,
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The state, after it has followed the topics in the newest metadata.
    pub fn current_state(&self, user: &User) -> Result<MutexGuard<'_, State>> {
        let mut state = self.state();
        let image = user.image()?;
        state.partitions.follow(|name| Some(image.topic(name)?.id));
        Ok(state)
    }

    /// Notes a request, unless the instance has ended. Its login replaces the earlier one, so that
    /// a client can renew its token.
    pub fn renew(&self, user: &User) -> bool {
        let is_alive = self.is_alive(&self.owner(&user.gateway));
        if is_alive {
            self.state().last_request = Instant::now();
            *self.caller.lock().unwrap_or_else(PoisonError::into_inner) = user.caller.clone();
        }
        is_alive
    }

    /// Ends the instance if it has expired or its login no longer holds.
    pub fn is_alive(&self, user: &User) -> bool {
        let has_ended = {
            let state = self.state();
            state.has_ended || state.is_expired(Instant::now()) || !user.is_logged_in()
        };
        if has_ended {
            self.end();
        }
        !has_ended
    }

    /// The user with the login of the latest request.
    pub fn owner(&self, gateway: &Arc<Gateway>) -> User {
        let caller = self.caller.lock().unwrap_or_else(PoisonError::into_inner).clone();
        User { gateway: gateway.clone(), caller }
    }

    pub fn end(&self) {
        self.state().has_ended = true;
        self.changed.notify_waiters();
        self.due.notify_one();
    }

    /// Runs `work` on a thread of its own, after the instance's current call to its group.
    pub async fn call_group<T: Send + 'static>(
        self: &Arc<Self>,
        user: &User,
        work: impl FnOnce(&mut GroupCall<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let locked = timeout(REBALANCE_WAIT, self.membership.clone().lock_owned()).await;
        let mut membership = locked.map_err(|_| rebalancing())?;
        let (instance, user) = (self.clone(), user.clone());
        let run = move || -> Result<T> {
            let client = user.gateway.broker.client(&user.caller, NAME)?;
            let membership = &mut *membership;
            work(&mut GroupCall { instance: &instance, user: &user, membership, client })
        };
        tokio::task::spawn_blocking(run).await.expect("a call to the group does not panic")
    }

    /// Gives up all partitions, and leaves the group.
    pub async fn leave(self: &Arc<Self>, user: &User) -> Result<()> {
        let leave = |call: &mut GroupCall<'_>| {
            call.leave();
            Ok(())
        };
        self.call_group(user, leave).await?;
        self.changed.notify_waiters();
        Ok(())
    }

    /// Applies `auto.offset.reset` to the partitions without a position whose leaders respond.
    pub async fn find_positions(&self, user: &User) -> Result<()> {
        let wanted = self.current_state(user)?.partitions.unpositioned(self.settings.offset_reset);
        let wanted = wanted.map_err(|partition| {
            let reason = "has no committed offset, and auto.offset.reset is none; seek in it";
            GatewayError::coded(50002, format!("{partition} {reason}"))
        })?;
        let found = offsets::find_available(user, &wanted).await?;
        let mut state = self.state();
        found.iter().for_each(|(partition, to)| state.partitions.reset(partition, None, *to));
        Ok(())
    }

    /// Keeps the instance in its group until it ends.
    pub async fn run_maintenance_loop(self: &Arc<Self>, gateway: &Arc<Gateway>) {
        loop {
            let user = self.owner(gateway);
            if !self.is_alive(&user) {
                return;
            }
            let is_idle = self.state().last_request.elapsed() >= BUFFER_TIMEOUT;
            if is_idle && let Ok(mut fetcher) = self.fetcher.try_lock() {
                fetcher.release();
            }
            let is_subscribed = self.state().subscription != Subscription::None;
            let pause = if is_subscribed { self.maintain(&user).await } else { HEARTBEAT_INTERVAL };
            let _ = timeout(pause, self.due.notified()).await;
        }
    }

    /// Returns the time until the next call.
    async fn maintain(self: &Arc<Self>, user: &User) -> Duration {
        let pause = match self.call_group(user, |call| call.maintain()).await {
            Ok(pause) => pause,
            Err(error) if error.status() == StatusCode::SERVICE_UNAVAILABLE => RETRY_PAUSE,
            Err(error) => {
                self.state().failure = Some(error);
                HEARTBEAT_INTERVAL
            }
        };
        // `latest` is the end at the time of the assignment. A poll reports what fails here.
        let _ = self.find_positions(user).await;
        self.changed.notify_waiters();
        pause
    }
}
