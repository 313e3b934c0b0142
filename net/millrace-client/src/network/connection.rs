//! One connection: its buffers, and the requests that await their responses in order.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BufMut;
use protocol::api::{request_header_version, response_header_version};
use protocol::wire::{Reader, WriteWire};

use super::handshake::Handshake;
use super::input::Input;
use super::{Call, ConnectionId, Lane, Request, Response, Serial};
use crate::setup::Versions;
use crate::wire::{Fault, Parsed};

/// A larger output buffer is freed once it is written.
const OUTPUT_BYTES_KEPT: usize = 8 << 20;

/// A connection is replaced after a silence of this many times `suspect_after`.
const REPLACEMENT_FACTOR: u32 = 10;
/// A connection that lasted as long starts the doubling of that silence again.
const REPLACEMENT_MEMORY: Duration = Duration::from_secs(60);
const DOUBLINGS_MAX: u32 = 10;

pub(super) enum State {
    Closed {
        retry_at: Duration,
    },
    Opening(Handshake),
    /// From `renew_at` it takes no requests, and logs in again once all have their responses.
    Ready {
        renew_at: Duration,
    },
}

pub(super) struct Pending {
    pub call: Call,
    pub serial: Serial,
    api_key: i16,
    version: i16,
    /// From this time the response is late.
    due_at: Duration,
    /// The bytes of the stream up to the end of the request.
    end: u64,
}

pub(crate) struct Connection {
    pub id: ConnectionId,
    pub broker: i32,
    pub lane: Lane,
    pub(super) state: State,
    /// Whether it is opened again without a request for it.
    pub is_held: bool,
    /// Failures in a row, for the backoff.
    pub failures: u32,
    /// Predecessors in a row that were replaced for their silence.
    pub replacements: u32,
    /// Why it last closed.
    pub error: Option<crate::Error>,
    /// When its first handshake ended.
    pub ready_since: Option<Duration>,
    pub heard_at: Duration,
    /// The end of a throttle (KIP-219).
    pub muted_until: Duration,
    pub versions: Versions,
    pub(super) pending: VecDeque<Pending>,
    pub input: Input,
    output: Vec<u8>,
    written: usize,
    /// The bytes of the stream that are written.
    sent_bytes: u64,
}

impl Connection {
    pub fn closed(id: ConnectionId, broker: i32, lane: Lane) -> Connection {
        Connection {
            id,
            broker,
            lane,
            state: State::Closed { retry_at: Duration::ZERO },
            is_held: false,
            failures: 0,
            replacements: 0,
            error: None,
            ready_since: None,
            heard_at: Duration::ZERO,
            muted_until: Duration::ZERO,
            versions: Versions::default(),
            pending: VecDeque::new(),
            input: Input::default(),
            output: Vec::new(),
            written: 0,
            sent_bytes: 0,
        }
    }

    pub fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed { .. })
    }

    /// Whether only the last request of its handshake is left, which follows any login.
    pub fn has_just_logged_in(&self) -> bool {
        matches!(&self.state, State::Opening(it) if it.is_at_first_ordinary_request())
    }

    /// The time from which the broker's silence counts, if it owes a response.
    pub fn silent_since(&self) -> Option<Duration> {
        Some(self.pending.front()?.due_at.max(self.heard_at).max(self.muted_until))
    }

    pub fn recent_replacements(&self, now: Duration) -> u32 {
        let is_old = self.ready_since.is_some_and(|since| now - since >= REPLACEMENT_MEMORY);
        if is_old { 0 } else { self.replacements.min(DOUBLINGS_MAX) }
    }

    /// When its silence suggests that the path to the broker is dead. The time doubles with each
    /// replacement, so that a slow broker gets to respond. The application's own requests may take
    /// long, and cannot be sent again. A metadata connection that has never worked has no other to
    /// show that the broker is alive.
    pub fn replace_at(&self, suspect_after: Duration, now: Duration) -> Option<Duration> {
        if self.lane == Lane::Raw || (self.lane == Lane::Metadata && self.ready_since.is_none()) {
            return None;
        }
        let silence = suspect_after * (REPLACEMENT_FACTOR << self.recent_replacements(now));
        Some(self.silent_since()?.saturating_add(silence))
    }

    /// Whether a partition waits for this connection. A first handshake does not count: it may be
    /// with another replica.
    pub fn awaits_leader(&self) -> bool {
        let is_for_leader = |pending: &Pending| match pending.call {
            Call::Handshake => self.ready_since.is_some(),
            call => matches!(call, Call::Produce | Call::Claim | Call::Fetch | Call::ListOffsets),
        };
        self.pending.iter().any(is_for_leader)
    }

    pub fn output(&self) -> &[u8] {
        &self.output[self.written..]
    }

    /// Whether the output has `bytes_max`, or is partly written, so that more would move the rest.
    pub fn has_backlog(&self, bytes_max: usize) -> bool {
        self.written > 0 || self.output.len() >= bytes_max
    }

    /// A response is not late while its request is being written.
    pub fn wrote(&mut self, bytes: usize, now: Duration) {
        let left = self.output().len();
        assert!(bytes <= left, "{bytes} bytes were written from an output of {left}");
        for unsent in self.pending.iter_mut().rev().take_while(|it| it.end > self.sent_bytes) {
            unsent.due_at = if bytes > 0 { unsent.due_at.max(now) } else { unsent.due_at };
        }
        self.written += bytes;
        self.sent_bytes += bytes as u64;
        if bytes == left && self.output.capacity() > OUTPUT_BYTES_KEPT {
            (self.output, self.written) = (Vec::new(), 0);
        } else if bytes == left {
            self.output.clear();
            self.written = 0;
        }
    }

    /// Appends a request to the output. `body` is given the version.
    pub fn push(
        &mut self,
        Request { call, api, wait }: Request,
        serial: Serial,
        client_id: &str,
        now: Duration,
        body: impl FnOnce(&mut Vec<u8>, i16),
    ) {
        let (api_key, version) = (api.key as i16, self.versions.choose(api).unwrap_or(api.min));
        if self.written >= self.output().len().max(1) {
            self.output.drain(..std::mem::take(&mut self.written));
        }
        let out = &mut self.output;
        let start = out.len();
        out.put_i32(0);
        out.put_i16(api_key);
        out.put_i16(version);
        out.put_i32(serial as i32);
        out.put_string(false, client_id);
        out.put_no_tags(request_header_version(api_key, version) == 2);
        body(out, version);
        let length = (out.len() - start - 4) as u32;
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
        let due_at = now.saturating_add(wait);
        let end = self.sent_bytes + self.output().len() as u64;
        self.pending.push_back(Pending { call, serial, api_key, version, due_at, end });
    }

    /// Matches a frame to the oldest request.
    pub fn pop<'a>(&mut self, frame: &'a [u8]) -> Parsed<Response<'a>> {
        let mut body = Reader::new(frame);
        let correlation_id = body.i32()?;
        let oldest = self.pending.front().filter(|it| it.serial as i32 == correlation_id);
        let &Pending { call, serial, api_key, version, .. } =
            oldest.ok_or_else(|| Fault::malformed("it matches no request"))?;
        if response_header_version(api_key, version) == 1 {
            body.skip_tagged_fields()?;
        }
        self.pending.pop_front();
        Ok(Response { call, connection: self.id, serial, version, body })
    }
}
