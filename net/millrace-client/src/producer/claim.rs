//! One attempt to get a partition's claim, and its life until it is lost or released.
//!
//! ```text
//! Taking ──held──> Holding ──release──> Releasing
//!  │  ^
//!  busy  free
//!  v  │
//! Waiting
//! ```
//!
//! Each claim has a producer epoch of its own, so it fences this producer's earlier batches too.

use std::time::Duration;

use protocol::Uuid;
use protocol::claim::{ClaimAction, ClaimRequest, ClaimResponse, ClaimStatus};

use super::queue::ProducerId;
use crate::network::{Lane, Serial};
use crate::options::millis;

/// A holder sends this many requests within its timeout.
const KEEPS_PER_TIMEOUT: u32 = 10;
/// Keeps a holder with a long timeout from noticing a successor late.
const KEEP_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// What the application has asked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    pub topic_id: Uuid,
    pub timeout: Duration,
    /// Whether to take the claim from a holder that is alive.
    pub seizes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Taking,
    Waiting,
    Holding { start_offset: i64 },
    Releasing,
}

/// A request that awaits its response.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub serial: Serial,
    pub broker: i32,
    /// The claim's position in the request.
    pub position: usize,
}

/// The effect of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Continues,
    Granted,
    Lost,
    Released,
}

#[derive(Debug)]
pub(super) struct Claim {
    pub terms: Terms,
    pub phase: Phase,
    pub sent: Option<Sent>,
    /// When the next request is due, or when the pending one was sent.
    pub due_at: Duration,
    producer: ProducerId,
    /// The version of the partition's claim in the latest response.
    version: u64,
}

impl Claim {
    pub fn new(terms: Terms, producer: ProducerId) -> Claim {
        let phase = Phase::Taking;
        Claim { terms, phase, sent: None, due_at: Duration::ZERO, producer, version: 0 }
    }

    pub fn begin_release(&mut self) {
        self.phase = Phase::Releasing;
        self.sent = None;
        self.due_at = Duration::ZERO;
    }

    /// A wait must not hold up the requests that keep other claims.
    pub fn lane(&self) -> Lane {
        if self.phase == Phase::Waiting { Lane::ClaimWait } else { Lane::Claim }
    }

    pub fn is_held(&self) -> bool {
        matches!(self.phase, Phase::Holding { .. })
    }

    pub fn keep_interval(&self) -> Duration {
        (self.terms.timeout / KEEPS_PER_TIMEOUT).min(KEEP_INTERVAL_MAX)
    }

    pub fn request(&self, partition: i32) -> ClaimRequest {
        let action = match self.phase {
            Phase::Taking if self.terms.seizes => ClaimAction::Seize,
            Phase::Taking => ClaimAction::Take,
            Phase::Waiting => ClaimAction::Wait,
            Phase::Holding { .. } => ClaimAction::Keep,
            Phase::Releasing => ClaimAction::Release,
        };
        ClaimRequest {
            topic_id: self.terms.topic_id,
            partition,
            action,
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            version: self.version,
            timeout_ms: millis(self.terms.timeout),
        }
    }

    /// Handles a response without an error. Only a holder pauses before its next request: a leader
    /// holds the others until there is news.
    pub fn on_response(&mut self, response: ClaimResponse) -> Progress {
        use ClaimStatus::{Busy, Free, Held, Pending};
        self.version = response.version;

        let (phase, progress) = match (self.phase, response.status) {
            (phase, Pending) => (phase, Progress::Continues),
            (Phase::Taking, Held) => {
                (Phase::Holding { start_offset: response.end_offset }, Progress::Granted)
            }
            (Phase::Taking, Busy) if self.terms.seizes => (Phase::Taking, Progress::Continues),
            (Phase::Taking | Phase::Waiting, Busy) => (Phase::Waiting, Progress::Continues),
            (Phase::Taking, Free) | (Phase::Waiting, Free | Held) => {
                (Phase::Taking, Progress::Continues)
            }
            (Phase::Holding { .. }, Held) => (self.phase, Progress::Continues),
            (Phase::Holding { .. }, Busy | Free) => (self.phase, Progress::Lost),
            (Phase::Releasing, Held | Busy | Free) => (Phase::Releasing, Progress::Released),
        };
        self.phase = phase;

        if self.is_held() {
            // The pause counts from the request, because a poll may read the response much later. At
            // multiples of the interval, the claims of one broker share their requests.
            let interval = self.keep_interval();
            let late_ns = self.due_at.as_nanos() % interval.as_nanos();
            self.due_at += interval - Duration::from_nanos(late_ns as u64);
        }
        progress
    }
}
