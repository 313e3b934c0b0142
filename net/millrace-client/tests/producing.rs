//! The idempotent producer: batching, retries, failover and outcomes.

use std::time::Duration;

use millrace_client::{Error, ErrorClass, Event, Options, Outcome, Partitioner, ProducerRecord};
use protocol::{ApiKey, ErrorCode};

use crate::mock::{Fault, World, options};

/// Record 0 is written to partition 0, so that the window is open.
pub fn warm(options: Options) -> World {
    let mut world = World::new(options);
    world.send(0, 0..1);
    world.run_ms(50);
    assert_eq!(outcomes(&mut world), "W");
    world.requests.clear();
    world
}

/// A letter for each delivery: written, not written or unknown.
pub fn outcomes(world: &mut World) -> String {
    let letter = |outcome| match outcome {
        Outcome::Written { .. } => 'W',
        Outcome::NotWritten(_) => 'N',
        Outcome::Unknown(_) => '?',
    };
    world.deliveries().into_iter().map(|delivery| letter(delivery.outcome)).collect()
}

pub fn assert_written_in_order(world: &mut World, count: u64) {
    assert_eq!(world.brokers.logs[0].numbers(), Vec::from_iter(0..count));
    let deliveries = world.deliveries();
    assert!(deliveries.iter().map(|delivery| delivery.token).eq(1..count));
    for delivery in deliveries {
        let offset = Some(delivery.token as i64);
        assert!(matches!(delivery.outcome, Outcome::Written { offset: it, .. } if it == offset));
    }
}

#[test]
fn five_batches_leave_at_once_and_later_records_accumulate() {
    let mut world = warm(options());
    world.silent.insert(0);
    world.send(0, 1..100);
    assert_eq!(world.count(ApiKey::Produce), 5);
    world.silent.clear();
    world.run_ms(0);
    assert_eq!(world.count(ApiKey::Produce), 6);
    assert_written_in_order(&mut world, 100);
}

#[test]
fn a_second_batch_does_not_overtake_the_first_at_a_broker_that_does_not_know_the_producer() {
    let mut world = World::new(options());
    world.session.producer(0).warm_up(world.topic).unwrap();
    world.run_ms(50);
    world.silent.insert(0);
    world.fault(ApiKey::Produce, Fault::Reject(ErrorCode::NotEnoughReplicas));
    world.send(0, 0..3);
    world.silent.clear();
    world.run_ms(100);
    assert_eq!(world.brokers.logs[0].numbers(), [0, 1, 2]);
}

#[test]
fn a_retry_after_any_fault_writes_each_record_once() {
    for fault in [
        Fault::Drop,
        Fault::Cut(0),
        Fault::Cut(20),
        Fault::Reject(ErrorCode::NotEnoughReplicas),
        Fault::ServeAndReject(ErrorCode::RequestTimedOut),
        Fault::ServeAndReject(ErrorCode::NotLeaderOrFollower),
    ] {
        let mut world = warm(options());
        world.silent.insert(0);
        world.send(0, 1..9);
        world.fault(ApiKey::Produce, fault);
        world.silent.clear();
        world.run_ms(100);
        assert_written_in_order(&mut world, 9);
    }
}

#[test]
fn a_leader_hint_is_followed_without_a_pause_or_a_new_connection() {
    let mut world = warm(options());
    world.connects.clear();
    world.brokers.logs[0].elect(2);
    // Metadata would not help.
    world.fault(ApiKey::Metadata, Fault::Replace(Vec::new()));
    world.send(0, 1..2);
    assert_written_in_order(&mut world, 2);
    assert_eq!(world.connects, []);
}

#[test]
fn a_silent_leader_is_left_after_the_set_time_and_its_late_work_does_no_harm() {
    let mut world = warm(options());
    world.silent.insert(0);
    world.send(0, 1..9);
    world.brokers.logs[0].elect(2);
    world.run_ms(99);
    assert_eq!(world.deliveries(), []);
    world.run_ms(25);
    assert_written_in_order(&mut world, 9);

    world.brokers.logs[0].elect(0);
    world.silent.clear();
    world.run_ms(100);
    world.send(0, 9..10);
    assert_eq!(outcomes(&mut world), "W");
    assert_eq!(world.brokers.logs[0].numbers(), Vec::from_iter(0..10));
}

#[test]
fn a_slow_leader_that_keeps_its_role_gets_no_retry() {
    let mut world = warm(options());
    world.silent.insert(0);
    world.send(0, 1..2);
    world.run_ms(5000);
    assert!((5..60).contains(&world.count(ApiKey::Metadata)), "{}", world.count(ApiKey::Metadata));
    world.silent.clear();
    world.run_ms(0);
    assert_eq!((outcomes(&mut world), world.count(ApiKey::Produce)), ("W".into(), 1));
}

#[test]
fn a_stale_broker_does_not_bring_back_a_former_leader() {
    let mut world = warm(options());
    world.brokers.logs[0].elect(2);
    world.send(0, 1..2);
    for stale in 0..3 {
        world.brokers.stale = Some((stale, (0, 0)));
        for _ in 0..3 {
            world.run_ms(60_000);
            assert_eq!(world.session.cluster().leader(world.topic.partition(0)), Some(2));
        }
    }
}

#[test]
fn a_timeout_tells_sent_records_from_unsent_ones_and_later_records_are_written() {
    let mut world = warm(options());
    world.silent.insert(0);
    world.send(0, 1..8);
    world.run_ms(30_000);
    assert_eq!(outcomes(&mut world), "?????NN");
    world.silent.clear();
    world.send(0, 8..10);
    world.run_ms(2000);
    assert_eq!(outcomes(&mut world), "WW");
    assert_eq!(world.brokers.logs[0].numbers(), [0, 8, 9]);
}

#[test]
fn a_rejection_is_unknown_only_after_an_attempt_in_doubt() {
    for (doubt, expected) in [(None, "NWW"), (Some(Fault::Cut(0)), "???")] {
        let mut world = warm(options());
        world.silent.insert(0);
        world.send(0, 1..4);
        world.faults.extend(doubt.clone().map(|_| (ApiKey::Produce, Fault::Drop)));
        world.fault(ApiKey::Produce, Fault::Reject(ErrorCode::MessageTooLarge));
        world.silent.clear();
        world.run_ms(500);
        assert_eq!(outcomes(&mut world), expected);
    }
}

#[test]
fn a_producer_whose_epochs_are_used_up_gets_a_new_id() {
    let mut world = World::new(options());
    world.brokers.coordinators.first_epoch = i16::MAX;
    world.send(0, 0..1);
    world.run_ms(50);
    world.fault(ApiKey::Produce, Fault::Reject(ErrorCode::InvalidRecord));
    world.send(0, 1..3);
    world.run_ms(500);
    assert_eq!((outcomes(&mut world), world.count(ApiKey::InitProducerId)), ("WNW".into(), 2));
}

#[test]
fn records_fail_if_the_cluster_denies_a_producer_id() {
    let mut world = World::new(options());
    world.fault(ApiKey::InitProducerId, Fault::Reject(ErrorCode::ClusterAuthorizationFailed));
    world.send(0, 0..1);
    assert_eq!(outcomes(&mut world), "N");
}

#[test]
fn a_full_buffer_rejects_records_until_deliveries_are_taken() {
    let mut options = options();
    options.send_buffer_bytes = 4096;
    let mut world = warm(options);
    let accepted = (1..).take_while(|number| world.try_send(0, *number).is_ok()).count() as u64;
    assert!((100..4096 / 16).contains(&accepted), "{accepted}");
    world.run_ms(0);
    assert_eq!(world.try_send(0, 0), Err(Error::BufferFull));
    assert_written_in_order(&mut world, accepted + 1);
    assert_eq!(world.try_send(0, 0), Ok(()));
    let huge = world.session.producer(0).send(ProducerRecord::to(world.topic).value(&[0; 4096]));
    assert!(matches!(huge, Err(Error::RecordTooLarge { bytes_max: 4096, .. })));
}

#[test]
fn a_throttled_connection_is_silent_for_that_time_and_not_suspect() {
    let mut world = warm(options());
    world.brokers.throttle_ms = 500;
    world.send(0, 1..3);
    world.run_ms(499);
    assert_eq!(world.requests, [(0, ApiKey::Produce)]);
    world.run_ms(1);
    assert_written_in_order(&mut world, 3);
}

#[test]
fn keys_choose_partitions_as_in_java_and_other_records_change_with_the_batch() {
    let mut world = warm(options());
    let record = ProducerRecord::to(world.topic).value(&[0; 8]);
    let send =
        |world: &mut World, record| world.session.producer(0).send(record).unwrap().partition;
    // The hashes are -973932308 and 479470107.
    assert_eq!([b"21".as_slice(), b"abc"].map(|key| send(&mut world, record.key(key))), [0, 1]);
    world.run_ms(0);
    let first = [(); 2].map(|()| send(&mut world, record));
    world.run_ms(0);
    assert_eq!((first, send(&mut world, record)), ([1, 1], 0));
}

#[test]
fn a_send_names_what_is_wrong_with_its_topic_or_partition() {
    let mut world = World::unconnected(options());
    assert_eq!(world.try_send(0, 0), Err(Error::MetadataPending));
    let missing = world.session.topic("missing").unwrap();
    world.run_ms(1);
    for partition in [-1, 2] {
        assert!(matches!(world.try_send(partition, 0), Err(Error::Invalid { .. })));
    }
    let error = world.session.producer(0).send(ProducerRecord::to(missing)).unwrap_err();
    assert_eq!(error.to_string(), "the broker responded with UNKNOWN_TOPIC_OR_PARTITION");
    let foreign = World::new(options()).session.producer(0).send(ProducerRecord::to(missing));
    assert!(matches!(foreign, Err(Error::Invalid { name: "topic", .. })));
    assert!(world.session.topic("a b").is_err());
}

#[test]
fn keys_can_choose_partitions_as_in_librdkafka() {
    let mut options = options();
    options.partitioner = Partitioner::Crc32;
    let mut world = World::unconnected(options);
    world.brokers.logs.resize_with(97, Default::default);
    world.run_ms(1);
    for (key, number) in [("ACME", 43), ("123456789", 17), ("EURUSD", 49), ("a", 80)] {
        let (key, expected) = (key.as_bytes(), Ok(world.topic.partition(number)));
        assert_eq!(world.session.cluster().partition_of_key(world.topic, key), expected);
        assert_eq!(
            world.session.producer(0).send(ProducerRecord::to(world.topic).key(key)),
            expected
        );
    }
}

#[test]
fn a_partition_can_stop_at_its_first_failed_record_until_it_is_resumed() {
    let mut options = options();
    options.stop_on_failure = true;
    let mut world = warm(options);
    world.latency = std::time::Duration::from_millis(1);
    world.fault(ApiKey::Produce, Fault::Reject(ErrorCode::InvalidRecord));
    world.send(0, 1..8);
    world.run_ms(500);
    assert_eq!(outcomes(&mut world), "N".repeat(7));
    assert_eq!(world.try_send(0, 8), Err(Error::EarlierRecordFailed));
    assert_eq!(Error::EarlierRecordFailed.class(), ErrorClass::Repeat);
    world.send(1, 0..1);
    world.session.producer(0).resume(world.topic.partition(0)).unwrap();
    world.send(0, 1..3);
    world.run_ms(500);
    assert_eq!(world.brokers.logs[0].numbers(), [0, 1, 2]);
    let statistics = world.session.statistics();
    assert_eq!((statistics.records_written, statistics.records_failed), (4, 7));
}

/// Partition 0 stops at a failure, its leader is silent, and records expire after 400 ms.
fn stopping_with_a_silent_leader(is_conditional: bool) -> World {
    let mut options = options();
    options.delivery_timeout = Duration::from_millis(400);
    options.stop_on_failure = !is_conditional;

    let mut world = warm(options);
    if is_conditional {
        world.session.producer(0).expect_offset(world.topic.partition(0), 1).unwrap();
    }
    world.silent.insert(0);
    world
}

#[test]
fn a_stopped_partition_reports_no_success_for_a_batch_that_was_in_flight() {
    for is_conditional in [false, true] {
        let mut world = stopping_with_a_silent_leader(is_conditional);
        world.send(0, 1..2);
        world.run_ms(200);
        world.send(0, 2..3);
        world.run_ms(250);
        assert_eq!(outcomes(&mut world), "?");

        world.silent.clear();
        world.run_ms(50);
        assert_eq!(world.brokers.logs[0].numbers(), [0, 1, 2]);
        assert_eq!(outcomes(&mut world), "?");
    }
}

#[test]
fn a_stopped_partition_reports_no_success_for_a_batch_that_was_acknowledged_early() {
    for is_conditional in [false, true] {
        let mut world = stopping_with_a_silent_leader(is_conditional);
        world.send(0, 1..3);

        // The second batch is acknowledged, and the retry of the first one gets no response.
        world.fault(ApiKey::Produce, Fault::ServeAndReject(ErrorCode::RequestTimedOut));
        world.blocked = Some(ApiKey::Produce);
        world.silent.clear();
        world.run_ms(500);
        assert_eq!(world.brokers.logs[0].numbers(), [0, 1, 2]);
        assert_eq!(outcomes(&mut world), "??");
    }
}

#[test]
fn a_stopped_partition_reports_no_success_for_a_batch_behind_an_unfinished_one() {
    for is_conditional in [false, true] {
        let mut world = stopping_with_a_silent_leader(is_conditional);
        world.send(0, 1..2);
        world.run_ms(200);
        world.send(0, 2..4);

        // The third batch is acknowledged, and the second one still awaits its retry when the first expires.
        for _ in 0..2 {
            world.fault(ApiKey::Produce, Fault::ServeAndReject(ErrorCode::RequestTimedOut));
        }
        world.silent.clear();
        world.run_ms(2);
        for _ in 0..100 {
            world.fault(ApiKey::Produce, Fault::ServeAndReject(ErrorCode::RequestTimedOut));
        }
        world.run_ms(500);
        assert_eq!(world.brokers.logs[0].numbers(), [0, 1, 2, 3]);
        assert_eq!(outcomes(&mut world), "???");
    }
}

#[test]
fn writes_resume_although_the_leader_awaits_the_retry_of_an_expired_batch() {
    for (pipelined, expected) in [(2..2, "?W"), (2..3, "??W")] {
        let mut world = warm(options());
        world.blocked = Some(ApiKey::Produce);
        world.send(0, 1..2);
        world.run_ms(900);
        world.send(0, pipelined);
        world.run_ms(29_100);
        (world.blocked, world.brokers.logs[0].awaits_retry) = (None, true);
        world.disconnect(0);
        world.run_ms(0);
        world.send(0, 3..4);
        world.run_ms(500);
        assert_eq!(outcomes(&mut world), expected);
        assert_eq!(world.brokers.logs[0].numbers(), [0, 3]);
    }
}

#[test]
fn conditional_batches_are_pipelined_split_and_retried() {
    let mut world = warm(options());
    let partition = world.topic.partition(0);
    world.session.producer(0).expect_offset(partition, 1).unwrap();
    world.silent.insert(0);
    world.send(0, 1..30);
    assert_eq!(world.count(ApiKey::Produce), 5);
    assert!(matches!(
        world.session.producer(0).expect_offset(partition, 1),
        Err(Error::WrongState { .. })
    ));
    world.fault(ApiKey::Produce, Fault::Cut(0));
    world.brokers.logs[0].batch_bytes_max = Some(130);
    world.silent.clear();
    world.run_ms(500);
    assert_written_in_order(&mut world, 30);
}

#[test]
fn after_a_lost_race_the_advised_call_lets_the_writer_continue() {
    let mut world = warm(options());
    let partition = world.topic.partition(0);
    world.session.producer(0).expect_offset(partition, 1).unwrap();
    crate::consuming::append(&mut world, 0, 1..2);
    world.send(0, 7..8);
    world.run_ms(500);
    let advice = world.try_send(0, 9).unwrap_err().to_string();
    assert!(advice.contains("call expect_offset again if appends are conditional"), "{advice}");

    assert_eq!(outcomes(&mut world), "N");
    world.session.producer(0).expect_offset(partition, 2).unwrap();
    world.send(0, 2..3);
    world.run_ms(500);
    assert_eq!(world.brokers.logs[0].numbers(), [0, 1, 2]);
}

#[test]
fn a_conditional_batch_takes_no_more_records_in_a_new_epoch() {
    let mut world = warm(options());
    world.session.producer(0).expect_offset(world.topic.partition(0), 1).unwrap();
    world.silent.insert(0);
    world.send(0, 1..3);
    let gap = ErrorCode::OutOfOrderSequenceNumber;
    for code in [gap, gap, ErrorCode::NotEnoughReplicas] {
        world.fault(ApiKey::Produce, Fault::Reject(code));
    }
    world.silent.clear();
    world.run_ms(0);
    for number in 3..5 {
        world.send(0, number..number + 1);
        world.run_ms(500);
    }
    assert_written_in_order(&mut world, 5);
}

#[test]
fn a_broker_without_claims_ends_the_wait_and_records_need_a_resume() {
    let mut world = warm(options());
    let partition = world.topic.partition(0);
    for timeout in [Duration::from_millis(9), Duration::from_millis((1 << 32) + 100)] {
        let rejected = world.session.producer(0).wait_for_claim(partition, timeout);
        assert!(matches!(rejected, Err(Error::Invalid { name: "timeout", .. })), "{rejected:?}");
    }

    world.session.producer(0).wait_for_claim(partition, Duration::from_secs(1)).unwrap();
    let early = world.session.producer(0).expect_offset(partition, 1);
    assert!(matches!(early, Err(Error::WrongState { .. })), "{early:?}");
    world.run_ms(500);

    let [Event::ClaimLost { error, .. }] = &world.events()[..] else { panic!("no event") };
    assert_eq!(error.to_string(), "unusable broker: claims need Millrace 0.6");
    assert_eq!(world.try_send(0, 1), Err(Error::ClaimNotHeld));

    world.session.producer(0).resume(partition).unwrap();
    world.send(0, 1..2);
    world.run_ms(500);
    assert_eq!(outcomes(&mut world), "W");
}
