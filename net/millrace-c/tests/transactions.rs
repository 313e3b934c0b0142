//! Reading, processing and writing exactly once.

use millrace::embedded::Cluster;
use millrace_c::millrace_event_kind::*;
use millrace_c::millrace_status::*;
use millrace_c::*;

use crate::caller::*;

const MATCHER: [(&str, &str); 2] = [("group_id", "g"), ("transactional_id", "m")];

fn cluster_with_orders() -> Cluster {
    let cluster = cluster();
    let writer = Caller::of(&cluster, &[]);
    let orders = writer.open(c"orders");
    [b"a", b"b", b"c"].iter().for_each(|value| ok(writer.send(orders, *value)));
    ok(millrace_flush(writer.handle(), TIMEOUT_MS));
    cluster
}

fn reader(cluster: &Cluster, settings: &[(&str, &str)], name: &std::ffi::CStr) -> Caller {
    let caller = Caller::of(cluster, settings);
    let start = if settings.is_empty() { MILLRACE_EARLIEST } else { MILLRACE_COMMITTED };
    ok(millrace_assign(caller.handle(), caller.open(name), 0, start));
    caller
}

/// Forwards the borrowed bytes of the next order.
#[track_caller]
fn forward(matcher: &Caller, fills: millrace_topic, expected: &[u8]) {
    let order = matcher.take(millrace_transact_next);
    ok(matcher.send(fills, value(order)));
    assert_eq!(value(order), expected);
}

#[test]
fn after_a_failed_send_an_abort_and_a_restart_each_order_has_one_fill() {
    let cluster = cluster_with_orders();
    let matcher = reader(&cluster, &MATCHER, c"orders");
    let (client, fills) = (matcher.handle(), matcher.open(c"fills"));
    ok(millrace_transact_commit(client));

    forward(&matcher, fills, b"a");
    matcher.take(millrace_transact_next);
    fails(matcher.send(fills, &vec![0; 2 << 20]), MILLRACE_ERROR_RECORD_TOO_LARGE, "exceeds");
    fails(millrace_transact_commit(client), MILLRACE_ERROR_RECORD_TOO_LARGE, "a send has failed");

    forward(&matcher, fills, b"a");
    ok(millrace_flush(client, TIMEOUT_MS));
    ok(millrace_abort_transaction(client));

    forward(&matcher, fills, b"a");
    ok(millrace_transact_commit(client));
    assert_eq!(get(|out| millrace_transact_next(client, out)), None, "the transaction is ending");
    forward(&matcher, fills, b"b");
    // The other way to commit must not leave the offsets out.
    ok(millrace_commit_transaction(client));
    forward(&matcher, fills, b"c");
    ok(millrace_flush(client, TIMEOUT_MS));

    let successor = reader(&cluster, &MATCHER, c"orders");
    forward(&successor, successor.open(c"fills"), b"c");
    ok(successor.send(successor.open(c"fills"), b"end"));
    ok(millrace_transact_commit(successor.handle()));
    successor.event(MILLRACE_EVENT_TRANSACTION_COMMITTED);
    ok(millrace_transact_commit(client));
    let error = unsafe { matcher.event(MILLRACE_EVENT_PRODUCER_FAILED).error.as_ref() };
    assert_eq!(error.unwrap().error_class, millrace_error_class::MILLRACE_FENCED);

    let auditor = reader(&cluster, &[], c"fills");
    for expected in ["a", "b", "c", "end"] {
        assert_eq!(value(auditor.take(millrace_next_record)), expected.as_bytes());
    }
}

#[test]
fn the_loop_continues_only_after_a_failed_send_that_can_succeed_later() {
    let cluster = cluster_with_orders();
    let settings = [&MATCHER[..], &[("send_buffer_bytes", "2000000")]].concat();
    let matcher = reader(&cluster, &settings, c"orders");
    let (client, fills) = (matcher.handle(), matcher.open(c"fills"));
    let large = vec![0; 900_000];

    forward(&matcher, fills, b"a");
    assert!((0..3).any(|_| matcher.send(fills, &large) == MILLRACE_ERROR_BUFFER_FULL));
    fails(millrace_transact_commit(client), MILLRACE_ERROR_BUFFER_FULL, "send_buffer_bytes");

    assert_eq!(value(matcher.take(millrace_transact_next)), b"a");
    fails(matcher.send(0, b"a"), MILLRACE_ERROR_INVALID, "invalid topic");
    fails(millrace_transact_commit(client), MILLRACE_ERROR_INVALID, "invalid topic");

    assert_eq!(value(matcher.take(millrace_transact_next)), b"a");
    let new = get(|out| millrace_add_topic(client, text(c"new"), out)).unwrap();
    assert_eq!(matcher.send(new, b"a"), MILLRACE_ERROR_METADATA_PENDING);
    let cause = string(last_error().message);
    fails(millrace_transact_commit(client), MILLRACE_ERROR_ABORTED, &cause);
    assert_eq!(value(matcher.take(millrace_transact_next)), b"a");
}

#[test]
fn a_plain_commit_cannot_take_the_input_from_a_transaction() {
    let cluster = cluster_with_orders();
    let matcher = reader(&cluster, &MATCHER, c"orders");
    let (client, orders) = (matcher.handle(), matcher.open(c"orders"));
    forward(&matcher, matcher.open(c"fills"), b"a");
    let all = status(|out| millrace_commit(client, out));
    let one = status(|out| millrace_commit_offset(client, orders, 0, 1, out));
    ok(millrace_abort_transaction(client));
    ok(millrace_flush(client, TIMEOUT_MS));

    let successor = reader(&cluster, &MATCHER, c"orders");
    assert_eq!(value(successor.take(millrace_transact_next)), b"a");
    for status in [all, one] {
        fails(status, MILLRACE_ERROR_WRONG_STATE, "millrace_transact_commit");
    }
}

#[test]
fn a_transaction_commits_or_rewinds_the_consumer_of_the_same_or_another_client() {
    let cluster = cluster_with_orders();
    for (expected, is_same) in [(b"a", true), (b"b", false)] {
        let producer = reader(&cluster, &MATCHER, c"orders");
        ok(millrace_flush(producer.handle(), TIMEOUT_MS));
        let other = reader(&cluster, &MATCHER[..1], c"orders");
        let consumer = if is_same { &producer } else { &other };
        let ends: [(extern "C" fn(Handle) -> _, _); 2] = [
            (millrace_abort_transaction, MILLRACE_EVENT_TRANSACTION_ABORTED),
            (millrace_commit_transaction, MILLRACE_EVENT_TRANSACTION_COMMITTED),
        ];
        for (end, kind) in ends {
            assert_eq!(value(consumer.take(millrace_next_record)), expected);
            ok(millrace_begin_transaction(producer.handle()));
            ok(millrace_send_offsets(producer.handle(), consumer.handle()));
            ok(end(producer.handle()));
            assert_eq!(producer.take(millrace_next_event).kind, kind);
        }
    }
    let successor = reader(&cluster, &MATCHER[..1], c"orders");
    assert_eq!(value(successor.take(millrace_next_record)), b"c");
}

#[test]
fn an_abort_after_a_replay_names_the_call_that_ends_it() {
    let cluster = cluster_with_orders();
    let matcher = reader(&cluster, &MATCHER, c"orders");
    let (client, orders) = (matcher.handle(), matcher.open(c"orders"));
    forward(&matcher, matcher.open(c"fills"), b"a");
    ok(millrace_transact_commit(client));
    matcher.event(MILLRACE_EVENT_TRANSACTION_COMMITTED);

    for ends_replay in [true, false] {
        ok(millrace_seek(client, orders, 0, 0));
        assert_eq!(value(matcher.take(millrace_next_record)), b"a");
        if ends_replay {
            ok(millrace_end_replay(client, orders, 0));
        }
        assert_eq!(value(matcher.take(millrace_next_record)), b"b");
        ok(millrace_begin_transaction(client));
        ok(millrace_abort_transaction(client));
        matcher.event(MILLRACE_EVENT_TRANSACTION_ABORTED);

        if !ends_replay {
            let mut reads = (0..TIMEOUT_MS / 100).map(|_| {
                ok(millrace_wait(client, 100));
                status(|out| millrace_next_record(client, out))
            });
            let read = reads.find(|it| *it != MILLRACE_NONE).unwrap();
            fails(read, MILLRACE_ERROR_STOPPED, "millrace_end_replay");
            ok(millrace_end_replay(client, orders, 0));
        }
        assert_eq!(value(matcher.take(millrace_next_record)), b"b");
    }
}
