//! Lets a tokio task sleep on a client: the runtime watches the client's own poller.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use mio::Registry;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::readiness::Readiness;
use crate::{Client, Error, Options, Session, Topic};

/// A [`Client`] whose waits are futures. It spawns no task, so it works only while one is awaited.
///
/// All futures are cancel safe, and may be used in `select!`.
///
/// ```no_run
/// use millrace_client::{AsyncClient, Error, Options, Start};
///
/// async fn print_quotes() -> Result<(), Error> {
///     let mut client = AsyncClient::new(Options::new("localhost:9092"))?;
///     let quotes = client.topic("quotes")?;
///     client.consumer().assign(quotes.partition(0), Start::Latest)?;
///     loop {
///         client.wait().await?;
///         while let Some(record) = client.consumer().next_record()? {
///             println!("{:?}", record.value);
///         }
///     }
/// }
/// ```
#[derive(Debug)]
pub struct AsyncClient {
    readiness: AsyncFd<Registry>,
    client: Client,
    /// The poller may have events that will not wake the task again.
    has_more: bool,
}

impl AsyncClient {
    /// A client that connects during its first waits.
    ///
    /// # Errors
    /// As [`Client::new`].
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O enabled. Its timers must be enabled too.
    pub fn new(options: Options) -> Result<AsyncClient, Error> {
        let client = Client::new(options)?;
        #[allow(deprecated, reason = "it is sound with a descriptor that the value owns")]
        let watch = |registry| AsyncFd::with_interest(registry, Interest::READABLE);
        let readiness = client.sockets.poll.registry().try_clone().and_then(watch);
        let readiness = readiness.map_err(|error| Error::io(&error))?;
        Ok(AsyncClient { readiness, client, has_more: false })
    }

    /// As [`Client::wait`], without a timeout.
    ///
    /// # Errors
    /// As [`Client::poll`].
    pub async fn wait(&mut self) -> Result<(), Error> {
        self.wait_within(Duration::MAX).await
    }

    async fn wait_within(&mut self, timeout: Duration) -> Result<(), Error> {
        let sleep = self.client.prepare_wait().min(timeout);
        if !self.has_more
            && !sleep.is_zero()
            && let Ok(ready) = tokio::time::timeout(sleep, self.readiness.readable()).await
        {
            ready.map_err(|error| Error::io(&error))?.clear_ready();
        }
        self.has_more = self.client.receive(Duration::ZERO)?;
        Ok(())
    }

    /// As [`Client::open_topic`].
    ///
    /// # Errors
    /// The same.
    pub async fn open_topic(&mut self, name: &str, timeout: Duration) -> Result<Topic, Error> {
        let topic = self.client.session.begin_opening(name)?;
        let waited = self.wait_for(|session| session.check_topic(topic), timeout).await;
        self.client.session.end_opening(topic, waited)
    }

    /// As [`Client::wait_until_ready`].
    ///
    /// # Errors
    /// The same.
    pub async fn wait_until_ready(&mut self, timeout: Duration) -> Result<(), Error> {
        self.wait_for(Session::check_ready, timeout).await
    }

    async fn wait_for(
        &mut self,
        check: impl Fn(&Session) -> Readiness,
        timeout: Duration,
    ) -> Result<(), Error> {
        let started = std::time::Instant::now();
        self.client.session.forget_errors();
        loop {
            let left = timeout.saturating_sub(started.elapsed());
            match check(&self.client.session) {
                Err(obstacle) if !obstacle.is_final && !left.is_zero() => {}
                result => return result.map_err(|obstacle| obstacle.error),
            }
            self.wait_within(left).await?;
        }
    }

    /// As [`Client::flush`], without a timeout.
    ///
    /// # Errors
    /// As [`Client::poll`].
    pub async fn flush(&mut self) -> Result<(), Error> {
        while !self.client.is_idle() {
            self.wait().await?;
        }
        Ok(())
    }
}

impl Deref for AsyncClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl DerefMut for AsyncClient {
    fn deref_mut(&mut self) -> &mut Client {
        &mut self.client
    }
}
