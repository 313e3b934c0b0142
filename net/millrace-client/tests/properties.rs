//! Random faults and random damage to responses.

use allocation_counter::measure;
use millrace_client::{Event, Outcome, Start};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use protocol::{ApiKey, ErrorCode};

use crate::consuming::{append, reader};
use crate::groups::in_group;
use crate::mock::{Fault, World, options};

#[derive(Debug, Clone)]
enum Step {
    Send(u64),
    /// Records without a poll between them.
    Burst(u64),
    /// The size of the largest batch that the brokers accept.
    Limit(usize),
    Run(u64),
    Fault(ApiKey, Fault),
    Elect(i32),
    Silence(i32),
    Resume,
    Disconnect(i32),
}

fn step() -> impl Strategy<Value = Step> {
    use ErrorCode::*;
    let before = select(&[NotEnoughReplicas, NotLeaderOrFollower, MessageTooLarge][..]);
    let after = select(&[RequestTimedOut, NotLeaderOrFollower, UnknownServerError][..]);
    let apis =
        select(&[ApiKey::Produce, ApiKey::Fetch, ApiKey::Metadata, ApiKey::InitProducerId][..]);
    let broken = prop_oneof![Just(Fault::Drop), (0..99usize).prop_map(Fault::Cut)];
    prop_oneof![
        4 => (1..8u64).prop_map(Step::Send),
        3 => (2..20u64).prop_map(Step::Burst),
        2 => select(&[70, 80, 130, 9999][..]).prop_map(Step::Limit),
        3 => select(&[1, 20, 130, 700][..]).prop_map(Step::Run),
        1 => before.prop_map(|code| Step::Fault(ApiKey::Produce, Fault::Reject(code))),
        1 => after.prop_map(|code| Step::Fault(ApiKey::Produce, Fault::ServeAndReject(code))),
        1 => (apis, broken).prop_map(|(api, fault)| Step::Fault(api, fault)),
        2 => (0..3).prop_map(Step::Elect),
        2 => (0..3).prop_map(Step::Silence),
        2 => Just(Step::Resume),
        1 => (0..3).prop_map(Step::Disconnect),
    ]
}

fn apply(world: &mut World, step: Step, mut send: impl FnMut(&mut World)) {
    match step {
        Step::Send(count) => {
            for _ in 0..count {
                send(world);
                world.run_ms(0);
            }
        }
        Step::Burst(count) => {
            (0..count).for_each(|_| send(world));
            world.run_ms(0);
        }
        Step::Limit(bytes) => world.brokers.logs[0].batch_bytes_max = Some(bytes),
        Step::Run(ms) => world.run_ms(ms),
        Step::Fault(api, fault) => world.fault(api, fault),
        Step::Elect(broker) => world.brokers.logs[0].elect(broker),
        Step::Silence(broker) => drop(world.silent.insert(broker)),
        Step::Resume => world.silent.clear(),
        Step::Disconnect(broker) => world.disconnect(broker),
    }
}

/// Returns the number of records sent.
fn play(steps: &[Step]) -> (World, u64) {
    let mut options = options();
    options.delivery_timeout = std::time::Duration::from_millis(600);
    let (mut world, mut sent) = (reader(options), 0);
    for step in steps.iter().cloned() {
        apply(&mut world, step, |world| {
            world.try_send(0, sent).unwrap();
            sent += 1;
        });
    }
    world.silent.clear();
    world.faults.clear();
    world.brokers.logs[0].batch_bytes_max = None;
    world.run_ms(3000);
    world.send(0, sent..sent + 1);
    world.run_ms(1000);
    (world, sent + 1)
}

fn damage() -> impl Strategy<Value = (ApiKey, Fault)> {
    use ApiKey::*;
    let apis = [
        ApiVersions,
        Metadata,
        FindCoordinator,
        InitProducerId,
        Produce,
        Fetch,
        ListOffsets,
        OffsetFetch,
        OffsetCommit,
        ConsumerGroupHeartbeat,
        AddPartitionsToTxn,
        AddOffsetsToTxn,
        TxnOffsetCommit,
        EndTxn,
    ];
    let byte = prop_oneof![any::<u8>(), select(&[0, 1, 0x7f, 0x80, 0xff][..])];
    // A run of equal bytes makes extreme counts, lengths and offsets.
    let run = (any::<u16>(), byte, 1..9usize)
        .prop_map(|(at, byte, count)| (0..count).map(|i| (at as usize + i, byte)).collect());
    (select(apis.to_vec()), prop_oneof![4 => run, 1 => Just(Vec::new())].prop_map(Fault::Mutate))
}

/// Uses every API, and ignores the errors that damage may cause. Returns the records accepted.
fn use_everything(world: &mut World) -> usize {
    let mut accepted = 0;
    world.session.consumer().subscribe(&[world.topic]).unwrap();
    for round in 0..4 {
        world.run_ms(300);
        let _ = world.session.producer(0).begin_transaction();
        accepted += (0..2).filter(|partition| world.try_send(*partition, round).is_ok()).count();
        world.run_ms(300);
        let (mut producer, mut consumer) = world.session.split(0);
        while !matches!(consumer.next_record(), Ok(None)) {}
        let _ = producer.send_offsets(consumer.offsets().unwrap());
        let _ =
            if round == 1 { producer.abort_transaction() } else { producer.commit_transaction() };
        consumer.commit().unwrap();
        let _ = consumer.seek(world.topic.partition(1), Start::Latest);
        world.events().retain(|event| matches!(event, Event::Revoked { .. }));
    }
    world.run_ms(3000);
    accepted
}

proptest! {
    #[test]
    fn a_conditional_record_is_written_only_after_the_record_that_its_writer_expects(
        steps in vec((step(), proptest::bool::weighted(0.15)), 0..40),
    ) {
        let mut options = options();
        options.delivery_timeout = std::time::Duration::from_millis(600);
        let mut world = World::new(options);
        let partition = world.topic.partition(0);
        world.session.producer(0).expect_offset(partition, 0).unwrap();
        // For each record's number, that of the record which must precede it.
        let (mut expected, mut previous) = (Vec::new(), None);
        for (step, has_rival) in steps {
            if has_rival {
                let number = expected.len() as u64;
                expected.push(world.brokers.logs[0].numbers().pop());
                append(&mut world, 0, number..number + 1);
            }
            apply(&mut world, step, |world| {
                let (number, end) = (expected.len() as u64, world.brokers.logs[0].end_offset());
                if world.try_send(0, number).is_ok() {
                    expected.push(previous.replace(number));
                } else if world.session.producer(0).expect_offset(partition, end).is_ok() {
                    previous = world.brokers.logs[0].numbers().pop();
                }
            });
        }
        world.silent.clear();
        world.run_ms(1000);
        let log = world.brokers.logs[0].numbers();
        for (at, number) in log.iter().enumerate() {
            prop_assert_eq!(expected[*number as usize], log[..at].last().copied());
        }
        for delivery in world.deliveries() {
            match delivery.outcome {
                Outcome::Written { .. } => prop_assert!(log.contains(&delivery.token)),
                Outcome::NotWritten(_) => prop_assert!(!log.contains(&delivery.token)),
                Outcome::Unknown(_) => {}
            }
        }
    }

    #[test]
    fn under_faults_each_outcome_is_true_and_no_record_is_doubled_or_reordered(
        steps in vec(step(), 0..60),
    ) {
        let (mut world, sent) = play(&steps);
        let (log, deliveries) = (world.brokers.logs[0].records(), world.deliveries());
        prop_assert!(log.is_sorted_by(|a, b| a.1 < b.1), "{log:?}");
        prop_assert!(deliveries.iter().map(|delivery| delivery.token).eq(0..sent));
        prop_assert_eq!(log.last().map(|it| it.1), Some(sent - 1), "the producer recovers");
        for delivery in deliveries {
            let stored = log.iter().find(|it| it.1 == delivery.token).map(|it| it.0);
            match delivery.outcome {
                Outcome::Written { offset, .. } => prop_assert_eq!(stored.map(Some), Some(offset)),
                Outcome::NotWritten(_) => prop_assert_eq!(stored, None),
                Outcome::Unknown(_) => {}
            }
        }
        prop_assert_eq!(world.read(), world.brokers.logs[0].numbers());
    }

    #[test]
    fn damaged_responses_cause_no_panic_or_large_allocation_and_every_record_ends(
        faults in vec(damage(), 1..25),
        is_v2: bool,
        is_transactional: bool,
    ) {
        let mut options = in_group();
        options.transactional_id = is_transactional.then(|| "id".into());
        options.isolation = millrace_client::Isolation::ReadCommitted;
        options.delivery_timeout = std::time::Duration::from_secs(2);
        let mut world = World::unconnected(options);
        (world.faults, world.brokers.coordinators.is_v2) = (faults, is_v2);
        world.brokers.coordinators.assignment = vec![0, 1];
        append(&mut world, 0, 0..3);
        let mut accepted = 0;
        let memory = measure(|| accepted = use_everything(&mut world));
        prop_assert!(memory.bytes_max < 2 << 20, "{memory:?}");
        prop_assert_eq!(world.deliveries().len(), accepted);
    }
}

#[test]
fn the_same_inputs_give_the_same_requests() {
    let steps = [Step::Send(3), Step::Silence(0), Step::Send(7), Step::Elect(1), Step::Run(700)];
    let [(one, _), (other, _)] = [(); 2].map(|()| play(&steps));
    assert_eq!(
        (one.requests, &one.brokers.logs[0].batches),
        (other.requests, &other.brokers.logs[0].batches)
    );
}
