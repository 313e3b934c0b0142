//! Null pointers, bad arguments and calls out of order.

use std::mem::MaybeUninit;
use std::ptr::{null, null_mut};

use millrace_c::millrace_status::*;
use millrace_c::*;

use crate::caller::*;

fn add_topic(caller: &Caller) -> millrace_topic {
    get(|out| millrace_add_topic(caller.handle(), text(c"t"), out)).unwrap()
}

#[test]
fn a_null_pointer_is_an_error_that_names_the_argument() {
    let caller = Caller::new(&[NOWHERE]);
    let (client, topic, no_text) = (caller.handle(), add_topic(&caller), Text::from(None));
    let check = |status, name: &str| {
        fails(status, MILLRACE_ERROR_INVALID, &format!("invalid {name}: it is a null pointer"));
    };
    check(millrace_options_new(None), "options");
    check(millrace_options_set(None, text(c"tls"), text(c"true")), "options");
    check(millrace_options_set(Some(&mut options(&[])), no_text, text(c"")), "name");
    check(millrace_options_set(Some(&mut options(&[])), text(c"tls"), no_text), "value");
    check(status(|out| millrace_client_new(None, out)), "options");
    check(millrace_client_new(Some(&options(&[NOWHERE])), None), "client");
    check(millrace_poll(None), "client");
    check(millrace_wake(None), "waker");
    check(millrace_set_login(client, None), "options");
    check(millrace_send_offsets(client, None), "consumer");
    check(millrace_next_record(client, None), "record");
    check(status(|out| millrace_add_topic(client, no_text, out)), "name");
    check(status(|out| millrace_assignment(client, out, None)), "partition_count");
    unsafe {
        check(millrace_subscribe(client, null(), 1), "topics");
        check(millrace_send(client, topic, 0, null(), 1, null(), 0, 0), "key");
        check(millrace_send(client, topic, 0, null(), 0, null(), 1, 0), "value");
        check(
            millrace_send_with(client, topic, 0, null(), 0, null(), 0, 0, null(), 1, 0),
            "headers",
        );
        ok(millrace_client_free(null_mut()));
    }
    millrace_options_free(None);
    millrace_waker_free(None);

    let mut record = MaybeUninit::new(std::ptr::dangling());
    check(millrace_next_record(None, Some(&mut record)), "client");
    assert!(unsafe { record.assume_init() }.is_null());
}

#[test]
fn a_bad_argument_is_an_error() {
    let (caller, other) = (Caller::new(&[NOWHERE]), Caller::new(&[NOWHERE]));
    let (client, topic) = (caller.handle(), add_topic(&caller));
    let check = |status, words| fails(status, MILLRACE_ERROR_INVALID, words);
    check(caller.send(0, b""), "has not opened it");
    check(caller.send(add_topic(&other), b""), "has not opened it");
    check(millrace_wait(client, -1), "timeout_ms: it is negative");
    check(millrace_assign(client, topic, 0, -4), "it is negative");
    check(millrace_assign(client, topic, MILLRACE_ANY_PARTITION, 0), "it is negative");
    check(status(|out| millrace_add_topic(client, text(c"\xff"), out)), "not UTF-8");
    check(status(|out| millrace_counter(client, text(c"apples"), out)), "is no counter");
    let value = b"x".as_ptr().cast();
    check(
        unsafe { millrace_send(client, topic, 0, null(), 0, value, usize::MAX, 0) },
        "its length",
    );
    fails(caller.send(topic, b""), MILLRACE_ERROR_METADATA_PENDING, "poll and try again");
}

#[test]
fn a_call_out_of_order_says_what_has_to_come_first() {
    let check = |status, words| fails(status, MILLRACE_ERROR_WRONG_STATE, words);
    let transact = |caller: &Caller| status(|out| millrace_transact_next(caller.handle(), out));
    let plain = Caller::new(&[NOWHERE]);
    check(millrace_begin_transaction(plain.handle()), "transactional_id");
    check(plain.subscribe(add_topic(&plain)), "group_id");
    check(millrace_pause(plain.handle(), add_topic(&plain), 0), "not assigned");
    check(transact(&Caller::new(&[NOWHERE, ("transactional_id", "a")])), "group_id");
    check(transact(&Caller::new(&[NOWHERE, ("group_id", "a")])), "transactional_id");

    let caller = Caller::new(&[NOWHERE, ("transactional_id", "a"), ("group_id", "a")]);
    check(caller.send(add_topic(&caller), b""), "no transaction is open");
    check(millrace_commit_transaction(caller.handle()), "no transaction is open");
    ok(millrace_begin_transaction(caller.handle()));
    check(transact(&caller), "a transaction is open");
}

#[test]
fn a_second_thread_may_wake_a_client_but_not_use_or_free_it() {
    // A broker that accepts and never responds keeps the first thread inside its call.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let caller = Caller::new(&[("bootstrap", &address), ("request_timeout_ms", "600000")]);
    let waker =
        unsafe { Box::from_raw(get(|out| millrace_waker_new(caller.handle(), out)).unwrap()) };
    let handle = caller.0 as usize;
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let client = unsafe { (handle as *const millrace_client).as_ref() };
            let opened = status(|out| millrace_open_topic(client, text(c"t"), TIMEOUT_MS, out));
            assert_eq!(opened, MILLRACE_ERROR_PROTOCOL);
        });
        let (mut socket, _) = listener.accept().unwrap();
        fails(millrace_poll(caller.handle()), MILLRACE_ERROR_WRONG_STATE, "another thread");
        fails(unsafe { millrace_client_free(caller.0) }, MILLRACE_ERROR_WRONG_STATE, "another");
        ok(millrace_wake(Some(&waker)));
        std::io::Write::write_all(&mut socket, b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
        std::mem::forget(socket);
    });
    assert_eq!(last_error().status, MILLRACE_ERROR_WRONG_STATE, "each thread has its own");
    drop(caller);
    ok(millrace_wake(Some(&waker)));
    millrace_waker_free(Some(waker));
}
