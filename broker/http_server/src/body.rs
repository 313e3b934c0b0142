//! The one reader of request bodies. It delivers a body in parts or as a whole. Unless the body was
//! admitted by its length, it reserves memory for each piece as that arrives.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::Body as _;
use limiter::Progress;
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, timeout, timeout_at};

use crate::activity::{Activity, Stage};
use crate::budget::{Reservation, Shortage};
use crate::http2::Turns;
use crate::incoming::Incoming;

/// How long the rest of an oversized body is discarded. Most clients read the response only after
/// they have sent everything, and would otherwise see a reset connection instead of the error.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(1);
/// A body that makes no progress for this long loses its memory, if other requests need that.
const STALL_TIME_MAX: Duration = Duration::from_secs(2);

/// Why a request has no body.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum BodyError {
    /// It has more than this many bytes.
    #[error("the body exceeds the limit of {0} bytes")]
    TooLarge(usize),
    /// The client has left, has been silent for too long, or has sent malformed chunks.
    #[error("the body is incomplete")]
    Incomplete,
    /// It has lost its memory to other requests.
    #[error("the body arrived too slowly while other requests waited for memory")]
    TooSlow,
    /// It has waited in vain.
    #[error("other requests hold the memory for large bodies; try again")]
    NoMemory(Shortage),
}

impl BodyError {
    /// The status of the response.
    pub fn status(self) -> StatusCode {
        match self {
            BodyError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            BodyError::Incomplete => StatusCode::BAD_REQUEST,
            BodyError::TooSlow => StatusCode::REQUEST_TIMEOUT,
            BodyError::NoMemory(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// The unread body of a request. The server discards what its handler leaves.
#[derive(Clone)]
pub struct Body(Arc<Shared>);

struct Shared {
    /// With the bytes that [`Body::peek`] has taken from it.
    incoming: Mutex<(Incoming, Vec<u8>)>,
    length: Option<u64>,
    /// With HTTP/2, the bytes of all bodies on the connection.
    connection_bytes: Option<Arc<AtomicUsize>>,
    activity: Arc<Activity>,
    /// Set if a body may take any time, as long as it pauses for less than this.
    silence_max: Option<Duration>,
    has_begun: AtomicBool,
    is_abandoned: AtomicBool,
}

impl Body {
    pub(crate) fn new(
        incoming: Incoming,
        activity: &Arc<Activity>,
        silence_max: Option<Duration>,
    ) -> Body {
        Body(Arc::new(Shared {
            length: incoming.size_hint().exact(),
            connection_bytes: match &incoming {
                Incoming::Http1(_) => None,
                Incoming::Http2(unread) => Some(unread.connection_bytes.clone()),
            },
            incoming: Mutex::new((incoming, Vec::new())),
            activity: activity.clone(),
            silence_max,
            has_begun: false.into(),
            is_abandoned: false.into(),
        }))
    }

    /// The length that the request has declared.
    pub fn length(&self) -> Option<u64> {
        self.0.length
    }

    /// The first bytes, which a reader will still get. `None` if the body ends before them.
    pub async fn peek<const N: usize>(&self) -> Result<Option<[u8; N]>, BodyError> {
        let _transferring = self.0.activity.enter(Stage::Transferring);
        let mut start = Vec::new();
        while start.len() < N
            && let Some(piece) = self.receive().await?
        {
            start.extend_from_slice(&piece);
        }
        let first = start.first_chunk().copied();
        self.0.incoming.lock().await.1 = start;
        Ok(first)
    }

    /// Awaits `admission`, unless HTTP/2 drops the unread body first. The client can then repeat its
    /// request at once, and does not wait for a turn that it cannot use.
    pub async fn wait_unread(
        &self,
        admission: impl Future<Output = Result<(), Shortage>>,
    ) -> Result<(), BodyError> {
        let dropped = async {
            match &self.0.incoming.lock().await.0 {
                Incoming::Http1(_) => std::future::pending().await,
                Incoming::Http2(unread) => unread.failure().await,
            }
        };
        match select(pin!(admission), pin!(dropped)).await {
            Either::Left((admitted, _)) => admitted.map_err(BodyError::NoMemory),
            Either::Right((error, _)) => Err(error),
        }
    }

    /// A reader that holds up to `bytes_max` at a time, and adds them to `memory`.
    pub fn reader(&self, memory: &Arc<Reservation>, bytes_max: usize) -> BodyReader {
        BodyReader {
            body: self.clone(),
            memory: memory.clone(),
            bytes: Vec::with_capacity(memory.upload_bytes()),
            free_bytes: 0,
            bytes_max,
            progress: Progress::new(Instant::now(), 0),
            turns: self.0.connection_bytes.clone().map(|it| Turns::new(it, Instant::now())),
            last_piece: Instant::now(),
            wait_left: memory.wait_max(),
            evicted: Arc::default(),
        }
    }

    /// Reads the whole body. All but its first `free_bytes` are added to `memory`.
    pub async fn collect(
        &self,
        memory: &Arc<Reservation>,
        free_bytes: usize,
        bytes_max: usize,
    ) -> Result<Bytes, BodyError> {
        if self.length().is_some_and(|length| length > bytes_max as u64) {
            self.abandon();
            return Err(BodyError::TooLarge(bytes_max));
        }
        let _transferring = self.0.activity.enter(Stage::Transferring);
        if let Incoming::Http2(unread) = &self.0.incoming.lock().await.0 {
            unread.begin_whole_read();
        }
        let mut reader = BodyReader { free_bytes, ..self.reader(memory, bytes_max) };
        while reader.read(None).await? != Arrival::End {}
        reader.bytes.shrink_to_fit();
        memory.shrink(0);
        Ok(reader.bytes.into())
    }

    /// The response is not to wait for the end of this body, which may never come.
    pub fn abandon(&self) {
        self.0.is_abandoned.store(true, Relaxed);
    }

    /// Reads what is left without keeping it. A client may hang or fail if a response precedes its
    /// body's end, for example one that logs in only after a 401.
    pub(crate) async fn discard_rest(&self, bytes_max: usize, awaits_continue: bool) {
        let is_oversized = self.length().is_some_and(|length| length > bytes_max as u64);
        // Such a client sends its body only once that is read.
        if is_oversized && awaits_continue && !self.0.has_begun.load(Relaxed) {
            return;
        }
        let _transferring = self.0.activity.enter(Stage::Transferring);
        let mut skipped = 0;
        while !is_oversized && !self.0.is_abandoned.load(Relaxed) && skipped <= bytes_max {
            let Ok(Some(piece)) = self.receive().await else { return };
            skipped += piece.len();
        }
        let rest = async { while let Ok(Some(_)) = self.receive().await {} };
        let _ = timeout(DISCARD_TIME_MAX, rest).await;
    }

    async fn receive(&self) -> Result<Option<Bytes>, BodyError> {
        self.0.has_begun.store(true, Relaxed);
        let (incoming, peeked) = &mut *self.0.incoming.lock().await;
        if !peeked.is_empty() {
            return Ok(Some(std::mem::take(peeked).into()));
        }
        let frame = incoming.frame().await.transpose();
        Ok(frame?.map(|it| it.into_data().unwrap_or_default()))
    }
}

/// What [`BodyReader::read`] has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// The reader has more bytes.
    Piece,
    /// Nothing has arrived in time.
    Pause,
    /// The body is complete.
    End,
}

/// The bytes of a body that have arrived and have not been taken.
pub struct BodyReader {
    body: Body,
    memory: Arc<Reservation>,
    bytes: Vec<u8>,
    free_bytes: usize,
    bytes_max: usize,
    /// The time that the client was made to wait does not count.
    progress: Progress<Instant>,
    turns: Option<Turns>,
    last_piece: Instant,
    /// For all pieces of `bytes` together, or their waits would add up without a bound.
    wait_left: Duration,
    evicted: Arc<Notify>,
}

impl BodyReader {
    /// What has arrived and has not been taken.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Removes the first `count` bytes, which no longer count as this reader's memory.
    pub fn take(&mut self, count: usize) -> Bytes {
        let rest = self.bytes.split_off(count);
        self.memory.shrink(count);
        self.wait_left = self.memory.wait_max();
        self.progress = Progress::new(Instant::now(), rest.len());
        std::mem::replace(&mut self.bytes, rest).into()
    }

    /// Waits for the next piece. With `until` the body is a stream, whose client does not count as
    /// stalled while the reader is empty.
    pub async fn read(&mut self, until: Option<Instant>) -> Result<Arrival, BodyError> {
        match self.receive(until).await? {
            Ok(piece) => self.append(&piece).await.map(|()| Arrival::Piece),
            Err(arrival) => Ok(arrival),
        }
    }

    /// The first half of [`BodyReader::read`], for a caller that decodes each piece.
    pub async fn receive(
        &mut self,
        until: Option<Instant>,
    ) -> Result<Result<Bytes, Arrival>, BodyError> {
        let is_at_rest = until.is_some() && self.bytes.is_empty();
        let piece = match !is_at_rest && self.memory.bytes() > 0 {
            true => self.next_piece_unless_stalled(until).await,
            false => self.next_piece(until).await,
        };
        self.memory.end_dependence();
        if is_at_rest {
            self.progress = Progress::new(Instant::now(), 0);
        }
        piece.inspect_err(|_| self.body.abandon())
    }

    async fn next_piece_unless_stalled(
        &mut self,
        until: Option<Instant>,
    ) -> Result<Result<Bytes, Arrival>, BodyError> {
        while let Some(turns) = &mut self.turns {
            let step = turns.last_step(self.progress.at, self.bytes.capacity(), Instant::now());
            self.memory.expect_client_by(step + STALL_TIME_MAX, &self.evicted);
            if let Ok(piece) = timeout(STALL_TIME_MAX / 4, self.next_piece(until)).await {
                return piece;
            }
        }
        self.memory.expect_client_by(self.progress.at + STALL_TIME_MAX, &self.evicted);
        self.next_piece(until).await
    }

    async fn next_piece(
        &self,
        until: Option<Instant>,
    ) -> Result<Result<Bytes, Arrival>, BodyError> {
        let silent = self.body.0.silence_max.map(|silence| self.last_piece + silence);
        let received = async {
            match until.into_iter().chain(silent).min() {
                Some(deadline) => timeout_at(deadline, self.body.receive()).await.ok(),
                None => Some(self.body.receive().await),
            }
        };
        match select(pin!(self.evicted.notified()), pin!(received)).await {
            Either::Left(_) => Err(BodyError::TooSlow),
            Either::Right((Some(piece), _)) => Ok(piece?.ok_or(Arrival::End)),
            Either::Right(_) if silent.is_some_and(|it| it <= Instant::now()) => {
                Err(BodyError::Incomplete)
            }
            Either::Right(_) => Ok(Err(Arrival::Pause)),
        }
    }

    /// The second half of [`BodyReader::read`]: adds `piece` to the bytes and to their memory.
    pub async fn append(&mut self, piece: &[u8]) -> Result<(), BodyError> {
        let length = self.bytes.len() + piece.len();
        if length > self.bytes_max {
            self.body.abandon();
            return Err(BodyError::TooLarge(self.bytes_max));
        }
        let counted = length.saturating_sub(self.bytes.len().max(self.free_bytes));
        while let Err(shortage) = self.memory.grow_input(counted) {
            let waiting_since = Instant::now();
            let room = timeout(self.wait_left, self.memory.await_input(counted)).await;
            room.unwrap_or(Err(shortage)).map_err(BodyError::NoMemory)?;
            self.progress.at += waiting_since.elapsed();
            self.wait_left = self.wait_left.saturating_sub(waiting_since.elapsed());
        }
        // Copied, because each piece, however small, would keep a read buffer in memory.
        self.bytes.extend_from_slice(piece);
        self.last_piece = Instant::now();
        self.progress.advance(self.last_piece, length, self.bytes.capacity());
        if self.body.0.silence_max.is_some() {
            self.body.0.activity.renew();
        }
        Ok(())
    }
}
