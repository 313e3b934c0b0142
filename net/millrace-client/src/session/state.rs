//! The state of a client, and the application's side of it.

use super::io::Io;
use super::requests::Requests;
use crate::clock::Clock;
use crate::consumer::Receiver;
use crate::context::Context;
use crate::event::Events;
use crate::metadata::{Metadata, Refresh};
use crate::network::Network;
use crate::producer::{Sender, WallTime};
use crate::readiness::{Obstacle, Readiness, check_topic};
use crate::{
    Cluster, Consumer, Error, Event, Options, Producer, RequestId, Sasl, Statistics, Topic,
};

/// The whole client except for its sockets, its clock and TLS.
///
/// Use it to bring your own transport or event loop; otherwise use [`Client`](crate::Client), whose
/// methods of the same names have the details. Given the same seed, times and bytes, a session
/// behaves the same, apart from SCRAM's nonce.
///
/// ```
/// use std::time::Duration;
/// use millrace_client::{Action, Options, Session};
///
/// let mut session = Session::new(Options::new("broker:9092"), 7)?;
/// let mut io = session.io(Duration::ZERO);
/// io.advance();
/// let Some(Action::Connect(connection, address)) = io.next_action() else { panic!() };
/// assert_eq!(address.to_string(), "broker:9092");
/// assert_eq!(io.next_action(), Some(Action::Write(connection)));
/// let bytes = io.output(connection).len();
/// io.wrote(connection, bytes);
/// # Ok::<(), millrace_client::Error>(())
/// ```
pub struct Session {
    pub(super) cx: Context,
    pub(super) sender: Sender,
    pub(super) receiver: Receiver,
    pub(super) requests: Requests,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("options", &self.cx.options).finish_non_exhaustive()
    }
}

impl Session {
    /// A session that has not connected yet. The `seed` must be random, or at least differ among
    /// the members of a group, since it becomes the member id.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an option, and for TLS, which is the transport's task.
    pub fn new(options: Options, seed: u128) -> Result<Session, Error> {
        #[cfg(feature = "tls")]
        if options.tls.is_some() {
            return Err(Error::invalid("tls", "a session's transport must provide TLS"));
        }
        let network = Network::new(&options, options.validate()?);
        let receiver = Receiver::new(&options, seed);
        let sender = Sender::new(&options, seed, receiver.counters());
        let mut refresh = Refresh::default();
        refresh.want_urgently();
        let (clock, metadata, events) = (Clock::default(), Metadata::default(), Events::default());
        let cx = Context { options, clock, network, metadata, refresh, events, has_changed: true };
        Ok(Session { cx, sender, receiver, requests: Requests::default() })
    }

    /// The transport's side, at the time `now`: any monotonic clock, from any start.
    #[inline]
    pub fn io(&mut self, now: std::time::Duration) -> Io<'_> {
        self.cx.clock.set(now);
        Io(self)
    }

    /// See [`Client::topic`](crate::Client::topic).
    ///
    /// # Errors
    /// [`Error::Invalid`] for a name that Kafka does not allow.
    pub fn topic(&mut self, name: &str) -> Result<Topic, Error> {
        let (topic, is_new) = self.cx.metadata.add(name)?;
        if is_new {
            self.cx.refresh.want_urgently();
            self.cx.has_changed = true;
        }
        Ok(topic)
    }

    /// See [`Client::set_sasl`](crate::Client::set_sasl).
    ///
    /// # Errors
    /// [`Error::Invalid`] for a token that cannot be sent.
    pub fn set_sasl(&mut self, sasl: Sasl) -> Result<(), Error> {
        sasl.validate()?;
        self.cx.network.set_sasl(sasl, &mut self.cx.clock);
        Ok(())
    }

    /// What the session knows about the cluster.
    pub fn cluster(&self) -> Cluster<'_> {
        Cluster(&self.cx)
    }

    /// The session's counters.
    pub fn statistics(&self) -> Statistics {
        let (records_written, records_failed) = self.sender.outcome_counts();
        let records_read = self.receiver.read_count();
        Statistics { records_written, records_failed, records_read, ..self.cx.network.statistics }
    }

    /// The producer. Records without a timestamp get `unix_time_ms`.
    #[inline]
    pub fn producer(&mut self, unix_time_ms: i64) -> Producer<'_> {
        self.split(unix_time_ms).0
    }

    /// The consumer.
    #[inline]
    pub fn consumer(&mut self) -> Consumer<'_> {
        self.split(0).1
    }

    /// The producer and the consumer at once.
    #[inline]
    pub fn split(&mut self, unix_time_ms: i64) -> (Producer<'_>, Consumer<'_>) {
        self.split_at(WallTime::Known(unix_time_ms))
    }

    #[inline]
    pub(crate) fn split_at(&mut self, wall_time: WallTime) -> (Producer<'_>, Consumer<'_>) {
        let Session { cx, sender, receiver, .. } = self;
        receiver.follow_aborts();
        (Producer { sender, cx, wall_time }, Consumer { receiver, cx })
    }

    /// Takes the oldest event.
    pub fn next_event(&mut self) -> Option<Event> {
        let was_full = self.cx.events.check_room().is_err();
        let event = self.cx.events.pop()?;
        self.receiver.on_event_taken(matches!(event, Event::Revoked { .. }), was_full);
        Some(event)
    }

    /// See [`Client::request`](crate::Client::request).
    ///
    /// # Errors
    /// [`Error::Invalid`] and [`Error::BufferFull`].
    pub fn request(
        &mut self,
        broker: Option<i32>,
        api_key: i16,
        version: i16,
        body: &[u8],
    ) -> Result<RequestId, Error> {
        self.cx.has_changed = true;
        self.requests.add(&self.cx, broker, (api_key, version), body)
    }

    /// Begins a wait, which only a new failure may end: its cause may have been removed since.
    pub(crate) fn forget_errors(&mut self) {
        self.cx.network.forget_errors();
        self.cx.metadata.forget_errors();
        self.sender.id_error = None;
        self.receiver.forget_errors();
    }

    /// Names a topic, and asks for its metadata even if that is cached.
    pub(crate) fn begin_opening(&mut self, name: &str) -> Result<Topic, Error> {
        let topic = self.topic(name)?;
        self.cx.refresh.demand(self.cx.network.next_serial());
        self.cx.has_changed = true;
        Ok(topic)
    }

    pub(crate) fn check_topic(&self, topic: Topic) -> Readiness {
        check_topic(&self.cx, topic)?;
        if self.cx.refresh.is_awaited() { Err(Obstacle::PENDING) } else { Ok(()) }
    }

    /// The cache serves if no broker has responded in time.
    pub(crate) fn end_opening(
        &self,
        topic: Topic,
        waited: Result<(), Error>,
    ) -> Result<Topic, Error> {
        match waited {
            Err(Error::TimedOut) if check_topic(&self.cx, topic).is_ok() => Ok(topic),
            waited => waited.map(|()| topic),
        }
    }

    /// Checks the producer and the consumer, and prefers an obstacle that is final.
    pub(crate) fn check_ready(&self) -> Readiness {
        match (self.sender.check_ready(&self.cx), self.receiver.check_ready(&self.cx)) {
            (_, Err(obstacle)) if obstacle.is_final => Err(obstacle),
            (producer, consumer) => producer.and(consumer),
        }
    }

    /// Grows whenever there is something new for the application to take.
    pub(crate) fn output_count(&self) -> usize {
        self.cx.events.len() + self.sender.finished_count() + self.receiver.output_count()
    }
}
