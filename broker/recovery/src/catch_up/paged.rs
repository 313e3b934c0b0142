//! Calls whose response may exceed a frame: the state that catch-up and reassignment copy.
//!
//! Lives on: every shard of a cluster node. The source computes a response once, so all pages show
//! one moment, and holds it until the caller has the last page or stops asking. A page begins with
//! the response's token and its total length (u64, big-endian).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use cluster::messages::UNAVAILABLE;
use cluster::{ClusterShard, Method, Payload, PeerCall, Peers, RawBytes};
use context::Images;
use metadata::FormatVersion;
use rpc::{CallError, CallFailure, PeerId};
use runtime::task::{self, Class};
use runtime::time::sleep;
use serde::{Deserialize, Serialize};

use crate::copy::{CALL_TIMEOUT, CopyError};

const PAGED_METHODS: [Method; 4] = [
    Method::MetadataSnapshot,
    Method::DescribeGroup,
    Method::DescribePartition,
    Method::SalvageMetadata,
];
const PAGE_BYTES_MAX: usize = 512 << 10;
const HEADER_BYTES: usize = 16;
/// While a shard holds this much, it computes no further response.
const HELD_BYTES_MAX: usize = 16 << 20;
/// A response is released when no page was read during one such interval.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// Asks for a page of the response to another call.
#[derive(Debug, Serialize, Deserialize)]
enum PageRequest {
    /// Makes a call, and asks for the first page of its response.
    First { method: u16, body: Vec<u8> },
    /// Asks for the page that begins at `offset`.
    Next { token: u64, offset: usize },
}

impl PeerCall for PageRequest {
    const METHOD: Method = Method::Paged;
    type Response = RawBytes;
}

/// Simulated state is small, so there most responses are cut in three.
fn page_bytes(response_bytes: usize) -> usize {
    match cfg!(simulation) {
        true => response_bytes.div_ceil(3).clamp(512, PAGE_BYTES_MAX),
        false => PAGE_BYTES_MAX,
    }
}

struct Held {
    response: Bytes,
    was_read: bool,
}

/// The responses of which a caller still lacks pages, by token.
struct HeldResponses {
    held: RefCell<BTreeMap<u64, Held>>,
    next_token: Cell<u64>,
}

impl HeldResponses {
    /// `first_token` must be random, because a caller may hold a token of an earlier run.
    fn new(first_token: u64) -> HeldResponses {
        HeldResponses { held: RefCell::default(), next_token: Cell::new(first_token) }
    }

    fn is_full(&self) -> bool {
        self.held.borrow().values().map(|it| it.response.len()).sum::<usize>() >= HELD_BYTES_MAX
    }

    fn hold(&self, response: Bytes) -> u64 {
        let token = self.next_token.replace(self.next_token.get().wrapping_add(1));
        self.held.borrow_mut().insert(token, Held { response, was_read: false });
        token
    }

    /// Returns a page with its header. The last one releases the response.
    fn page(&self, token: u64, offset: usize) -> Result<Vec<Bytes>, CallFailure> {
        let mut all = self.held.borrow_mut();
        let held = all.get_mut(&token).filter(|it| offset <= it.response.len());
        let held = held.ok_or_else(|| CallFailure::new(UNAVAILABLE, "the response has expired"))?;
        held.was_read = true;
        let total = held.response.len();
        let end = total.min(offset + page_bytes(total));
        let page = held.response.slice(offset..end);
        if end == total {
            all.remove(&token);
        }
        Ok(vec![[token.to_be_bytes(), (total as u64).to_be_bytes()].concat().into(), page])
    }

    /// Releases a response that was not read since the last check. Returns whether it is held.
    fn keep_if_read(&self, token: u64) -> bool {
        let mut all = self.held.borrow_mut();
        let was_read = all.get_mut(&token).is_some_and(|it| std::mem::take(&mut it.was_read));
        if !was_read {
            all.remove(&token);
        }
        was_read
    }
}

/// Makes and serves paged calls.
pub(crate) struct PagedCalls {
    held: HeldResponses,
    images: Images,
    peers: Rc<Peers>,
}

impl PagedCalls {
    pub(crate) fn new(cluster: &ClusterShard) -> Rc<PagedCalls> {
        let replicas = &cluster.replicas;
        let part = Rc::new(PagedCalls {
            held: HeldResponses::new(runtime::random::u64() >> 1),
            images: replicas.images.clone(),
            peers: cluster.peers.clone(),
        });
        cluster.peers.register_fallible(&part, async |request, part, from| {
            part.serve(request, from).await.map(RawBytes)
        });
        part
    }

    async fn serve(
        self: Rc<Self>,
        request: PageRequest,
        from: PeerId,
    ) -> Result<Vec<Bytes>, CallFailure> {
        let (method, body) = match request {
            PageRequest::First { method, body } => (method, Bytes::from(body)),
            PageRequest::Next { token, offset } => return self.held.page(token, offset),
        };
        if self.held.is_full() {
            return Err(CallFailure::new(CallFailure::BUSY, "other replicas are copying state"));
        }
        let is_paged = PAGED_METHODS.iter().any(|paged| paged.number() == method);
        let served = is_paged.then(|| self.peers.serve_encoded(method, from, body)).flatten();
        let parts = served.ok_or_else(|| CallFailure::unknown_method(method))?.await?;
        let response = RawBytes(parts).into_bytes();
        let has_more_pages = response.len() > page_bytes(response.len());
        let token = self.held.hold(response);
        let first = self.held.page(token, 0);
        if has_more_pages {
            let release = async move {
                while self.held.keep_if_read(token) {
                    sleep(IDLE_INTERVAL).await;
                }
            };
            task::spawn(Class::Background, release).detach();
        }
        first
    }

    /// Makes a call of one of the [`PAGED_METHODS`].
    pub(crate) async fn call<C: PeerCall + Clone>(
        &self,
        peer: PeerId,
        call: C,
    ) -> Result<C::Response, CopyError> {
        // The peer may know the method nonetheless: a joining node has no metadata yet.
        if self.images.current().format_version() < FormatVersion::V7 {
            match self.peers.call_remote(peer, call.clone(), CALL_TIMEOUT).await {
                Err(CallError::Failed(failure)) if failure.code == CallFailure::TOO_LARGE => {}
                response => return Ok(response?),
            }
        }
        let first = PageRequest::First { method: C::METHOD.number(), body: call.encode().concat() };
        let page = |request: PageRequest| async move {
            self.peers.call_remote(peer, request, CALL_TIMEOUT).await.map(RawBytes::into_bytes)
        };
        Ok(C::Response::decode(read_pages(first, page).await?)?)
    }
}

async fn read_pages<F: Future<Output = Result<Bytes, CallError>>>(
    mut request: PageRequest,
    call: impl Fn(PageRequest) -> F,
) -> Result<Bytes, CallError> {
    let truncated = || CallError::Failed(CallFailure::new(UNAVAILABLE, "the page is truncated"));
    let mut response = BytesMut::new();
    loop {
        let mut page = call(request).await?;
        if page.len() < HEADER_BYTES {
            return Err(truncated());
        }
        let (token, total) = (page.get_u64(), page.get_u64());
        response.extend_from_slice(&page);
        if response.len() as u64 >= total {
            return Ok(response.freeze());
        }
        if page.is_empty() {
            return Err(truncated());
        }
        request = PageRequest::Next { token, offset: response.len() };
    }
}

#[cfg(test)]
mod tests {
    use cluster::messages::encode;
    use std::future::ready;

    use super::*;

    #[test]
    fn a_response_of_any_size_arrives_whole_and_is_then_released() {
        for bytes in [0, 1, PAGE_BYTES_MAX, PAGE_BYTES_MAX + 1, (65 << 20) + 1] {
            let mut response = b"0123456".repeat(bytes / 7 + 1);
            response.truncate(bytes);
            let (response, held) = (Bytes::from(response), HeldResponses::new(7));
            let call = |request: PageRequest| {
                let page = match request {
                    PageRequest::First { .. } => held.page(held.hold(response.clone()), 0),
                    PageRequest::Next { token, offset } => held.page(token, offset),
                };
                let page = Bytes::from(page.unwrap().concat());
                assert!(page.len() <= HEADER_BYTES + PAGE_BYTES_MAX);
                ready(Ok(page))
            };
            let first = PageRequest::First { method: 0, body: Vec::new() };
            let read = futures_util::FutureExt::now_or_never(read_pages(first, call));
            assert!(read.unwrap().unwrap() == response, "{bytes} bytes");
            assert!(held.held.borrow().is_empty());
        }
    }

    #[test]
    fn an_abandoned_response_is_released() {
        let held = HeldResponses::new(7);
        let token = held.hold(vec![0; HELD_BYTES_MAX].into());
        held.page(token, 0).unwrap();
        assert!(held.keep_if_read(token) && held.is_full());
        assert!(!held.keep_if_read(token) && !held.is_full());
        assert_eq!(held.page(token, PAGE_BYTES_MAX).unwrap_err().code, UNAVAILABLE);
    }

    #[test]
    fn requests_and_pages_keep_their_bytes() {
        assert_eq!(*encode(&PageRequest::First { method: 6, body: vec![9] }), [0, 6, 1, 9]);
        assert_eq!(*encode(&PageRequest::Next { token: 7, offset: 2 }), [1, 7, 2]);
        let held = HeldResponses::new(7);
        let page = held.page(held.hold(Bytes::from_static(b"abc")), 2).unwrap().concat();
        assert_eq!(page, b"\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x03c");
    }
}
