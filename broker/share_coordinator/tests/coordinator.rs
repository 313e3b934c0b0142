//! The share coordinator: fencing, durability, rollback and Kafka's record format.

use std::sync::Arc;

use coordinator_core::*;
use share_coordinator::*;

const CLOCK: Clock = Clock { monotonic_ms: 0, wall_ms: 600_000, expiry_ms: 600_000 };
const PARTITION: PartitionKey = PartitionKey { topic_id: [1; 16], index: 2 };

#[derive(Default)]
struct World {
    coordinator: ShareCoordinator,
    log: Vec<Record>,
}

impl World {
    fn submit(&mut self, request: Request) -> EffectsOf<ShareCoordinator> {
        self.coordinator.handle(Event::Request(RequestToken(0), request), CLOCK)
    }

    fn commit(&mut self, mut effects: EffectsOf<ShareCoordinator>) -> EffectsOf<ShareCoordinator> {
        for append in std::mem::take(&mut effects.appends) {
            assert!(effects.responses.is_empty(), "responded before the commit");
            self.log.extend(append.records);
            effects = self.coordinator.handle(Event::Appended(append.ticket), CLOCK);
        }
        effects
    }

    fn call(&mut self, request: Request) -> Result<Response, ShareError> {
        let effects = self.submit(request);
        self.commit(effects).responses.remove(0).1
    }

    fn read(
        &mut self,
        leader_epoch: i32,
        initial_offset: Option<i64>,
    ) -> Result<(Epochs, ShareState), ShareError> {
        let (group_id, partition) = ("g".into(), PARTITION);
        match self.call(Request::Read { group_id, partition, leader_epoch, initial_offset })? {
            Response::State(epochs, state) => Ok((epochs, state)),
            other => panic!("{other:?}"),
        }
    }

    fn restart(&mut self) {
        self.coordinator = ShareCoordinator::default();
        for Record { key, value } in &self.log {
            let record = ReplayedRecord { offset: 0, producer: None, key, value: value.as_deref() };
            assert_eq!(self.coordinator.replay(record), Ok(true));
        }
    }
}

fn accepted(first_offset: i64, last_offset: i64) -> ShareState {
    let delivery = Delivery { state: DeliveryState::Acknowledged, count: 1 };
    let batches = vec![StateBatch { first_offset, last_offset, delivery }];
    ShareState { start_offset: 100, batches }
}

fn write(epochs: Epochs, state: ShareState) -> Request {
    Request::Write { group_id: "g".into(), partition: PARTITION, epochs, state }
}

#[test]
fn a_snapshot_has_the_bytes_that_kafka_writes() {
    // From Kafka 4.3.1's ShareSnapshotKey and ShareSnapshotValue.
    const KEY: &str = "00000001670101010101010101010101010101010100000002";
    const VALUE: &str = "0000000000010000000a00000003000000000000006400000000000927c00000000000\
        0927c0020000000000000069000000000000006d0200010001000400000005";
    let mut world = World::default();
    let (epochs, _) = world.read(3, Some(100)).unwrap();
    world.call(write(epochs, accepted(105, 109))).unwrap();
    let Record { key, value } = world.log[1].clone();
    let value = value.unwrap();
    assert_eq!((format!("{key:x}"), format!("{value:x}")), (KEY.into(), VALUE.into()));
    for length in 0..value.len() {
        let value = Some(&value[..length]);
        let truncated = ReplayedRecord { offset: 0, producer: None, key: &key, value };
        assert!(world.coordinator.replay(truncated).is_err(), "{length}");
    }
}

#[test]
fn writes_merge_in_any_order_and_survive_a_restart() {
    let mut world = World::default();
    assert_eq!(world.read(0, None), Err(ShareError::Uninitialized));
    let (epochs, _) = world.read(0, Some(100)).unwrap();
    for state in [accepted(105, 109), accepted(110, 119), accepted(105, 109)] {
        assert_eq!(world.call(write(epochs, state)), Ok(Response::Stored));
    }
    assert_eq!(world.log.len(), 3, "a write that changes nothing is not appended");
    world.restart();
    assert_eq!(world.read(0, Some(7)), Ok((epochs, accepted(105, 119))));
    let summary = Summary {
        partition: PARTITION,
        leader_epoch: 0,
        start_offset: 100,
        delivery_complete_count: 15,
    };
    let described = world.call(Request::Describe { group_id: "g".into() });
    assert_eq!(described, Ok(Response::Summaries(vec![summary])));
}

#[test]
fn a_new_leader_fences_the_old_one_across_restarts() {
    let mut world = World::default();
    let (old, _) = world.read(1, Some(100)).unwrap();
    world.read(2, None).unwrap();
    world.restart();
    assert_eq!(world.call(write(old, accepted(105, 109))), Err(ShareError::FencedLeaderEpoch));
    assert_eq!(world.read(1, None), Err(ShareError::FencedLeaderEpoch));
}

#[test]
fn progress_from_before_a_reset_or_deletion_is_fenced() {
    let reset = Request::Reset { group_id: "g".into(), offsets: vec![(PARTITION, 5)] };
    for request in [reset, Request::Delete { group_id: "g".into(), topic_ids: None }] {
        let mut world = World::default();
        let (old, _) = world.read(1, Some(100)).unwrap();
        world.call(request).unwrap();
        world.restart();
        assert_eq!(world.read(1, Some(5)).unwrap().1, ShareState::starting_at(5));
        assert_eq!(world.call(write(old, accepted(105, 109))), Err(ShareError::FencedStateEpoch));
    }
}

#[test]
fn a_failed_append_is_undone_and_fails_the_requests_that_saw_it() {
    let mut world = World::default();
    let (epochs, before) = world.read(0, Some(100)).unwrap();
    let ticket = world.submit(write(epochs, accepted(105, 109))).appends[0].ticket;
    assert!(world.submit(write(epochs, accepted(105, 109))).responses.is_empty());
    world.submit(Request::Delete { group_id: "g".into(), topic_ids: None });
    let failed = Event::AppendFailed(ticket, AppendFailure::NotAvailable);
    let responses = world.coordinator.handle(failed, CLOCK).responses;
    assert_eq!(responses, vec![(RequestToken(0), Err(ShareError::CoordinatorNotAvailable)); 3]);
    assert_eq!(world.read(0, None), Ok((epochs, before)));
}

#[test]
fn deleting_a_topic_deletes_its_state_in_bounded_appends() {
    let mut world = World::default();
    let (group_id, other) = ("g".repeat(30_000), PartitionKey { topic_id: [2; 16], index: 0 });
    let offsets = (0..40).map(|index| PartitionKey { index, ..PARTITION }).chain([other]);
    let offsets = offsets.map(|partition| (partition, 0)).collect();
    world.call(Request::Reset { group_id: group_id.clone(), offsets }).unwrap();
    let metadata: Arc<dyn ClusterMetadata> = Arc::new(StaticMetadata::default());
    let delta = MetadataDelta { deleted_topics: vec![("t".into(), [1; 16])], ..Default::default() };
    let effects = world.coordinator.on_metadata(&metadata, &delta, CLOCK);
    assert_eq!(effects.appends.len(), 5);
    world.commit(effects);
    world.restart();
    let deleted = world.call(Request::Delete { group_id, topic_ids: None });
    assert_eq!(deleted, Ok(Response::Deleted(vec![other.topic_id])));
}

#[test]
fn requests_and_responses_keep_their_bytes_between_nodes() {
    fn hex(value: &impl serde::Serialize) -> String {
        format!("{:x}", bytes::Bytes::from(postcard::to_vec(value).unwrap()))
    }
    let (id, epochs) = ("01".repeat(16), Epochs { state: 5, leader: 6 });
    let state = "c80101d201da010302";
    assert_eq!(hex(&write(epochs, accepted(105, 109))), format!("010167{id}040a0c{state}"));
    let (group_id, partition) = ("g".to_owned(), PARTITION);
    let read = Request::Read { group_id, partition, leader_epoch: 6, initial_offset: Some(1) };
    assert_eq!(hex(&read), format!("000167{id}040c0102"));
    assert_eq!(hex(&Response::State(epochs, accepted(105, 109))), format!("000a0c{state}"));
    assert_eq!(hex(&Request::Delete { group_id: "g".into(), topic_ids: None }), "04016700");
    assert_eq!(hex(&Response::Deleted(vec![[1; 16]])), format!("0301{id}"));
    assert_eq!(hex(&ShareError::CoordinatorNotAvailable), "03");
}
