//! Decides when to ask for metadata, and applies the responses.
//!
//! A request never waits for an earlier one, which may have gone to the silent broker. While the
//! need lasts, the pause between requests is a tenth of its age, from the backoff up to a second.

use std::collections::BTreeSet;
use std::time::Duration;

use super::message::{read_cluster, read_topics, write_request};
use crate::context::Context;
use crate::network::{Call, Response, Serial};
use crate::wire::{Api, Parsed};

const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Finds new partitions and replicas while nothing fails.
const AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Refresh {
    is_wanted: bool,
    is_urgent: bool,
    /// When the latest reason for haste arose.
    urgent_at: Duration,
    sent_at: Option<Duration>,
    received_at: Option<Duration>,
    /// The application waits for the response to a request with at least this serial.
    awaited: Option<Serial>,
}

impl Refresh {
    /// For a lasting condition, which calls this again after each response.
    pub fn want(&mut self) {
        self.is_wanted = true;
    }

    /// For an event that suggests a new leader.
    pub fn want_urgently(&mut self) {
        (self.is_wanted, self.is_urgent) = (true, true);
    }

    /// For a leader that has been silent, or a topic that has been disputed, since `since`.
    pub fn suspect(&mut self, since: Duration) {
        self.is_wanted = true;
        self.urgent_at = self.urgent_at.max(since);
    }

    /// For a caller that needs the response to a request that is sent from now on.
    pub fn demand(&mut self, next_serial: Serial) {
        self.awaited = Some(next_serial);
        self.want_urgently();
    }

    pub fn is_awaited(&self) -> bool {
        self.awaited.is_some()
    }

    pub fn is_wanted(&self) -> bool {
        self.is_wanted
    }
}

pub(crate) fn request_metadata(cx: &mut Context) {
    let (refresh, now) = (&mut cx.refresh, cx.clock.now());
    if std::mem::take(&mut refresh.is_urgent) {
        refresh.urgent_at = now;
    }
    refresh.is_wanted |= cx.metadata.has_unresolved_topics()
        || refresh.is_awaited()
        || refresh.received_at.is_none_or(|at| cx.clock.has_reached(at.saturating_add(AGE_MAX)));
    if !refresh.is_wanted {
        return;
    }
    if let Some(sent_at) = refresh.sent_at {
        let pause = (sent_at.saturating_sub(refresh.urgent_at) / 10).min(PAUSE_MAX);
        if !cx.clock.has_reached(sent_at.saturating_add(pause.max(cx.options.retry_backoff))) {
            return;
        }
    }
    if let Some(connection) = cx.network.idle(&mut cx.clock) {
        refresh.sent_at = Some(now);
        cx.retry_time();
        let creates_topics = cx.options.auto_create_topics;
        cx.send(connection, Call::Metadata, Api::METADATA, |out, metadata| {
            write_request(out, metadata.names(), creates_topics);
        });
    }
}

pub(crate) fn on_metadata(cx: &mut Context, response: &mut Response<'_>) -> Parsed {
    let body = &mut response.body;
    let mut brokers = Vec::new();
    read_cluster(body, |id, address| brokers.push((id, address)))?;
    for entry in read_topics(body)? {
        if let Some(event) = cx.metadata.update(entry, cx.clock.now()) {
            cx.events.push_notice(event);
        }
    }
    if let Some(since) = cx.metadata.disputed_since() {
        cx.refresh.suspect(since);
    }
    cx.refresh.awaited.take_if(|serial| *serial <= response.serial);
    // A stale broker may omit a leader, and one that is starting lists no brokers at all.
    let kept: BTreeSet<i32> = brokers.iter().map(|it| it.0).chain(cx.metadata.leaders()).collect();
    let known = cx.network.brokers().map(|(id, _)| id);
    let gone: Vec<i32> = known.filter(|id| !kept.contains(id) && !brokers.is_empty()).collect();
    gone.into_iter().for_each(|id| cx.network.remove_broker(id));
    brokers.into_iter().for_each(|(id, address)| cx.network.set_address(id, address));
    cx.metadata.version += 1;
    cx.refresh.is_wanted = false;
    cx.refresh.received_at = Some(cx.clock.now());
    // Looks again whether a leader is still suspect.
    cx.clock.after(Duration::ZERO);
    Ok(())
}
