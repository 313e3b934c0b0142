//! Test harness: a coordinator with an in-memory log and outbound calls that a test can delay.

use std::sync::Arc;

use coordinator_core::*;
use transaction_coordinator::*;

/// Wall-clock time at monotonic 0.
const EPOCH_MS: i64 = 1_000_000;

pub struct World {
    pub coordinator: TransactionCoordinator,
    pub settings: Settings,
    pub now_ms: i64,
    pub log: Vec<Record>,
    pub in_flight: Vec<Append>,
    pub pending_markers: Vec<Markers>,
    pub written_markers: Vec<Markers>,
    pub responses: Vec<(RequestToken, Response)>,
    pub holds_log: bool,
    pub holds_markers: bool,
    pub is_deposed: bool,
    /// `None` while no producer ids are available.
    pub next_producer_id: Option<i64>,
    tokens: u64,
}

impl World {
    pub fn new(settings: Settings) -> Self {
        let mut world = World {
            coordinator: TransactionCoordinator::new(settings.clone()),
            settings,
            now_ms: 0,
            log: Vec::new(),
            in_flight: Vec::new(),
            pending_markers: Vec::new(),
            written_markers: Vec::new(),
            responses: Vec::new(),
            holds_log: false,
            holds_markers: false,
            is_deposed: false,
            next_producer_id: Some(1),
            tokens: 0,
        };
        world.restart();
        world
    }

    pub fn request(&mut self, request: Request) -> RequestToken {
        self.tokens += 1;
        let token = RequestToken(self.tokens);
        self.event(Event::Request(token, request));
        token
    }

    /// Submits a request whose response must not be delayed.
    pub fn call(&mut self, request: Request) -> Response {
        let token = self.request(request);
        let at = self.responses.iter().position(|(responded, _)| *responded == token);
        self.responses.remove(at.expect("the response is immediate")).1
    }

    pub fn init(&mut self, id: &str) -> Response {
        let operation = Operation::InitProducerId { timeout_ms: 60_000, expected: None };
        self.call(Request::Operate(id.into(), operation))
    }

    pub fn commit_log(&mut self) {
        let appends = std::mem::take(&mut self.in_flight);
        let Some(ticket) = appends.last().map(|append| append.ticket) else { return };
        self.log.extend(appends.into_iter().flat_map(|append| append.records));
        self.event(Event::Appended(ticket));
    }

    pub fn fail_log(&mut self) {
        if let Some(first) = std::mem::take(&mut self.in_flight).first() {
            self.event(Event::AppendFailed(first.ticket, AppendFailure::NotAvailable));
        }
    }

    pub fn write_markers(&mut self) {
        for markers in std::mem::take(&mut self.pending_markers) {
            let id = markers.transactional_id.clone();
            self.written_markers.push(markers);
            self.event(Event::CallCompleted(CallResult::MarkersWritten(id)));
        }
    }

    /// Advances time, ticking at every deadline on the way.
    pub fn wait(&mut self, ms: i64) {
        let until = self.now_ms + ms;
        while let Some(deadline) = self.coordinator.next_deadline().filter(|at| *at <= until) {
            self.now_ms = self.now_ms.max(deadline);
            self.event(Event::Tick);
        }
        self.now_ms = until;
    }

    /// Discards everything that is not committed, then loads the log.
    pub fn restart(&mut self) {
        self.in_flight.clear();
        self.pending_markers.clear();
        self.coordinator = TransactionCoordinator::new(self.settings.clone());
        for (offset, Record { key, value }) in (0..).zip(&self.log) {
            let record = ReplayedRecord { offset, producer: None, key, value: value.as_deref() };
            assert_eq!(self.coordinator.replay(record), Ok(true));
        }
        let effects = self.coordinator.finish_load(self.clock());
        self.perform(effects);
    }

    /// Sets the producer epoch in the last record and loads the log.
    pub fn skip_to_epoch(&mut self, epoch: i16) {
        let value = &mut self.log.last_mut().expect("a record").value;
        let mut bytes = value.as_deref().expect("a value").to_vec();
        bytes[10..12].copy_from_slice(&epoch.to_be_bytes());
        *value = Some(bytes.into());
        self.restart();
    }

    fn clock(&self) -> Clock {
        let wall_ms = EPOCH_MS + self.now_ms;
        Clock { monotonic_ms: self.now_ms, wall_ms, expiry_ms: wall_ms }
    }

    fn event(&mut self, event: EventOf<TransactionCoordinator>) {
        let effects = self.coordinator.handle(event, self.clock());
        self.perform(effects);
    }

    fn perform(&mut self, effects: EffectsOf<TransactionCoordinator>) {
        self.responses.extend(effects.responses);
        self.in_flight.extend(effects.appends);
        for call in effects.calls {
            let result = match call {
                Call::AllocateProducerId(id) => {
                    let allocated = self.next_producer_id;
                    self.next_producer_id = allocated.map(|id| id + 1);
                    CallResult::ProducerIdAllocated(id, allocated)
                }
                Call::ConfirmLeadership(token, _) if self.is_deposed => {
                    CallResult::LeadershipChecked(token, Err(TransactionError::NotCoordinator))
                }
                Call::ConfirmLeadership(token, response) => {
                    CallResult::LeadershipChecked(token, response)
                }
                Call::WriteMarkers(markers) => {
                    self.pending_markers.push(markers);
                    continue;
                }
            };
            self.event(Event::CallCompleted(result));
        }
        if !self.holds_log {
            self.commit_log();
        }
        if !self.holds_markers {
            self.write_markers();
        }
    }
}

/// Partitions of the topic `t`.
pub fn partitions(indexes: impl IntoIterator<Item = i32>) -> Vec<TopicPartition> {
    indexes.into_iter().map(|index| (Arc::from("t"), index)).collect()
}
