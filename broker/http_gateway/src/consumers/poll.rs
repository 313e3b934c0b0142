//! `GET .../records`: waits for records without a thread, and moves the positions once their
//! response is all but complete.
//!
//! A client that polls again has given up on its earlier poll, so that one ends and moves nothing.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, select};
use http_server::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use http_server::{BodySender, Bytes, Presence, Response, streamed};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::instance::Instance;
use super::state::{Subscription, illegal_state, not_found};
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::read::offsets::{EARLIEST, OutOfRange};
use crate::read::{Fetcher, Progress, Step, Text, send_page};
use crate::response;
use crate::topic_partition::Positions;
use crate::user::User;

/// Well within the timeout of a connection.
const TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// How often a waiting poll checks its client and its leaders.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The keys and values of a response, unless its only record is larger.
const DATA_BYTES_MAX: usize = 1 << 20;

struct Poll {
    instance: Arc<Instance>,
    user: User,
    number: u64,
    /// Also keeps the next poll from confirming or reading before this one has ended.
    fetcher: OwnedMutexGuard<Fetcher>,
}

/// Records as text, and the offsets that they cover.
type Found = (Text, Vec<Step>);

pub(super) async fn records(call: &Call, instance: Arc<Instance>) -> Result<Response> {
    call.allow_query(&["timeout", "max_bytes"])?;
    let format = instance.settings.format;
    format.check_accepted(call.header(ACCEPT.as_str()).unwrap_or_default())?;
    let timeout = positive(call, "timeout")?.map(Duration::from_millis);
    let timeout = timeout.unwrap_or(instance.settings.poll_timeout).min(TIMEOUT_MAX);
    let bytes_max = positive(call, "max_bytes")?.map_or(usize::MAX, |bytes| bytes as usize);
    let deadline = Instant::now() + timeout;
    let mut poll = Poll::begin(instance, call.user.clone()).await;
    let presence = Presence::of(&call.request);
    let Some(found) = poll.find(&presence, deadline, bytes_max.min(DATA_BYTES_MAX)).await? else {
        return Ok(response::of_bytes(format.media_type(), "[]"));
    };
    // A whole body could still be rejected for lack of memory, and its fate would be unknown.
    let (sender, mut response) = streamed();
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(format.media_type()));
    tokio::task::spawn_local(poll.deliver(sender, found));
    Ok(response)
}

/// As in Confluent's proxy, zero and less mean the default.
fn positive(call: &Call, name: &str) -> Result<Option<u64>> {
    let number = call.query(name).map(str::parse::<i64>).transpose();
    let number = number.map_err(|_| GatewayError::Invalid(format!("{name} must be a number")))?;
    Ok(number.filter(|number| *number > 0).map(i64::unsigned_abs))
}

fn is_latest(instance: &Instance, poll: u64) -> bool {
    instance.state().is_latest(poll)
}

impl Poll {
    async fn begin(instance: Arc<Instance>, user: User) -> Poll {
        let number = {
            let mut state = instance.state();
            state.polls += 1;
            state.partitions.confirm();
            state.partitions.start();
            state.polls
        };
        instance.changed.notify_waiters();
        let fetcher = instance.fetcher.clone().lock_owned().await;
        Poll { instance, user, number, fetcher }
    }

    async fn find(
        &mut self,
        presence: &Presence,
        deadline: Instant,
        bytes_max: usize,
    ) -> Result<Option<Found>> {
        let (instance, mut found) = (self.instance.clone(), None::<Found>);
        loop {
            let changed = instance.changed.notified();
            if !instance.is_alive(&instance.owner(&self.user.gateway)) {
                return Err(not_found());
            }
            let is_wanted = is_latest(&self.instance, self.number) && presence.has_client();
            if !is_wanted || self.user.is_draining() {
                return Ok(None);
            }
            if let Some((text, steps)) = found.take() {
                let mut state = instance.state();
                if state.rebalancing_since.is_none() && state.partitions.continue_with(&steps) {
                    if !text.bytes.is_empty() {
                        return Ok(Some((text, steps)));
                    }
                    state.partitions.advance(&steps);
                    state.partitions.confirm();
                }
            }
            let positions = self.positions().await?;
            let until = deadline.min(Instant::now() + CHECK_INTERVAL);
            let progress = {
                let fetched = pin!(self.fetcher.wait(&self.user, &positions, until));
                match select(fetched, pin!(changed)).await {
                    Either::Left((progress, _)) => progress?,
                    Either::Right(_) => Progress::Idle,
                }
            };
            self.fetcher.check_not_cut_off()?;
            match progress {
                Progress::Idle if Instant::now() >= deadline => return Ok(None),
                Progress::Idle => {}
                Progress::OutOfRange(all) => self.reset(all)?,
                Progress::Buffered => {
                    let format = Arc::new(instance.settings.format);
                    let mut page = self.fetcher.page(&self.user, &format, bytes_max).await?;
                    let steps = std::mem::take(&mut page.steps);
                    found = Some((page.into_text("", ""), steps));
                }
            }
        }
    }

    /// The positions to read at; none during a rebalance.
    async fn positions(&self) -> Result<Positions> {
        {
            let mut state = self.instance.state();
            if state.subscription == Subscription::None {
                let reason = "Consumer is not subscribed to any topics or assigned any partitions";
                return Err(illegal_state(reason));
            }
            if let Some(error) = state.failure.take() {
                return Err(error);
            }
            if state.rebalancing_since.is_some() {
                return Ok(Positions::new());
            }
        }
        self.instance.find_positions(&self.user).await?;
        Ok(self.instance.state().partitions.positions())
    }

    /// After retention, even `latest` continues with the oldest record that is left.
    fn reset(&self, all: Vec<OutOfRange>) -> Result<()> {
        for OutOfRange { partition, offset, start, end } in all {
            let Some(timestamp) = self.instance.settings.offset_reset else {
                let message = format!(
                    "offset {offset} of {partition} is outside its log, {start} to {end}, and \
                     auto.offset.reset is none; seek in it"
                );
                return Err(GatewayError::coded(50002, message));
            };
            let to = if offset < start || timestamp == EARLIEST { start } else { end };
            self.instance.state().partitions.reset(&partition, Some(offset), to);
        }
        Ok(())
    }

    /// Without its closing bracket a response is not JSON, so no client takes it for a whole one.
    async fn deliver(mut self, sender: BodySender, (text, steps): Found) {
        let written = async {
            // The first write to a closed connection succeeds, and only a later one fails.
            sender.send(Bytes::from_static(b"[")).await;
            // There is room for the space once the connection has taken all records.
            send_page(&mut self.fetcher, &sender, text).await
                && sender.send(Bytes::from_static(b" ")).await
        };
        let superseded = async {
            loop {
                let changed = self.instance.changed.notified();
                if !is_latest(&self.instance, self.number) {
                    return;
                }
                changed.await;
            }
        };
        let is_written =
            matches!(select(pin!(superseded), pin!(written)).await, Either::Right((true, _)));
        if is_written && !sender.is_closed() && self.advance_if_latest(&steps) {
            drop(self);
            sender.send(Bytes::from_static(b"]")).await;
        }
    }

    /// Under one lock, because the next poll may begin on another thread.
    fn advance_if_latest(&self, steps: &[Step]) -> bool {
        let mut state = self.instance.state();
        let is_latest = state.is_latest(self.number);
        if is_latest {
            state.partitions.advance(steps);
        }
        is_latest
    }
}
