//! All connections of a session, one for each broker and lane that is in use.
//!
//! Every request ends exactly once: with its response, or as a [`Lost`] when its connection closes.
//! Bootstrap addresses are brokers with negative ids, which serve only the metadata lane.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::connection::{Connection, State};
use super::handshake::Handshake;
use super::input::Input;
use super::{Action, Call, ConnectionId, Lane, Request, Response, Serial};
use crate::clock::Clock;
use crate::setup::Versions;
use crate::wire::{Fault, Parsed};
use crate::{Address, Error, Options, Sasl, Statistics};

const BROKERS_MAX: usize = 16_384;
const CONNECTIONS_MAX: usize = 4096;
/// Requests that may await their responses on one connection before it takes no more.
const PENDING_MAX: usize = 16;
const HANDSHAKE_RESPONSE_BYTES_MAX: usize = 4 << 20;
/// The longest pause before a reconnection. A connection that lasted as long resets the backoff.
const RECONNECT_BACKOFF_MAX: Duration = Duration::from_secs(1);
/// A broker that wants a longer throttle enforces it itself.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// A request whose connection closed before its response. The broker may have served it.
pub(crate) struct Lost {
    pub call: Call,
    pub serial: Serial,
    pub error: Error,
}

pub(crate) struct Network {
    client_id: String,
    sasl: Option<Sasl>,
    suspect_after: Duration,
    request_timeout: Duration,
    retry_backoff: Duration,
    response_bytes_max: usize,
    /// A broker on another host must not direct the client to this host's sockets.
    follows_socket_paths: bool,
    addresses: BTreeMap<i32, Address>,
    routes: BTreeMap<(i32, Lane), usize>,
    connections: Vec<Connection>,
    /// Indexes of `connections` without a route.
    free: Vec<usize>,
    serial: Serial,
    /// The brokers that [`Self::idle`] last returned and last opened.
    last_asked: i32,
    last_opened: i32,
    open_next_at: Duration,
    cluster_id: Option<Vec<u8>>,
    /// The longest timeout of the claims that are held. Closing their connection frees them at once, so
    /// a silence must last at least as long first.
    pub claim_timeout: Duration,
    /// Of the latest handshake.
    pub versions: Versions,
    /// Without the counts of records.
    pub statistics: Statistics,
    pub actions: VecDeque<Action>,
    pub lost: VecDeque<Lost>,
    /// Failed connections that the application has not been notified of.
    pub failures: VecDeque<(Address, Error)>,
}

impl Network {
    pub fn new(options: &Options, bootstrap: Vec<Address>) -> Network {
        Network {
            client_id: options.client_id.clone(),
            sasl: options.sasl.clone(),
            suspect_after: options.suspect_after,
            request_timeout: options.request_timeout,
            retry_backoff: options.retry_backoff,
            response_bytes_max: options.response_bytes_max,
            follows_socket_paths: bootstrap.iter().any(|it| matches!(it, Address::Unix(_))),
            addresses: (i32::MIN + 1..0).zip(bootstrap).collect(),
            routes: BTreeMap::new(),
            connections: Vec::new(),
            free: Vec::new(),
            serial: 0,
            last_asked: i32::MIN,
            last_opened: i32::MIN,
            open_next_at: Duration::ZERO,
            cluster_id: None,
            claim_timeout: Duration::ZERO,
            versions: Versions::default(),
            statistics: Statistics::default(),
            actions: VecDeque::new(),
            lost: VecDeque::new(),
            failures: VecDeque::new(),
        }
    }

    /// Logins that have begun start again, and failed connections need not end their backoff.
    pub fn set_sasl(&mut self, sasl: Sasl, clock: &mut Clock) {
        if self.sasl.as_ref().is_some_and(|current| current.0 == sasl.0) {
            return;
        }
        self.sasl = Some(sasl);
        for index in 0..self.connections.len() {
            if !matches!(self.connections[index].state, State::Ready { .. }) {
                self.close(index, &Error::authentication("the credentials were replaced"));
                let retry_at = clock.after(Duration::ZERO);
                self.connections[index].state = State::Closed { retry_at };
            }
        }
    }

    pub fn brokers(&self) -> impl Iterator<Item = (i32, &Address)> {
        self.addresses.range(0..).map(|(id, address)| (*id, address))
    }

    /// The ids of the brokers and of the bootstrap addresses.
    pub fn address_ids(&self) -> impl Iterator<Item = i32> {
        self.addresses.keys().copied()
    }

    /// Adds a broker, or closes its connections if its address has changed.
    pub fn set_address(&mut self, broker: i32, address: Address) {
        if broker < 0 || self.addresses.get(&broker) == Some(&address) {
            return;
        }
        if matches!(address, Address::Unix(_)) && !self.follows_socket_paths {
            let problem = "it is advertised as a socket, but no bootstrap address is one";
            let is_first = self.failures.is_empty();
            return self.failures.extend(is_first.then(|| (address, Error::protocol(problem))));
        }
        if matches!(address, Address::Tcp { .. }) && self.has_working_socket(broker) {
            return;
        }
        self.remove_broker(broker);
        if self.addresses.len() < BROKERS_MAX {
            self.addresses.insert(broker, address);
        }
    }

    /// Nodes on other hosts advertise a local node's port, which must not displace its socket.
    fn has_working_socket(&self, broker: i32) -> bool {
        let routes = self.routes.range((broker, Lane::Produce)..=(broker, Lane::Raw));
        let mut connections = routes.map(|(_, index)| &self.connections[*index]);
        matches!(self.addresses.get(&broker), Some(Address::Unix(_)))
            && (connections.clone().any(|it| it.ready_since.is_some())
                || connections.all(|it| it.failures == 0))
    }

    pub fn remove_broker(&mut self, broker: i32) {
        self.addresses.remove(&broker);
        let lanes = (broker, Lane::Produce)..=(broker, Lane::Raw);
        while let Some((&route, &index)) = self.routes.range(lanes.clone()).next() {
            self.close(index, &Error::broker(protocol::ErrorCode::BrokerNotAvailable));
            self.connections[index].is_held = false;
            self.routes.remove(&route);
            self.free.push(index);
        }
    }

    fn find(&self, broker: i32, lane: Lane) -> Option<&Connection> {
        Some(&self.connections[*self.routes.get(&(broker, lane))?])
    }

    fn find_or_add(&mut self, broker: i32, lane: Lane) -> Option<usize> {
        if let Some(index) = self.routes.get(&(broker, lane)) {
            return Some(*index);
        }
        if !self.addresses.contains_key(&broker) || self.routes.len() == CONNECTIONS_MAX {
            return None;
        }
        let index = self.free.pop().unwrap_or(self.connections.len());
        match self.connections.get_mut(index) {
            Some(unused) => *unused = Connection::closed(unused.id, broker, lane),
            None => {
                let id = ConnectionId { index, generation: 0 };
                self.connections.push(Connection::closed(id, broker, lane));
            }
        }
        self.routes.insert((broker, lane), index);
        Some(index)
    }

    /// The connection, unless it has been closed since.
    fn current(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(id.index).filter(|it| it.id == id && !it.is_closed())
    }

    /// Whether the connection has completed its first handshake.
    pub fn is_open(&self, broker: i32, lane: Lane) -> bool {
        self.find(broker, lane).is_some_and(|it| it.ready_since.is_some())
    }

    /// Why the connection last failed, since [`Self::forget_errors`].
    pub fn error(&self, broker: i32, lane: Lane) -> Option<&Error> {
        self.find(broker, lane)?.error.as_ref()
    }

    pub fn forget_errors(&mut self) {
        self.connections.iter_mut().for_each(|connection| connection.error = None);
    }

    /// Whether the connection is open, and owes a response.
    pub fn is_busy(&self, broker: i32, lane: Lane) -> bool {
        self.find(broker, lane).is_some_and(|it| it.ready_since.is_some() && !it.pending.is_empty())
    }

    /// Whether the connection has failed, or its response is later than `suspect_after`.
    pub fn is_suspect(&self, broker: i32, lane: Lane, clock: &mut Clock) -> bool {
        self.find(broker, lane).is_none_or(|it| it.is_closed() || self.is_late(it, clock))
    }

    fn is_late(&self, connection: &Connection, clock: &mut Clock) -> bool {
        let since = connection.silent_since();
        since.is_some_and(|since| clock.has_reached(since.saturating_add(self.suspect_after)))
    }

    pub fn versions_of(&self, id: ConnectionId) -> &Versions {
        &self.connections[id.index].versions
    }

    /// The connection, if it takes a request now. A closed one is opened once its backoff is over.
    pub fn ready(&mut self, broker: i32, lane: Lane, clock: &mut Clock) -> Option<ConnectionId> {
        let index = self.find_or_add(broker, lane)?;
        self.open_if_due(index, clock);
        let connection = &self.connections[index];
        takes_requests(connection, clock).then_some(connection.id)
    }

    /// Keeps the connection open for as long as the broker is known.
    pub fn hold(&mut self, broker: i32, lane: Lane, clock: &mut Clock) {
        if let Some(index) = self.find_or_add(broker, lane) {
            self.connections[index].is_held = true;
            self.open_if_due(index, clock);
        }
    }

    /// A metadata connection that owes no response, to each broker in turn. While there is none,
    /// one more broker or bootstrap address is tried after each backoff.
    pub fn idle(&mut self, clock: &mut Clock) -> Option<ConnectionId> {
        let idle = self.connections.iter().filter(|it| {
            it.lane == Lane::Metadata && it.pending.is_empty() && takes_requests(it, clock)
        });
        if let Some(next) = idle.min_by_key(|it| (it.broker <= self.last_asked, it.broker)) {
            self.last_asked = next.broker;
            return Some(next.id);
        }
        self.open_next(clock);
        None
    }

    /// Opens the metadata connection to the next broker or bootstrap address, once per backoff.
    pub fn open_next(&mut self, clock: &mut Clock) {
        if clock.has_reached(self.open_next_at)
            && let Some(next) =
                self.addresses.keys().min_by_key(|id| (**id <= self.last_opened, **id))
        {
            (self.last_opened, self.open_next_at) = (*next, clock.after(self.retry_backoff));
            self.ready(self.last_opened, Lane::Metadata, clock);
        }
    }

    fn open_if_due(&mut self, index: usize, clock: &mut Clock) {
        let connection = &mut self.connections[index];
        if let State::Closed { retry_at } = connection.state
            && clock.has_reached(retry_at)
            && let Some(address) = self.addresses.get(&connection.broker)
        {
            connection.id.generation += 1;
            self.statistics.connects += 1;
            let is_on_socket = matches!(address, Address::Unix(_));
            connection.state = State::Opening(Handshake::new(self.sasl.as_ref(), is_on_socket));
            self.actions.push_back(Action::Connect(connection.id, address.clone()));
            self.send_handshake(index, clock);
        }
    }

    fn send_handshake(&mut self, index: usize, clock: &mut Clock) {
        let connection = &self.connections[index];
        if let State::Opening(handshake) = &connection.state {
            let (api, body) = handshake.request();
            let request = Request { call: Call::Handshake, api, wait: Duration::ZERO };
            self.send(connection.id, request, clock, |out, _| out.extend_from_slice(&body));
        }
    }

    /// What the next [`Self::send`] returns.
    pub fn next_serial(&self) -> Serial {
        self.serial + 1
    }

    /// Queues a request on a connection that [`Self::ready`] or [`Self::idle`] has just returned.
    pub fn send(
        &mut self,
        id: ConnectionId,
        request: Request,
        clock: &mut Clock,
        body: impl FnOnce(&mut Vec<u8>, i16),
    ) -> Serial {
        let connection = &mut self.connections[id.index];
        if connection.output().is_empty() {
            self.actions.push_back(Action::Write(id));
        }
        self.serial += 1;
        self.statistics.requests += 1;
        connection.push(request, self.serial, &self.client_id, clock.now(), body);
        clock.after(request.wait + self.suspect_after.min(self.request_timeout));
        self.serial
    }

    pub fn throttle(&mut self, id: ConnectionId, throttle_ms: i32, clock: &mut Clock) {
        if let (1.., Some(connection)) = (throttle_ms, self.current(id)) {
            let throttle = Duration::from_millis(throttle_ms as u64);
            connection.muted_until = clock.after(throttle.min(THROTTLE_MAX));
        }
    }

    /// Closes connections that have timed out, opens held ones, and renews logins. Returns the
    /// latest time at which a leader fell silent, if one is suspect.
    pub fn expire(&mut self, clock: &mut Clock) -> Option<Duration> {
        let mut suspect_since = None;
        for index in 0..self.connections.len() {
            let connection = &self.connections[index];
            if let Some(since) = connection.silent_since() {
                if self.is_late(connection, clock) && connection.awaits_leader() {
                    suspect_since = suspect_since.max(Some(since));
                }
                let keeps_claims =
                    connection.lane == Lane::Claim && connection.ready_since.is_some();
                if keeps_claims && !clock.has_reached(since.saturating_add(self.claim_timeout)) {
                    continue;
                }
                if clock.has_reached(since.saturating_add(self.request_timeout)) {
                    self.fail(connection.id, Error::TimedOut, clock);
                } else {
                    self.replace_if_dead(index, since, clock);
                }
            } else if connection.is_held {
                self.open_if_due(index, clock);
            }
            self.renew_if_due(index, clock);
        }
        suspect_since
    }

    /// Replaces a connection that has been silent `since`, if the broker has responded on its
    /// metadata connection well after that. The metadata connection itself has only lookups to
    /// lose.
    fn replace_if_dead(&mut self, index: usize, since: Duration, clock: &mut Clock) {
        let connection @ &Connection { broker, lane, .. } = &self.connections[index];
        let replace_at = connection.replace_at(self.suspect_after, clock.now());
        if !replace_at.is_some_and(|at| clock.has_reached(at)) {
            return;
        }
        let heard_at = self.find(broker, Lane::Metadata).map(|it| it.heard_at);
        if lane == Lane::Metadata || heard_at > Some(since.saturating_add(self.suspect_after)) {
            let replacements = connection.recent_replacements(clock.now()) + 1;
            self.close(index, &Error::TimedOut);
            self.connections[index].replacements = replacements;
            self.statistics.connections_replaced += 1;
            self.open_if_due(index, clock);
        } else {
            self.ready(broker, Lane::Metadata, clock);
            clock.after(self.suspect_after);
        }
    }

    fn renew_if_due(&mut self, index: usize, clock: &mut Clock) {
        let connection = &mut self.connections[index];
        if let State::Ready { renew_at } = connection.state
            && clock.has_reached(renew_at)
            && connection.pending.is_empty()
        {
            let renewal = Handshake::renewal(self.sasl.as_ref(), &connection.versions);
            connection.state = State::Opening(renewal);
            self.send_handshake(index, clock);
        }
    }

    /// Gives up the requests to a coordinator that has been replaced.
    pub fn abandon(&mut self, broker: i32, lane: Lane) {
        if let Some(index) = self.routes.get(&(broker, lane)) {
            self.close(*index, &Error::broker(protocol::ErrorCode::NotCoordinator));
        }
    }

    /// Closes a connection after an error, and starts its backoff.
    pub fn fail(&mut self, id: ConnectionId, mut error: Error, clock: &mut Clock) {
        let (has_sasl, backoff) = (self.sasl.is_some(), self.retry_backoff);
        let Some(connection) = self.current(id) else { return };
        if let (State::Opening(handshake), Error::Io { problem, .. }) =
            (&connection.state, &mut error)
            && handshake.is_at_first_ordinary_request()
            && !has_sasl
        {
            *problem = format!("{problem}; the listener may require a SASL login").into();
        }
        let lasted = connection.ready_since.map(|since| clock.now() - since);
        let failures = if lasted >= Some(RECONNECT_BACKOFF_MAX) { 0 } else { connection.failures };
        // Brokers close idle connections as a matter of course.
        let is_notable = !connection.pending.is_empty() || !matches!(error, Error::Io { .. });
        let broker = connection.broker;
        self.close(id.index, &error);
        let backoff = (backoff * (1 << failures.min(10))).min(RECONNECT_BACKOFF_MAX.max(backoff));
        let connection = &mut self.connections[id.index];
        connection.state = State::Closed { retry_at: clock.after(backoff) };
        connection.failures = failures.saturating_add(1);
        connection.error = Some(error.clone());
        if is_notable && let Some(address) = self.addresses.get(&broker) {
            self.failures.push_back((address.clone(), error));
        }
    }

    fn close(&mut self, index: usize, error: &Error) {
        let connection = &mut self.connections[index];
        if !connection.is_closed() {
            let closed = Connection::closed(connection.id, connection.broker, connection.lane);
            let old = std::mem::replace(connection, closed);
            connection.is_held = old.is_held;
            self.actions.push_back(Action::Close(old.id));
            self.lost.extend(old.pending.into_iter().map(|pending| Lost {
                call: pending.call,
                serial: pending.serial,
                error: error.clone(),
            }));
        }
    }

    pub fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections.get(id.index).filter(|it| it.id == id)
    }

    pub fn wrote(&mut self, id: ConnectionId, bytes: usize, now: Duration) {
        if let Some(connection) = self.current(id) {
            connection.wrote(bytes, now);
            self.statistics.bytes_sent += bytes as u64;
        }
    }

    pub fn input(&mut self, id: ConnectionId) -> Option<&mut Input> {
        self.current(id).map(|connection| &mut connection.input)
    }

    /// Removes the next response from `input`, which the caller has taken from the connection so
    /// that the response can borrow it while its handler uses the network.
    pub fn next_response<'a>(
        &mut self,
        id: ConnectionId,
        input: &'a mut Input,
        now: Duration,
    ) -> Parsed<Option<Response<'a>>> {
        let bytes_max = self.response_bytes_max;
        let Some(connection) = self.current(id) else { return Ok(None) };
        connection.heard_at = now;
        let bytes_max = match connection.state {
            State::Opening(_) => bytes_max.min(HANDSHAKE_RESPONSE_BYTES_MAX),
            State::Closed { .. } | State::Ready { .. } => bytes_max,
        };
        input.next_frame(bytes_max)?.map(|frame| connection.pop(frame)).transpose()
    }

    /// Ends a request whose response cannot be used.
    pub fn lose(&mut self, response: &Response<'_>, error: Error) {
        self.lost.push_back(Lost { call: response.call, serial: response.serial, error });
    }

    /// Called after each response, since a renewal waits for the last one.
    pub fn on_response(&mut self, id: ConnectionId, clock: &mut Clock) {
        self.renew_if_due(id.index, clock);
    }

    pub fn on_handshake(&mut self, response: &mut Response<'_>, clock: &mut Clock) -> Parsed {
        let connection = &mut self.connections[response.connection.index];
        let State::Opening(handshake) = &mut connection.state else {
            return Err(Fault::malformed("the handshake has ended"));
        };
        if !handshake.advance(&mut response.body, &mut connection.versions, &mut self.cluster_id)? {
            self.send_handshake(response.connection.index, clock);
            return Ok(());
        }
        let renew_at = handshake.renew_after().map_or(Duration::MAX, |it| clock.after(it));
        let sockets = std::mem::take(&mut handshake.sockets);
        connection.state = State::Ready { renew_at };
        connection.ready_since.get_or_insert(clock.now());
        self.versions.clone_from(&connection.versions);
        if matches!(self.addresses.get(&connection.broker), Some(Address::Unix(_))) {
            // Only a socket leads back to sockets, once their node has returned from a restart.
            connection.is_held |= connection.broker < 0;
            sockets.into_iter().for_each(|(broker, address)| self.set_address(broker, address));
        }
        Ok(())
    }
}

fn takes_requests(connection: &Connection, clock: &mut Clock) -> bool {
    matches!(connection.state, State::Ready { renew_at } if clock.now() < renew_at)
        && connection.pending.len() < PENDING_MAX
        && clock.has_reached(connection.muted_until)
}
