//! The transport's side of a session: runs the parts, and routes responses to them.

use std::time::Duration;

use crate::metadata::{on_metadata, request_metadata};
use crate::network::{Call, Lane, Response, Role};
use crate::wire::{Fault, Parsed};
use crate::{Action, ConnectionId, Error, Event, Session};

/// The transport's side of a [`Session`], at one point in time.
///
/// A transport carries ordered byte streams, of any kind. In each turn it passes on what it has
/// [received](Self::received), calls [`advance`](Self::advance), and performs the
/// [actions](Self::next_action). It may then sleep until bytes arrive or the
/// [deadline](Self::deadline) comes. Calls for a connection that is closed have no effect.
pub struct Io<'a>(pub(super) &'a mut Session);

impl Io<'_> {
    /// Handles timeouts, and encodes the requests that are due. It costs a few comparisons if
    /// there is nothing to do. It ends a turn, which encodes about
    /// [`poll_bytes_max`](crate::Options::poll_bytes_max) of records.
    #[inline]
    pub fn advance(&mut self) {
        let Session { cx, sender, .. } = &mut *self.0;
        if cx.clock.take_alarm() {
            if let Some(since) = cx.network.expire(&mut cx.clock) {
                cx.refresh.suspect(since);
            }
            sender.expire(cx);
            cx.has_changed = true;
        }
        self.prepare();
        self.0.sender.budget = self.0.cx.options.poll_bytes_max;
    }

    /// Like [`advance`](Self::advance) without the timeouts, for sending before reading: a response
    /// that has arrived during a long pause must not count as late.
    #[inline]
    pub fn prepare(&mut self) {
        if self.has_work() {
            self.run();
        }
    }

    #[inline]
    fn has_work(&self) -> bool {
        let Session { cx, sender, receiver, .. } = &*self.0;
        cx.has_changed
            || sender.has_work
            || receiver.has_work
            || receiver.can_fetch
            || !cx.network.lost.is_empty()
    }

    fn run(&mut self) {
        self.report_failures();
        let Session { cx, sender, receiver, requests, .. } = &mut *self.0;
        let has_changed = std::mem::take(&mut cx.has_changed);
        if has_changed || sender.has_work {
            sender.run(cx);
        }
        if has_changed || sender.claims.has_calls() {
            sender.run_claims(cx);
        }
        if has_changed || receiver.has_work {
            receiver.run(cx, sender.fencing());
        } else if receiver.can_fetch {
            receiver.fetch(cx);
        }
        if has_changed {
            requests.run(cx);
        }
        if has_changed || cx.refresh.is_wanted() {
            request_metadata(cx);
        }
    }

    fn report_failures(&mut self) {
        while let Some(lost) = self.0.cx.network.lost.pop_front() {
            let Session { cx, sender, receiver, requests, .. } = &mut *self.0;
            cx.has_changed = true;
            match lost.call {
                Call::Produce | Call::Transaction => sender.on_lost(cx, &lost),
                Call::Claim => sender.claims.on_lost(lost.serial),
                Call::Fetch
                | Call::ListOffsets
                | Call::OffsetFetch
                | Call::Heartbeat
                | Call::Commit => receiver.on_lost(cx, &lost),
                Call::Raw => requests.finish(cx, lost.serial, Err(lost.error)),
                // These are repeated by time.
                Call::Handshake | Call::Metadata | Call::FindCoordinator(_) | Call::ProducerId => {}
            }
        }
        let cx = &mut self.0.cx;
        while let Some((address, error)) = cx.network.failures.pop_front() {
            if matches!(error, Error::Io { .. } | Error::TimedOut) {
                cx.refresh.want_urgently();
            }
            cx.events.push_notice(Event::ConnectionFailed { address, error });
        }
    }

    /// When to call [`advance`](Self::advance) at the latest. It may have passed.
    pub fn deadline(&self) -> Duration {
        if self.has_work() { self.0.cx.clock.now() } else { self.0.cx.clock.alarm() }
    }

    /// Takes the next thing for the transport to do.
    #[inline]
    pub fn next_action(&mut self) -> Option<Action> {
        self.0.cx.network.actions.pop_front()
    }

    /// The bytes to write: all of the connection's requests that are not written yet.
    pub fn output(&self, connection: ConnectionId) -> &[u8] {
        self.0.cx.network.get(connection).map_or(&[], |it| it.output())
    }

    /// The lane of a connection whose next request is the first after its login.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    pub(crate) fn lane_after_login(&self, connection: ConnectionId) -> Option<Lane> {
        self.0.cx.network.get(connection).filter(|it| it.has_just_logged_in()).map(|it| it.lane)
    }

    /// Whether the broker owes the connection a response.
    #[inline]
    pub(crate) fn awaits_response(&self, connection: ConnectionId) -> bool {
        self.0.cx.network.get(connection).is_none_or(|it| it.silent_since().is_some())
    }

    /// Removes written bytes from the start of the output.
    ///
    /// # Panics
    /// If the output has fewer.
    pub fn wrote(&mut self, connection: ConnectionId, bytes: usize) {
        let Session { cx, sender, .. } = &mut *self.0;
        cx.network.wrote(connection, bytes, cx.clock.now());
        sender.has_work |= sender.awaits_writes && bytes > 0;
    }

    /// Space to read into. It is empty only if the connection is closed.
    pub fn input(&mut self, connection: ConnectionId) -> &mut [u8] {
        self.0.cx.network.input(connection).map_or(&mut [], |input| input.space())
    }

    /// Handles bytes that were read to the start of the [input](Self::input).
    ///
    /// # Panics
    /// If the input has less space.
    pub fn received(&mut self, connection: ConnectionId, bytes: usize) {
        let Some(input) = self.0.cx.network.input(connection) else { return };
        let mut input = std::mem::take(input);
        input.fill(bytes);
        self.0.cx.network.statistics.bytes_received += bytes as u64;
        loop {
            let cx = &mut self.0.cx;
            let mut response =
                match cx.network.next_response(connection, &mut input, cx.clock.now()) {
                    Ok(None) => break,
                    Ok(Some(response)) => response,
                    Err(Fault(error)) => return self.fail(connection, error),
                };
            let result = self
                .dispatch(&mut response)
                .inspect_err(|Fault(error)| self.0.cx.network.lose(&response, error.clone()));
            if response.call == Call::Fetch {
                self.0.receiver.keep_batches(&mut input);
            }
            match result {
                Ok(()) => self.0.cx.network.on_response(connection, &mut self.0.cx.clock),
                Err(Fault(error)) => return self.fail(connection, error),
            }
        }
        if let Some(place) = self.0.cx.network.input(connection) {
            *place = input;
        }
    }

    /// Reports that the connection could not be opened, has broken or was closed by the broker.
    pub fn failed(&mut self, connection: ConnectionId, error: &std::io::Error) {
        self.fail(connection, Error::io(error));
    }

    pub(crate) fn fail(&mut self, connection: ConnectionId, error: Error) {
        let cx = &mut self.0.cx;
        cx.network.fail(connection, error, &mut cx.clock);
        cx.has_changed = true;
    }

    fn dispatch(&mut self, response: &mut Response<'_>) -> Parsed {
        let Session { cx, sender, receiver, requests, .. } = &mut *self.0;
        cx.has_changed |= !matches!(response.call, Call::Produce | Call::Fetch);
        if !matches!(response.call, Call::Handshake | Call::Produce | Call::Raw) {
            cx.network.throttle(response.connection, response.body.i32()?, &mut cx.clock);
        }
        match response.call {
            Call::Handshake => cx.network.on_handshake(response, &mut cx.clock),
            Call::Metadata => on_metadata(cx, response),
            Call::Produce => sender.on_produce(cx, response),
            Call::Claim => sender.on_claims(cx, response),
            Call::ProducerId => sender.on_producer_id(cx, &mut response.body),
            Call::Transaction => sender.on_transaction(cx, response),
            Call::FindCoordinator(role @ (Role::Transaction | Role::TransactionGroup)) => {
                sender.on_coordinator(cx, role, &mut response.body)
            }
            Call::FindCoordinator(Role::Group)
            | Call::Fetch
            | Call::ListOffsets
            | Call::OffsetFetch
            | Call::Heartbeat
            | Call::Commit => receiver.on_response(cx, response),
            Call::Raw => {
                let body = response.body.take(response.body.remaining())?;
                requests.finish(cx, response.serial, Ok(body.to_vec()));
                Ok(())
            }
        }
    }
}
