//! Makes users wait out the throttle times of their produce quotas.
//!
//! The broker appends first and then mutes the connection. An HTTP client would open another one, so
//! the gateway remembers the time for the user, until the quota window ends or the quota changes.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use security::QuotaKind;
use tokio::time::{Instant, sleep};

use crate::call::NAME;
use crate::error::{GatewayError, Result};
use crate::user::User;

/// `Retry-After` counts in seconds, so a shorter time is waited out here.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Until when each user is throttled, and by which rate.
#[derive(Default)]
pub(super) struct Throttles(Mutex<BTreeMap<String, (Instant, Option<f64>)>>);

impl Throttles {
    pub fn record(&self, user: &User, throttle: Duration) {
        if throttle.is_zero() {
            return;
        }
        let access = &user.gateway.broker.node().config.access;
        let throttle = throttle.min(access.quota_burst.saturating_add(access.quota_window));
        let (mut users, now) =
            (self.0.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        users.retain(|_, (until, _)| *until > now);
        let rate = rate_of(user);
        let running = users.get(user.name()).filter(|it| it.1 == rate).map_or(now, |it| it.0);
        users.insert(user.name().to_owned(), (running.max(now + throttle), rate));
    }

    /// Waits for a short throttle time, and fails with status 429 for a long one.
    pub async fn wait(&self, user: &User) -> Result<()> {
        let last = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(user.name()).copied();
        let until = last.filter(|(_, rate)| *rate == rate_of(user)).map(|(until, _)| until);
        match until.map_or(Duration::ZERO, |it| it.saturating_duration_since(Instant::now())) {
            Duration::ZERO => {}
            remaining if remaining > WAIT_MAX => return Err(GatewayError::Throttled { remaining }),
            remaining => sleep(remaining).await,
        }
        Ok(())
    }
}

fn rate_of(user: &User) -> Option<f64> {
    let (image, name) = (user.image().ok()?, user.caller.identity.principal.quota_user());
    Some(image.security().quotas().for_client(QuotaKind::ProducerByteRate, name, NAME)?.limit)
}
