//! Producing, consuming and groups.

use std::ptr::null;

use millrace_c::millrace_event_kind::*;
use millrace_c::millrace_outcome::*;
use millrace_c::millrace_status::*;
use millrace_c::*;

use crate::caller::*;

fn header(key: &[u8], value: Option<&[u8]>) -> millrace_header {
    let (value, value_len) = value.map_or((null(), 0), |it| (it.as_ptr().cast(), it.len()));
    millrace_header { key: key.as_ptr().cast(), key_len: key.len(), value, value_len }
}

/// To partition 1, with an empty key and a null value.
fn send_tombstone(caller: &Caller, topic: millrace_topic) {
    let (key, headers) = (c"".as_ptr().cast(), [header(b"a", Some(b"1")), header(b"b", None)]);
    let (client, headers) = (caller.handle(), headers.as_ptr());
    ok(unsafe { millrace_send_with(client, topic, 1, key, 0, null(), 0, 7, headers, 2, 1234) });
}

#[test]
fn every_part_of_a_record_arrives_and_null_differs_from_empty() {
    let cluster = cluster();
    let caller = Caller::of(&cluster, &[("compression", "zstd")]);
    let (client, _, topic) = (caller.handle(), caller.open(c"other"), caller.open(c"t"));
    let partition = millrace_partition { topic, partition: 1 };
    assert_eq!(get(|out| millrace_partition_count(client, topic, out)), Some(2));
    assert_eq!(string(get(|out| millrace_topic_name(client, topic, out)).unwrap()), "t");
    assert_eq!(get(|out| millrace_position(client, topic, 1, out)), None);
    for offset in 0..3 {
        send_tombstone(&caller, topic);
        let it = caller.take(millrace_next_delivery);
        assert_eq!((it.token, it.partition, it.offset), (7, partition, offset));
        assert_eq!((it.outcome, it.error), (MILLRACE_WRITTEN, null()));
    }

    ok(millrace_assign(client, topic, 1, MILLRACE_EARLIEST));
    let it = caller.take(millrace_next_record);
    assert_eq!((it.partition, it.offset, it.timestamp_ms), (partition, 0, 1234));
    assert_eq!((bytes(it.key, it.key_len), bytes(it.value, it.value_len)), (Some(&[][..]), None));
    let headers = unsafe { std::slice::from_raw_parts(it.headers, it.header_count) }.iter();
    let headers =
        headers.map(|it| (bytes(it.key, it.key_len).unwrap(), bytes(it.value, it.value_len)));
    assert_eq!(Vec::from_iter(headers), [(&b"a"[..], Some(&b"1"[..])), (b"b", None)]);
    let offsets = [millrace_position, millrace_high_watermark, millrace_lag];
    assert_eq!(offsets.map(|call| get(|out| call(client, topic, 1, out)).unwrap()), [1, 3, 2]);
    assert_eq!(get(|out| millrace_counter(client, text(c"records_written"), out)), Some(3));
    let tcp = millrace_transport::MILLRACE_TRANSPORT_TCP as u32;
    assert_eq!(get(|out| millrace_transports(client, out)), Some(tcp));
    ok(millrace_seek(client, topic, 1, 2));
    assert_eq!(caller.take(millrace_next_record).offset, 2);
    ok(millrace_seek_to_time(client, topic, 1, 1234));
    assert_eq!(caller.take(millrace_next_record).offset, 0);
}

#[test]
fn records_with_headers_and_a_full_buffer_allocate_nothing() {
    let cluster = cluster();
    let caller = Caller::of(&cluster, &[("send_buffer_bytes", "65536")]);
    let topic = caller.open(c"t");
    ok(millrace_assign(caller.handle(), topic, 1, MILLRACE_EARLIEST));
    // Polls are left out: they may refresh the metadata at any time, which allocates.
    let round = || {
        let sends =
            allocation_counter::measure(|| (0..100).for_each(|_| send_tombstone(&caller, topic)));
        ok(millrace_flush(caller.handle(), TIMEOUT_MS));
        caller.take(millrace_next_record);
        let takes = allocation_counter::measure(|| {
            assert_eq!(caller.send(topic, &[0; 65_000]), MILLRACE_ERROR_BUFFER_FULL);
            for _ in 1..100 {
                get(|out| millrace_next_record(caller.handle(), out)).unwrap();
            }
            while get(|out| millrace_next_delivery(caller.handle(), out)).is_some() {}
        });
        sends.count_total + takes.count_total
    };
    let counts = [(); 5].map(|()| round());
    assert!(counts[0] > 0 && counts[3..] == [0, 0], "{counts:?}");
}

#[test]
fn a_failure_has_the_brokers_code_or_the_stopped_partition() {
    let cluster = cluster();
    let settings = [("record_bytes_max", "4000000"), ("stop_on_failure", "true")];
    let caller = Caller::of(&cluster, &[&settings[..], &[("offset_reset", "fail")]].concat());
    let (client, topic) = (caller.handle(), caller.open(c"t"));
    ok(caller.send(topic, &vec![0; 2_000_000]));
    let delivery = caller.take(millrace_next_delivery);
    let error = unsafe { &*delivery.error };
    assert_eq!((delivery.outcome, delivery.offset), (MILLRACE_NOT_WRITTEN, -1));
    assert_eq!((error.status, error.broker_code), (MILLRACE_ERROR_BROKER, 10));
    assert!(string(error.message).contains("MESSAGE_TOO_LARGE"));
    fails(caller.send(topic, b"a"), MILLRACE_ERROR_EARLIER_RECORD_FAILED, "resume");
    ok(millrace_resume_sending(client, topic, 0));
    ok(caller.send(topic, b"a"));

    ok(millrace_assign(client, topic, 1, 99));
    let polls = (0..TIMEOUT_MS / 10).map(|_| {
        ok(millrace_wait(client, 100));
        status(|out| millrace_next_record(client, out))
    });
    let stopped = polls.into_iter().find(|status| *status != MILLRACE_NONE).unwrap();
    fails(stopped, MILLRACE_ERROR_STOPPED, "OFFSET_OUT_OF_RANGE");
    assert_eq!(last_error().partition, millrace_partition { topic, partition: 1 });
}

#[test]
fn a_member_continues_at_the_offsets_that_its_predecessor_has_committed() {
    let cluster = cluster();
    let writer = Caller::of(&cluster, &[]);
    let topic = writer.open(c"t");
    [b"a", b"b"].iter().for_each(|value| ok(writer.send(topic, *value)));
    ok(millrace_flush(writer.handle(), TIMEOUT_MS));
    for expected in [b"a", b"b"] {
        let member = Caller::of(&cluster, &[("group_id", "g")]);
        let (client, topic) = (member.handle(), member.open(c"t"));
        ok(member.subscribe(topic));
        let event = member.event(MILLRACE_EVENT_ASSIGNED);
        let both = [0, 1].map(|partition| millrace_partition { topic, partition });
        let list = |first, count| unsafe { std::slice::from_raw_parts(first, count) };
        assert_eq!(list(event.partitions, event.partition_count), both);
        let mut count = None;
        let first = get(|first| {
            count = get(|count| millrace_assignment(client, first, count));
            MILLRACE_OK
        });
        assert_eq!(list(first.unwrap(), count.unwrap()), both);

        assert_eq!(value(member.take(millrace_next_record)), expected);
        let id = get(|out| millrace_commit(client, out)).unwrap();
        let event = member.event(MILLRACE_EVENT_OFFSETS_COMMITTED);
        assert_eq!((event.commit_id, event.error), (id, null()));
        ok(millrace_unsubscribe(client));
        ok(millrace_flush(client, TIMEOUT_MS));
    }
}

#[test]
fn values_that_are_written_in_place_are_read_before_a_fresh_end() {
    let cluster = cluster();
    let caller = Caller::of(&cluster, &[("compression", "lz4")]);
    let (client, topic) = (caller.handle(), caller.open(c"t"));
    let send = |out: Out<_>, len| unsafe {
        millrace_send_in_place(client, topic, 0, null(), 0, out, len, 0)
    };
    fails(send(None, 1), MILLRACE_ERROR_INVALID, "invalid value");
    fails(status(|out| send(out, usize::MAX)), MILLRACE_ERROR_RECORD_TOO_LARGE, "exceeds");
    let lengths = [0, 3, 5000, 300_000, 1];
    for len in lengths {
        unsafe { get(|out| send(out, len)).unwrap().cast::<u8>().write_bytes(7, len) };
    }
    ok(millrace_flush(client, TIMEOUT_MS));
    ok(millrace_assign(client, topic, 0, MILLRACE_EARLIEST));
    ok(millrace_request_end(client, topic, 0));
    for len in lengths {
        assert_eq!(millrace_has_reached_end(client, topic, 0), MILLRACE_NONE);
        assert!(value(caller.take(millrace_next_record)) == vec![7; len]);
    }
    let mut polls = (0..TIMEOUT_MS / 100).map(|_| ok(millrace_wait(client, 100)));
    assert!(polls.any(|()| millrace_has_reached_end(client, topic, 0) == MILLRACE_OK));
}

#[test]
fn a_writer_that_expects_the_wrong_offset_learns_the_end() {
    let cluster = cluster();
    let caller = Caller::of(&cluster, &[]);
    // This topic allows conditions without a config.
    let (client, topic) = (caller.handle(), caller.open(c"_schemas"));
    let write_at = |topic, offset| {
        ok(millrace_expect_offset(client, topic, 0, offset));
        ok(unsafe { millrace_send(client, topic, 0, c"k".as_ptr().cast(), 1, null(), 0, 0) });
        unsafe { caller.take(millrace_next_delivery).error.as_ref() }
    };
    assert!(write_at(topic, 0).is_none());
    let error = write_at(topic, 0).unwrap();
    assert_eq!((error.status, error.end_offset), (MILLRACE_ERROR_CONDITION_FAILED, 1));
    fails(caller.send(topic, b"v"), MILLRACE_ERROR_EARLIER_RECORD_FAILED, "expect_offset again");
    fails(millrace_resume_sending(client, topic, 0), MILLRACE_ERROR_WRONG_STATE, "expected offset");
    fails(millrace_expect_offset(client, topic, 0, -1), MILLRACE_ERROR_INVALID, "offset");
    fails(millrace_expect_offset(client, topic, -1, 0), MILLRACE_ERROR_INVALID, "partition");
    assert!(write_at(topic, 1).is_none());
    let unsupported = string(write_at(caller.open(c"plain"), 0).unwrap().message);
    assert!(unsupported.contains("millrace.conditional.append"), "{unsupported}");
}

#[test]
fn a_claim_fences_its_predecessor_and_passes_to_a_standby() {
    let cluster = cluster();
    let [first, second] = [(); 2].map(|()| Caller::of(&cluster, &[]));
    let [of_first, of_second] = [&first, &second].map(|caller| caller.open(c"_schemas"));
    let claimed =
        |caller: &Caller, topic| get(|out| millrace_claimed_offset(caller.handle(), topic, 0, out));
    let write = |caller: &Caller, topic| {
        let key = c"k".as_ptr().cast();
        ok(unsafe { millrace_send(caller.handle(), topic, 0, key, 1, null(), 0, 0) });
        unsafe { caller.take(millrace_next_delivery).error.as_ref() }.map(|error| error.status)
    };

    fails(millrace_claim(first.handle(), of_first, 0, -1), MILLRACE_ERROR_INVALID, "timeout");
    ok(millrace_wait_for_claim(first.handle(), of_first, 0, 3_600_000));
    assert_eq!(claimed(&first, of_first), None);
    first.event(MILLRACE_EVENT_CLAIMED);
    assert_eq!((claimed(&first, of_first), write(&first, of_first)), (Some(0), None));

    ok(millrace_claim(second.handle(), of_second, 0, 3_600_000));
    second.event(MILLRACE_EVENT_CLAIMED);
    assert_eq!(claimed(&second, of_second), Some(1));
    assert_eq!(write(&first, of_first), Some(MILLRACE_ERROR_CLAIM_NOT_HELD));
    first.event(MILLRACE_EVENT_CLAIM_LOST);

    ok(millrace_wait_for_claim(first.handle(), of_first, 0, 3_600_000));
    assert_eq!(write(&second, of_second), None);
    ok(millrace_release_claim(second.handle(), of_second, 0));
    ok(millrace_flush(second.handle(), TIMEOUT_MS));
    first.event(MILLRACE_EVENT_CLAIMED);
    assert_eq!((claimed(&first, of_first), claimed(&second, of_second)), (Some(2), None));

    ok(millrace_claim(first.handle(), first.open(c"plain"), 0, 200));
    let reason = string(unsafe { &*first.event(MILLRACE_EVENT_CLAIM_LOST).error }.message);
    assert!(reason.contains("millrace.conditional.append"), "{reason}");
}
