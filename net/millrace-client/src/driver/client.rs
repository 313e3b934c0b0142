//! The client that an application polls.

use std::hash::{BuildHasher, RandomState};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant, SystemTime};

use super::sockets::Sockets;
use crate::producer::WallTime;
use crate::readiness::Readiness;
use crate::{
    Address, Cluster, Consumer, Error, Event, Options, Producer, RequestId, Sasl, Session,
    Statistics, Topic, Transport, Waker,
};

/// A producer and a consumer on non-blocking TCP or Unix sockets, driven by the caller's thread.
///
/// Nothing is sent or received except in [`poll`](Self::poll) and the methods that wait. IP
/// addresses and socket paths need no other thread. A host name is resolved on a short-lived one,
/// again for every connection, so that a slow resolver never holds up a poll. Until it has ended,
/// polls yield the CPU, which that thread may share, and one poll in 10 ms sleeps for 100 µs.
///
/// Dropping a client closes its sockets at once, and records without a delivery may or may not be
/// written. For an orderly end, [unsubscribe](Consumer::unsubscribe) and [flush](Self::flush).
pub struct Client {
    pub(super) session: Session,
    pub(super) sockets: Sockets,
    started: Instant,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Client").field(&self.session).finish()
    }
}

/// The descriptor for [`Client::prepare_wait`].
impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.sockets.poll.registry().as_fd()
    }
}

impl Client {
    /// A client that connects during its first polls.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an option; [`Error::Io`] if the process has no file descriptor left.
    pub fn new(mut options: Options) -> Result<Client, Error> {
        let sockets = Sockets::new(&mut options).map_err(|error| Error::io(&error))?;
        let random = || u128::from(RandomState::new().hash_one(std::process::id()));
        let session = Session::new(options, random() << 64 | random())?;
        Ok(Client { session, sockets, started: Instant::now() })
    }

    /// Sends what is queued and handles what has arrived, without blocking.
    ///
    /// The requests for one broker leave in one `write`, but a backlog in either direction takes
    /// [many polls](Options::poll_bytes_max). Afterwards, take the
    /// [records](Consumer::next_record), [deliveries](Producer::next_delivery) and
    /// [events](Self::next_event).
    ///
    /// # Errors
    /// [`Error::Io`] only if the operating system's poller fails. A broken connection is an event.
    #[inline]
    pub fn poll(&mut self) -> Result<(), Error> {
        let now = self.started.elapsed();
        self.transmit(now);
        let has_more =
            self.sockets.check(&self.session.io(now), now).map_err(|error| Error::io(&error))?;
        self.serve(now, has_more);
        Ok(())
    }

    /// Like [`poll`](Self::poll), but first sleeps until something happens, or for `timeout`.
    ///
    /// It may return early with nothing to take, and it does not return for what was left untaken
    /// before the call. The timeout is rounded up to milliseconds.
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub fn wait(&mut self, timeout: Duration) -> Result<(), Error> {
        let sleep = self.prepare_wait();
        self.receive(sleep.min(timeout)).map(drop)
    }

    #[inline]
    fn transmit(&mut self, now: Duration) {
        let mut io = self.session.io(now);
        io.prepare();
        self.sockets.perform_actions(&mut io);
    }

    /// For your own event loop: sends what is queued, and returns how long you may wait for the
    /// client's [descriptor](AsFd) to become readable. Then [`poll`](Self::poll).
    ///
    /// Call it right before each wait, and watch the descriptor level-triggered.
    pub fn prepare_wait(&mut self) -> Duration {
        let count = self.session.output_count();
        self.transmit(self.started.elapsed());
        let now = self.started.elapsed();
        match self.session.output_count() > count || !self.sockets.prepare_sleep() {
            true => Duration::ZERO,
            false => self.session.io(now).deadline().saturating_sub(now),
        }
    }

    /// Returns whether more sockets may be ready.
    #[inline]
    pub(super) fn receive(&mut self, timeout: Duration) -> Result<bool, Error> {
        let has_more = self.sockets.wait(timeout).map_err(|error| Error::io(&error))?;
        self.serve(self.started.elapsed(), has_more);
        Ok(has_more)
    }

    #[inline]
    fn serve(&mut self, now: Duration, has_more: bool) {
        let mut io = self.session.io(now);
        self.sockets.serve_ready(&mut io);
        if has_more {
            io.prepare()
        } else {
            io.advance()
        }
        self.sockets.perform_actions(&mut io);
        self.sockets.end_poll();
    }

    /// Names a topic, whose metadata the client keeps up to date from now on. It does not wait.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a name that Kafka does not allow.
    pub fn topic(&mut self, name: &str) -> Result<Topic, Error> {
        self.session.topic(name)
    }

    /// Like [`topic`](Self::topic), and polls until a broker has listed the topic's partitions.
    /// Every call asks again. If none responds in time, partitions that are known already suffice.
    ///
    /// # Errors
    /// At once if the topic is not authorized, or after [`Error::Authentication`] or
    /// [`Error::Protocol`] when no other address is left to try. After the timeout, the best
    /// explanation: the broker's error, the connection's, or [`Error::TimedOut`].
    pub fn open_topic(&mut self, name: &str, timeout: Duration) -> Result<Topic, Error> {
        let topic = self.session.begin_opening(name)?;
        let waited = self.wait_for(|session| session.check_topic(topic), timeout);
        self.session.end_opening(topic, waited)
    }

    /// Polls until the [producer](Producer::is_ready) and the [consumer](Consumer::is_ready) are
    /// ready, so that the first records wait for no connection, producer id or position.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use millrace_client::{Client, Options, Start};
    /// let mut client = Client::new(Options::new("127.0.0.1:9092"))?;
    /// let (orders, fills) = (client.topic("orders")?, client.topic("fills")?);
    /// client.producer().warm_up(orders)?;
    /// client.consumer().assign(fills.partition(0), Start::Latest)?;
    /// client.wait_until_ready(Duration::from_secs(10))?;
    /// # Ok::<(), millrace_client::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`open_topic`](Self::open_topic). Also at once if a leader is unusable or rejects the
    /// login, or if the producer id or the group is denied.
    pub fn wait_until_ready(&mut self, timeout: Duration) -> Result<(), Error> {
        self.wait_for(Session::check_ready, timeout)
    }

    fn wait_for(
        &mut self,
        check: impl Fn(&Session) -> Readiness,
        timeout: Duration,
    ) -> Result<(), Error> {
        let started = Instant::now();
        self.session.forget_errors();
        loop {
            let left = timeout.saturating_sub(started.elapsed());
            match check(&self.session) {
                Err(obstacle) if !obstacle.is_final && !left.is_zero() => self.wait(left)?,
                result => return result.map_err(|obstacle| obstacle.error),
            }
        }
    }

    /// Polls until the [producer](Producer::is_idle) and the [consumer](Consumer::is_idle) are
    /// idle. The deliveries and events then say what succeeded.
    ///
    /// # Errors
    /// [`Error::TimedOut`]; the work continues in later polls.
    pub fn flush(&mut self, timeout: Duration) -> Result<(), Error> {
        let started = Instant::now();
        while !self.is_idle() {
            let left = timeout.saturating_sub(started.elapsed());
            self.wait(left)?;
            if left.is_zero() && !self.is_idle() {
                return Err(Error::TimedOut);
            }
        }
        Ok(())
    }

    pub(super) fn is_idle(&mut self) -> bool {
        let (producer, consumer) = self.session.split(0);
        producer.is_idle() && consumer.is_idle()
    }

    /// Replaces the credentials for all later logins, such as a token that is about to expire.
    ///
    /// An open connection keeps its session, and uses them when it renews that. A broker renews
    /// only for the same user and mechanism; otherwise the client reconnects.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a token that cannot be sent.
    pub fn set_sasl(&mut self, sasl: Sasl) -> Result<(), Error> {
        self.session.set_sasl(sasl)
    }

    /// What the client knows about the cluster.
    pub fn cluster(&self) -> Cluster<'_> {
        self.session.cluster()
    }

    /// The client's counters.
    pub fn statistics(&self) -> Statistics {
        self.session.statistics()
    }

    /// The broker's address and the transport of each open connection.
    pub fn transports(&self) -> impl Iterator<Item = (&Address, Transport)> {
        self.sockets.transports()
    }

    /// A handle with which another thread ends a [`wait`](Self::wait).
    pub fn waker(&self) -> Waker {
        self.sockets.waker.clone()
    }

    /// The producer. Its first record without a timestamp reads the wall clock.
    #[inline]
    pub fn producer(&mut self) -> Producer<'_> {
        self.split().0
    }

    /// The consumer.
    #[inline]
    pub fn consumer(&mut self) -> Consumer<'_> {
        self.session.consumer()
    }

    /// The producer and the consumer at once, to send the bytes of a record that was read.
    #[inline]
    pub fn split(&mut self) -> (Producer<'_>, Consumer<'_>) {
        let read = || SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
        self.session.split_at(WallTime::Unread(read))
    }

    /// Takes the oldest event.
    pub fn next_event(&mut self) -> Option<Event> {
        self.session.next_event()
    }

    /// Queues any other request, for the broker with this id or for any, on a connection of its
    /// own.
    ///
    /// `body` follows the request header; [`Cluster::api_versions`] helps to choose its version.
    /// The request is never retried, must be one that gets a response, and ends with
    /// [`Event::Response`]. That body is the broker's, unchecked.
    ///
    /// # Errors
    /// [`Error::Invalid`] for the SASL APIs and those that only brokers send;
    /// [`Error::BufferFull`].
    pub fn request(
        &mut self,
        broker: Option<i32>,
        api_key: i16,
        version: i16,
        body: &[u8],
    ) -> Result<RequestId, Error> {
        self.session.request(broker, api_key, version, body)
    }
}
