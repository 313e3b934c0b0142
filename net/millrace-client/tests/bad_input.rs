//! Brokers that send the wrong bytes, move, or belong elsewhere; and options that cannot work.

use std::time::Duration;

use allocation_counter::measure;
use millrace_client::{Error, Event, Options, Sasl, Session};
use protocol::ApiKey;
use record::{BatchBuilder, Codec, layout};

use crate::consuming::{append, reader, stop_cause};
use crate::mock::{Fault, World, batch, options};
use crate::producing::outcomes;

pub fn connection_errors(world: &mut World) -> Vec<String> {
    let errors = world.events().into_iter().filter_map(|event| match event {
        Event::ConnectionFailed { error, .. } => Some(error.to_string()),
        _ => None,
    });
    errors.collect()
}

#[test]
fn a_bad_frame_closes_its_connection_costs_no_memory_and_loses_nothing() {
    for (bytes, error) in [
        (&b"\x7f\xff\xff\xff"[..], "exceed the limit of 134217728"),
        (b"\xff\xff\xff\xff", "exceed the limit"),
        (b"\x15\x03\x03\x00\x02", "seems to use TLS"),
        (b"\0\0\0\0", "unexpected end of input"),
        (b"\0\0\0\x05\x7f\0\0\0\0", "matches no request"),
        // Just within the limit, and then silence.
        (b"\x08\0\0\0abc", "timed out"),
    ] {
        let mut options = options();
        // The timeout comes before the replacement of a silent connection.
        options.suspect_after = options.request_timeout;
        let mut world = World::new(options);
        world.fault(ApiKey::Produce, Fault::Replace(bytes.to_vec()));
        let memory = measure(|| {
            world.send(0, 0..3);
            world.run_ms(11_000);
        });
        assert!(memory.bytes_max < 1 << 20, "{memory:?}");
        let errors = connection_errors(&mut world);
        assert!(errors.len() == 1 && errors[0].contains(error), "{errors:?}");
        assert_eq!(outcomes(&mut world), "WWW");
        assert_eq!(world.brokers.logs[0].numbers(), [0, 1, 2]);
    }
}

#[test]
fn a_produce_response_for_another_partition_confirms_nothing() {
    const PARTITION_LOW_BYTE: usize = 16;
    let mut world = World::new(options());
    world.fault(ApiKey::Produce, Fault::Mutate(vec![(PARTITION_LOW_BYTE, 1)]));
    world.send(0, 0..1);
    assert_eq!(outcomes(&mut world), "");
    assert!(connection_errors(&mut world)[0].contains("has no result"));
    world.run_ms(100);
    assert_eq!((outcomes(&mut world), world.brokers.logs[0].numbers()), ("W".into(), vec![0]));
}

#[test]
fn a_fetch_response_that_is_cut_anywhere_yields_each_record_once() {
    for bytes in 0..180 {
        let mut world = reader(options());
        append(&mut world, 0, 0..3);
        world.fault(ApiKey::Fetch, Fault::Cut(bytes));
        world.run_ms(100);
        assert_eq!(world.read(), [0, 1, 2]);
    }
}

#[test]
fn a_corrupt_batch_stops_its_partition_after_the_records_before_it() {
    let with_checksum = |at: usize, byte: u8| {
        let mut bytes = batch([9], Codec::None);
        bytes[at] = byte;
        let crc = record::crc32c(&bytes[layout::ATTRIBUTES..]);
        bytes[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
        bytes
    };
    let mut flipped = batch([9], Codec::None);
    flipped[layout::RECORDS + 7] ^= 1;
    let mut bomb = BatchBuilder::new().codec(Codec::Zstd);
    bomb.push(0, None, Some(&vec![0; 8 << 20]), &[]).unwrap();
    for (bad, problem) in [
        (flipped, "checksum"),
        (with_checksum(layout::RECORDS, 0x7e), "truncated"),
        (with_checksum(layout::RECORDS + 3, 8), "out of order"),
        (with_checksum(layout::RECORDS_COUNT, 0xff), "negative"),
        (with_checksum(layout::ATTRIBUTES + 1, 7), "codec 7"),
        (with_checksum(layout::ATTRIBUTES + 1, 1), "not gzip"),
        (bomb.finish().unwrap().to_vec(), "more than 1048576 bytes"),
    ] {
        let mut options = options();
        options.decompressed_bytes_max = 1 << 20;
        let mut world = reader(options);
        append(&mut world, 0, 0..1);
        world.brokers.logs[0].push(bad);
        append(&mut world, 0, 2..3);
        world.run_ms(0);
        assert_eq!(world.next_number(), Ok(Some(0)));
        let memory = measure(|| {
            let cause = stop_cause(&mut world).to_string();
            assert!(cause.starts_with("corrupt batch") && cause.contains(problem), "{cause}");
        });
        assert!(memory.bytes_max < 4 << 20, "{memory:?}");
        world.run_ms(500);
        assert_eq!(world.next_number(), Ok(None));
        assert_eq!(world.session.consumer().position(world.topic.partition(0)), Some(1));
    }
}

#[test]
fn a_leader_that_changes_its_address_is_found() {
    let mut world = reader(options());
    world.send(0, 0..1);
    world.brokers.addresses[0].0 = "elsewhere".into();
    world.disconnect(0);
    world.send(0, 1..3);
    world.run_ms(200);
    assert_eq!((outcomes(&mut world), world.read()), ("WWW".into(), vec![0, 1, 2]));
}

#[test]
fn the_bootstrap_addresses_are_used_again_when_all_brokers_have_moved() {
    let mut world = World::unconnected(Options::new("balancer:9092"));
    world.brokers.addresses.push(("balancer".into(), 9092));
    world.run_ms(100);
    world.brokers.addresses.pop();
    world.run_ms(61_000);
    for broker in 0..4 {
        world.disconnect(broker);
    }
    world.brokers.addresses = ["x", "y", "balancer"].map(|host| (host.into(), 9092)).into();
    world.send(0, 0..1);
    world.run_ms(3000);
    assert_eq!(outcomes(&mut world), "W");
}

#[test]
fn an_address_that_passes_to_another_cluster_gets_no_records() {
    let mut world = World::new(options());
    world.send(0, 0..1);
    world.brokers.cluster_id = "two";
    (0..3).for_each(|broker| world.disconnect(broker));
    world.run_ms(0);
    world.send(0, 1..2);
    world.run_ms(30_000);
    assert_eq!((outcomes(&mut world), world.count(ApiKey::Produce)), ("WN".into(), 1));
    let errors = connection_errors(&mut world);
    assert!(errors[0].contains("belongs to cluster two, not one"), "{errors:?}");
    assert!(errors.len() <= 256);
}

#[test]
fn a_socket_path_is_followed_only_from_a_socket() {
    for (bootstrap, expected) in [("unix:/run/m.sock", "W"), ("broker-1:9092", "N")] {
        let mut world = World::unconnected(Options::new(bootstrap));
        world.brokers.addresses[0] = ("/run/m.sock".into(), 0);
        world.run_ms(1);
        world.send(0, 0..1);
        world.run_ms(30_000);
        assert_eq!(outcomes(&mut world), expected);
    }
}

#[test]
fn any_other_request_gets_its_response_or_an_error_and_is_not_retried() {
    const FIND_COORDINATOR: i16 = 10;
    let mut world = World::new(options());
    world.fault(ApiKey::FindCoordinator, Fault::Drop);
    let results = [(Some(2), 0), (Some(2), 0), (None, 0), (None, 99), (Some(7), 0)].map(
        |(broker, version)| {
            let sent =
                world.session.request(broker, FIND_COORDINATOR, version, b"\0\x01g").unwrap();
            world.run_ms(10_000);
            let [Event::Response { id, result, .. }] = &world.news()[..] else {
                panic!("no response")
            };
            assert_eq!(*id, sent);
            result.clone().map_err(|error| error.to_string())
        },
    );
    let body = Ok(b"\0\0\0\0\0\0\0\x08broker-0\0\0\x23\x84".to_vec());
    let errors = ["connection reset", "the broker responded with UNSUPPORTED_VERSION", "timed out"];
    let [reset, version, timeout] = errors.map(|error| Err(error.to_owned()));
    assert_eq!(results, [reset, body.clone(), body, version, timeout]);
    assert!(world.session.request(None, ApiKey::SaslHandshake as i16, 1, b"").is_err());
}

#[test]
fn an_option_that_cannot_work_is_named() {
    type Change = fn(&mut Options);
    let changes: [(&str, Change); 6] = [
        ("address", |options| options.bootstrap.clear()),
        ("retry_backoff", |options| options.retry_backoff = Duration::ZERO),
        ("delivery_timeout", |options| options.delivery_timeout = Duration::MAX),
        ("send_buffer_bytes", |options| options.send_buffer_bytes = usize::MAX),
        ("fetch_bytes_max", |options| options.response_bytes_max = 1 << 20),
        ("group_id", |options| options.group_id = Some(String::new())),
    ];
    for (expected, change) in changes {
        let mut options = options();
        change(&mut options);
        let error = Session::new(options, 0).err().unwrap();
        assert!(matches!(error, Error::Invalid { name, .. } if name == expected), "{error}");
    }
}

#[test]
fn a_local_node_is_reached_by_its_socket_although_other_nodes_advertise_its_port() {
    let mut world = World::unconnected(Options::new("/run/m.sock"));
    world.brokers.socket = Some("/run/m.sock");
    world.run_ms(1);
    let assert_on_socket = |world: &mut World, number| {
        for _ in 0..5 {
            world.run_ms(60_000);
            let (_, address) = world.session.cluster().brokers().next().unwrap();
            assert_eq!(address.to_string(), "unix:/run/m.sock");
        }
        world.send(0, number..number + 1);
        assert_eq!(outcomes(world), "W");
    };
    world.session.producer(0).warm_up(world.topic).unwrap();
    assert_on_socket(&mut world, 0);

    world.brokers.socket = None;
    world.disconnect(0);
    world.send(0, 1..2);
    world.run_ms(2000);
    assert_eq!(outcomes(&mut world), "W");
    world.brokers.socket = Some("/run/m.sock");
    assert_on_socket(&mut world, 2);
}

#[test]
fn a_listener_without_a_login_is_accepted_only_on_a_socket() {
    let mut options = Options::new("/run/m.sock");
    options.sasl = Some(Sasl::plain("ada", "secret"));
    assert!(!format!("{options:?}").contains("secret"));
    let mut world = World::unconnected(options);
    world.brokers.socket = Some("/run/m.sock");
    world.run_ms(1);
    world.send(0, 0..1);
    world.send(1, 1..2);
    world.run_ms(30_000);
    assert_eq!(outcomes(&mut world), "WN");
    assert!(connection_errors(&mut world)[0].contains("does not use SASL"));
}
