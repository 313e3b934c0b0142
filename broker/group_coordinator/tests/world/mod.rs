//! Test harness: a coordinator with an in-memory log, driven one request at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coordinator_core::{AppendKind, ReplayedRecord};
use coordinator_core::{
    ClusterMetadata, MetadataDelta, StateMachine, StaticMetadata, TopicMetadata,
};
use group_coordinator::*;

/// Wall-clock time at monotonic 0; a round number keeps test timestamps readable.
pub const EPOCH_MS: i64 = 1_000_000;

pub struct World {
    pub coordinator: GroupCoordinator,
    pub settings: Arc<Settings>,
    pub now_ms: i64,
    pub metadata: StaticMetadata,
    /// Committed records, in order.
    pub log: Vec<Record>,
    /// Committed appends, in order.
    batches: Vec<Append>,
    /// Outbound calls that are not completed yet.
    pub calls: Vec<Call>,
    /// Appends that are not committed yet.
    pub in_flight: Vec<Append>,
    /// Whether appends are committed immediately.
    pub commits_at_once: bool,
    /// Responses in order of arrival.
    pub responses: Vec<(RequestToken, Response)>,
    tokens: u64,
    uuids: u64,
}

impl World {
    pub fn new(settings: Settings) -> Self {
        let settings = Arc::new(settings);
        let mut world = World {
            coordinator: GroupCoordinator::new(settings.clone()),
            settings,
            now_ms: 0,
            metadata: StaticMetadata::default(),
            log: Vec::new(),
            batches: Vec::new(),
            calls: Vec::new(),
            in_flight: Vec::new(),
            commits_at_once: true,
            responses: Vec::new(),
            tokens: 0,
            uuids: 0,
        };
        world.coordinator.finish_load(world.clock());
        world
    }

    pub fn clock(&self) -> Clock {
        let wall_ms = EPOCH_MS + self.now_ms;
        Clock { monotonic_ms: self.now_ms, wall_ms, expiry_ms: wall_ms }
    }

    pub fn request(&mut self, request: Request) -> RequestToken {
        self.tokens += 1;
        let token = RequestToken(self.tokens);
        self.event(Event::Request(token, request));
        token
    }

    /// Submits a request and returns its response, which must be immediate.
    pub fn ask(&mut self, request: Request) -> Response {
        let token = self.request(request);
        let at = self.responses.iter().position(|(responded, _)| *responded == token);
        self.responses.remove(at.expect("the response is immediate")).1
    }

    pub fn event(&mut self, event: Event) {
        let effects = self.coordinator.handle(event, self.clock());
        self.take(effects);
    }

    pub fn delete_topic(&mut self, name: &str, id: [u8; 16]) {
        let metadata: Arc<dyn ClusterMetadata> = Arc::new(StaticMetadata::default());
        let delta = MetadataDelta { deleted_topics: vec![(name.into(), id)], ..Default::default() };
        let effects = self.coordinator.on_metadata(&metadata, &delta, self.clock());
        self.take(effects);
    }

    pub fn take(&mut self, effects: Effects) {
        self.responses.extend(effects.responses);
        self.in_flight.extend(effects.appends);
        self.calls.extend(effects.calls);
        if self.commits_at_once {
            self.commit();
        }
    }

    /// Commits all in-flight appends and any further appends that this triggers.
    pub fn commit(&mut self) {
        while !self.in_flight.is_empty() {
            let appends = std::mem::take(&mut self.in_flight);
            let ticket = appends.last().expect("not empty").ticket;
            self.batches.extend_from_slice(&appends);
            self.log.extend(appends.into_iter().flat_map(|append| append.records));
            let effects = self.coordinator.handle(Event::Appended(ticket), self.clock());
            self.responses.extend(effects.responses);
            self.in_flight.extend(effects.appends);
        }
    }

    /// Computes the large assignments that the coordinator has asked for.
    pub fn assign(&mut self) {
        for call in std::mem::take(&mut self.calls) {
            let Call::Assign(input) = call else { panic!("unexpected call {call:?}") };
            let targets = input.assign();
            self.event(Event::CallCompleted(CallResult::Assigned(input, targets)));
        }
    }

    /// Fails all in-flight appends.
    pub fn fail(&mut self, failure: AppendFailure) {
        let appends = std::mem::take(&mut self.in_flight);
        if let Some(first) = appends.first() {
            self.event(Event::AppendFailed(first.ticket, failure));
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

    /// A coordinator built from the log alone.
    pub fn replayed(&self) -> GroupCoordinator {
        let mut coordinator = GroupCoordinator::new(self.settings.clone());
        for batch in &self.batches {
            let producer = match batch.kind {
                AppendKind::Plain => None,
                AppendKind::Transactional(producer) => Some(producer),
                AppendKind::Marker(marker) => {
                    coordinator.end_marker(marker.producer, marker.is_commit);
                    continue;
                }
            };
            for Record { key, value } in &batch.records {
                let record = ReplayedRecord { offset: 0, producer, key, value: value.as_deref() };
                let known = StateMachine::replay(&mut coordinator, record);
                assert_eq!(known, Ok(true), "our own records are readable");
            }
        }
        coordinator
    }

    /// Discards in-memory state and in-flight appends, then loads the log.
    pub fn restart(&mut self) {
        self.in_flight.clear();
        self.coordinator = self.replayed();
        let effects = self.coordinator.finish_load(self.clock());
        self.take(effects);
        self.publish(&MetadataDelta { is_initial: true, ..MetadataDelta::default() });
    }

    /// Creates or grows a topic, or deletes it if `partitions` is 0.
    pub fn set_topic(&mut self, name: &str, partitions: i32) {
        let (id, name) = (topic_id(name), Arc::<str>::from(name));
        let mut delta = MetadataDelta::default();
        if partitions == 0 {
            self.metadata.topics.remove(&name);
            delta.deleted_topics.push((name, id));
        } else {
            delta.changed_topics.push(name.clone());
            self.metadata.topics.insert(name.clone(), TopicMetadata { name, id, partitions });
        }
        self.publish(&delta);
    }

    /// Passes the current metadata to the coordinator.
    pub fn publish(&mut self, delta: &MetadataDelta) {
        let metadata: Arc<dyn ClusterMetadata> = Arc::new(self.metadata.clone());
        let effects = self.coordinator.on_metadata(&metadata, delta, self.clock());
        self.take(effects);
    }

    /// Keeps only the last record of each key, and no tombstones. Not for logs with transactions.
    pub fn compact(&mut self) {
        let mut seen = std::collections::BTreeSet::new();
        self.log.reverse();
        self.log.retain(|record| seen.insert(record.key.clone()) && record.value.is_some());
        self.log.reverse();
        let (kind, records) = (AppendKind::Plain, self.log.clone());
        self.batches = vec![Append { ticket: Ticket(0), kind, records }];
    }

    pub fn uuid(&mut self) -> Arc<str> {
        self.uuids += 1;
        Arc::from(self.uuids.to_string())
    }
}

/// A topic's id is its name, padded with zeros.
pub fn topic_id(name: &str) -> [u8; 16] {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    id
}

/// A join of a consumer with the protocols `range` and `roundrobin`.
pub fn join(group: &str, client: &str, member_id: &str, uuid: Arc<str>) -> JoinGroupRequest {
    let protocol = |name: &str| Protocol { name: Arc::from(name), metadata: subscription(&["t"]) };
    JoinGroupRequest {
        group_id: Arc::from(group),
        member_id: Arc::from(member_id),
        instance_id: None,
        client_id: Arc::from(client),
        client_host: Arc::from("/127.0.0.1"),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: Arc::from("consumer"),
        protocols: vec![protocol("range"), protocol("roundrobin")],
        requires_known_member_id: true,
        supports_skip_assignment: true,
        uuid,
    }
}

/// `ConsumerProtocolSubscription` version 0.
pub fn subscription(topics: &[&str]) -> Bytes {
    let mut bytes = vec![0, 0];
    bytes.extend((topics.len() as i32).to_be_bytes());
    for topic in topics {
        bytes.extend((topic.len() as i16).to_be_bytes());
        bytes.extend(topic.as_bytes());
    }
    bytes.extend(0i32.to_be_bytes());
    bytes.into()
}

pub fn commit(group: &str, member: &str, generation: i32, offset: i64) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: Arc::from(group),
        generation,
        member_id: Arc::from(member),
        instance_id: None,
        retention_time_ms: None,
        supports_member_epochs: true,
        topics: vec![OffsetCommitTopic {
            name: Arc::from("t"),
            topic_id: [7; 16],
            partitions: vec![OffsetCommitPartition {
                partition: 0,
                offset,
                leader_epoch: 3,
                metadata: None,
            }],
        }],
    }
}

/// Everything committed in a group.
pub fn offsets_of(world: &mut World, group: &str) -> BTreeMap<(String, i32), i64> {
    let request = OffsetFetchRequest {
        group_id: Arc::from(group),
        member_id: None,
        member_epoch: -1,
        topics: None,
        require_stable: false,
    };
    let Response::OffsetFetch(response) = world.ask(Request::OffsetFetch(request)) else {
        panic!("expected an OffsetFetch response")
    };
    let mut offsets = BTreeMap::new();
    for topic in response.topics {
        for (partition, offset) in topic.partitions {
            let offset = offset.expect("all topics means committed ones").offset;
            offsets.insert((topic.name.to_string(), partition), offset);
        }
    }
    offsets
}
