//! A client that follows a primary, and takes over from it.

use millrace_client::{Error, Session, Start};
use protocol::{ApiKey, ErrorCode};

use crate::consuming::{append, reader, stop_cause};
use crate::exactly_once::{transact, transactional};
use crate::groups::in_group;
use crate::mock::{Fault, World, options};

fn standby() -> World {
    let mut options = transactional(in_group());
    options.standby = true;
    World::new(options)
}

fn request_end(world: &mut World) {
    world.session.consumer().request_end(world.topic.partition(0)).unwrap();
}

fn has_reached_end(world: &mut World) -> Result<bool, Error> {
    world.session.consumer().has_reached_end(world.topic.partition(0))
}

#[test]
fn a_fresh_end_covers_the_records_before_its_request_whatever_happens_to_that_request() {
    let faults: [fn(&mut World); 4] = [
        |_| {},
        |world| world.fault(ApiKey::ListOffsets, Fault::Drop),
        |world| world.fault(ApiKey::ListOffsets, Fault::Reject(ErrorCode::OffsetNotAvailable)),
        |world| {
            world.silent.insert(0);
            world.brokers.logs[0].elect(2);
        },
    ];
    let mut world = reader(options());
    assert!(matches!(has_reached_end(&mut world), Err(Error::WrongState { .. })));
    for fault in faults {
        append(&mut world, 0, 0..1);
        fault(&mut world);
        request_end(&mut world);
        assert_eq!(has_reached_end(&mut world), Ok(false));
        world.run_ms(500);
        assert_eq!(has_reached_end(&mut world), Ok(false));
        assert_eq!((world.read(), has_reached_end(&mut world)), (vec![0], Ok(true)));
    }
    world.fault(ApiKey::ListOffsets, Fault::Reject(ErrorCode::TopicAuthorizationFailed));
    request_end(&mut world);
    world.run_ms(500);
    assert!(stop_cause(&mut world).code().is_some());
}

#[test]
fn the_end_is_requested_only_after_the_primary_is_fenced() {
    let mut world = standby();
    world.session.consumer().assign(world.topic.partition(0), Start::Earliest).unwrap();
    world.run_ms(200);
    world.fault(ApiKey::InitProducerId, Fault::Reject(ErrorCode::ConcurrentTransactions));
    world.session.producer(0).take_over().unwrap();
    request_end(&mut world);
    world.run_ms(1);
    append(&mut world, 0, 0..1);
    world.run_ms(200);
    assert_eq!(has_reached_end(&mut world), Ok(false));
    assert_eq!((world.read(), has_reached_end(&mut world)), (vec![0], Ok(true)));
}

#[test]
fn a_standby_disturbs_no_client_and_takes_over_at_the_last_commit_without_a_pause() {
    for subscribes in [false, true] {
        let mut world = standby();
        append(&mut world, 0, 0..3);
        world.brokers.coordinators.assignment = vec![0];
        let (mut producer, mut consumer) = world.session.split(0);
        producer.warm_up(world.topic).unwrap();
        match subscribes {
            true => consumer.subscribe(&[world.topic]).unwrap(),
            false => consumer.assign(world.topic.partition(0), Start::Committed).unwrap(),
        }
        world.run_ms(500);
        let (mut producer, consumer) = world.session.split(0);
        assert!(producer.is_ready() && producer.is_idle() && consumer.is_ready());
        assert!(matches!(producer.begin_transaction(), Err(Error::WrongState { .. })));
        assert_eq!(transact(&mut world, 9), Ok(0));
        assert_eq!(
            [ApiKey::InitProducerId, ApiKey::ConsumerGroupHeartbeat].map(|it| world.count(it)),
            [0, 0]
        );

        world.brokers.coordinators.committed.insert(0, 2);
        world.connects.clear();
        world.session.producer(0).take_over().unwrap();
        world.run_ms(0);
        assert_eq!(transact(&mut world, 9), Ok(1));
        world.run_ms(0);
        assert_eq!(world.brokers.coordinators.committed[&0], 3);
        assert!(subscribes || world.connects.is_empty());
    }
}

#[test]
fn a_standby_needs_a_transactional_id() {
    let mut options = options();
    options.standby = true;
    assert!(matches!(Session::new(options, 0), Err(Error::Invalid { name: "standby", .. })));
}
