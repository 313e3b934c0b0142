//! One request, from its head to the last byte of its response. Lives on its connection's thread.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use context::AcceptedRequest;
use hyper::body::{Frame, SizeHint};
use hyper::header::{CONNECTION, EXPECT, HOST, HeaderMap, HeaderValue};
use hyper::{StatusCode, Version};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::activity::{Activity, Entered, Stage};
use crate::body::Body;
use crate::budget::Owner;
use crate::incoming::Incoming;
use crate::presence::watching;
use crate::server::Site;
use crate::service::{Peer, Request, Response, SMALL_BYTES_MAX, Service, ShortBody, Trailers};
use crate::socket::Socket;
use crate::streaming::take_chunks;

const STOPPING: &str = "the node is stopping; try again";
const BUSY: &str = "too many large responses are unsent; try again";
const CROWDED: &str = "the connections have too many requests at once; try again";

/// What the requests of one connection share.
pub(crate) struct Exchanges<S> {
    pub service: Rc<S>,
    pub site: Arc<Site>,
    pub activity: Arc<Activity>,
    pub socket: Socket,
    pub peer: Peer,
    pub unflushed: Unflushed,
    /// The requests that have no response yet.
    pub pending: Cell<usize>,
}

/// The responses that hyper has taken, but may not have written.
pub(crate) type Unflushed = Rc<RefCell<Vec<(Entered, Option<AcceptedRequest>)>>>;

/// Counts a pending request until it is dropped.
struct Pending<'a>(&'a Cell<usize>);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl<S: Service> Exchanges<S> {
    pub async fn run(&self, request: hyper::Request<Incoming>) -> hyper::Response<Outgoing> {
        let Exchanges { site, activity, .. } = self;
        activity.renew();
        let (handling, accepted) = (activity.enter(Stage::Handling), site.drain.accept());
        let (head, incoming) = request.into_parts();
        let head = self.complete(Request::from_parts(head, Bytes::new()));
        let is_http1 = head.version() != Version::HTTP_2;
        let awaits_continue = head.headers().contains_key(EXPECT);
        let silence_max = site.has_slow_bodies.then_some(site.limits.connection_timeout);
        let body = Body::new(incoming, activity, silence_max);
        let mut response = match accepted.is_some() || site.serves_while_stopping {
            true => self.respond(head, body.clone()).await,
            false => self.service.reject(&head, StatusCode::SERVICE_UNAVAILABLE, STOPPING),
        };
        let chunks = take_chunks(&mut response);
        if is_http1 && chunks.is_none() {
            body.discard_rest(site.limits.body_bytes_max, awaits_continue).await;
        }
        if is_http1 && site.drain.has_begun() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        let trailers = response.extensions_mut().remove::<Trailers>().map(|it| it.0);
        response.map(|whole| Outgoing {
            whole,
            _handling: chunks.is_some().then_some(handling),
            chunks,
            trailers,
            activity: activity.clone(),
            accepted,
            unflushed: self.unflushed.clone(),
        })
    }

    /// Follows each poll of the connection, which writes all it has unless the socket is full.
    pub fn note_polled(&self) {
        if !self.socket.is_full() {
            self.unflushed.borrow_mut().clear();
        }
    }

    /// Adds what handlers expect of every head.
    fn complete(&self, mut head: Request) -> Request {
        head.extensions_mut().insert(self.peer.clone());
        let authority = head.uri().authority().and_then(|it| it.as_str().parse().ok());
        if let Some(authority) = authority.filter(|_| head.version() == Version::HTTP_2) {
            head.headers_mut().insert(HOST, authority);
        }
        head
    }

    async fn respond(&self, mut head: Request, body: Body) -> Response {
        let unavailable = |head: &Request, message| {
            self.service.reject(head, StatusCode::SERVICE_UNAVAILABLE, message)
        };
        // The limit of connections bounds one head each. HTTP/2 has more, even before a login.
        let _further_head = match self.pending.get() {
            0 => None,
            _ => {
                let owner = Owner { name: "heads".into(), multiple: 1 };
                let memory = self.site.budget.reservation(vec![owner]);
                if memory.try_admit(self.site.limits.head_bytes_max).is_err() {
                    return unavailable(&head, CROWDED);
                }
                Some(memory)
            }
        };
        self.pending.set(self.pending.get() + 1);
        let _pending = Pending(&self.pending);
        let response = watching(&self.socket, |presence| {
            head.extensions_mut().insert(presence);
            self.service.respond(head, body)
        });
        let (mut head, body) = response.await.into_parts();
        let short = head.extensions.remove::<ShortBody>().map(|it| it.0);
        match self.count_until_sent(body).or(short) {
            Some(body) => Response::from_parts(head, body),
            None => unavailable(&Request::default(), BUSY),
        }
    }

    /// A response cannot wait for memory, because it has that already.
    fn count_until_sent(&self, body: Bytes) -> Option<Bytes> {
        if body.len() <= SMALL_BYTES_MAX {
            return Some(body);
        }
        let charge = self.site.budget.reservation(Vec::new()).charge(body.len()).ok()?;
        charge.reservation().depend_on_client(Instant::now(), body.len(), &self.activity.close);
        Some(charge.attach(body))
    }
}

/// The body of a response, as hyper sends it.
pub(crate) struct Outgoing {
    whole: Bytes,
    chunks: Option<mpsc::Receiver<Bytes>>,
    trailers: Option<HeaderMap>,
    activity: Arc<Activity>,
    _handling: Option<Entered>,
    accepted: Option<AcceptedRequest>,
    unflushed: Unflushed,
}

impl hyper::body::Body for Outgoing {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let data = match &mut self.chunks {
            Some(chunks) => ready!(chunks.poll_recv(cx)).inspect(|_| self.activity.renew()),
            None => Some(std::mem::take(&mut self.whole)).filter(|it| !it.is_empty()),
        };
        let frame = data.map(Frame::data).or_else(|| self.trailers.take().map(Frame::trailers));
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.whole.is_empty() && self.chunks.is_none() && self.trailers.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        match self.chunks.is_some() || self.trailers.is_some() {
            true => SizeHint::default(),
            false => SizeHint::with_exact(self.whole.len() as u64),
        }
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        let transferring = self.activity.enter(Stage::Transferring);
        self.unflushed.borrow_mut().push((transferring, self.accepted.take()));
    }
}
