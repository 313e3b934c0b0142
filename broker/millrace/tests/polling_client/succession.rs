//! Two live clients with one transactional id in one group.

use std::ops::Range;
use std::time::Duration;

use millrace_client::{Client, Error, Event, OffsetReset, Options, Start};

use super::nodes::on_a_node;
use super::steps::{assign_all, create, event, open, read, until, write};

/// Writes 30 orders. Returns a member that has processed ten of them, and its options.
fn primary(options: &Options, name: &str, instance_id: Option<&str>) -> (Client, Options) {
    let (mut writer, orders) = create(options, name, 1, 1);
    write(&mut writer, orders, 0..30);
    let mut options = options.clone();
    (options.group_id, options.transactional_id) = (Some(name.into()), Some(name.into()));
    options.group_instance_id = instance_id.map(Into::into);
    options.offset_reset = OffsetReset::Earliest;
    (member(&options, 0..10), options)
}

fn subscribe(options: &Options) -> Client {
    let (mut client, orders) = open(options, options.group_id.as_ref().unwrap());
    client.consumer().subscribe(&[orders]).unwrap();
    client
}

fn member(options: &Options, offsets: Range<i64>) -> Client {
    let mut client = subscribe(options);
    assert!(matches!(event(&mut client), Event::Assigned { .. }));
    process(&mut client, offsets);
    client
}

fn process(client: &mut Client, offsets: Range<i64>) {
    for offset in offsets {
        until(client, |client| {
            let (mut producer, mut consumer) = client.split();
            let count = producer.transact(&mut consumer, 1, |order, _| {
                assert_eq!(order.offset, offset);
                Ok::<(), Error>(())
            });
            (count.unwrap() == 1).then_some(())
        });
        assert_eq!(event(client), Event::TransactionCommitted);
    }
}

fn leave(mut client: Client) {
    client.consumer().unsubscribe();
    until(&mut client, |client| client.consumer().is_idle().then_some(()));
}

fn assert_rejected(client: &mut Client) {
    let Event::GroupFailed { error, .. } = event(client) else { panic!("not rejected") };
    assert_eq!(error.code().unwrap().name(), Some("UNRELEASED_INSTANCE_ID"));
}

#[test]
fn a_zombie_neither_rewinds_the_offsets_nor_removes_its_successor() {
    on_a_node(&[|options| {
        for (name, instance_id) in [("dynamic", None), ("static", Some("one"))] {
            let (mut zombie, options) = primary(options, name, instance_id);
            let mut successor = member(&options, 10..20);
            zombie.consumer().commit().unwrap();
            leave(zombie);

            let mut plain = options.clone();
            plain.transactional_id = None;
            let (mut witness, orders) = open(&plain, name);
            assign_all(&mut witness, orders, Start::Committed);
            assert_eq!(read(&mut witness, 1), [20]);
            process(&mut successor, 20..30);
        }
    }]);
}

#[test]
fn an_idle_zombie_loses_its_partitions_and_does_not_take_them_back() {
    on_a_node(&[|options| {
        let (mut zombie, options) = primary(options, "orders", None);
        let mut successor = member(&options, 10..20);
        assert!(matches!(event(&mut zombie), Event::Lost { .. }));
        assert_rejected(&mut zombie);
        process(&mut successor, 20..30);
    }]);
}

#[test]
fn a_client_that_has_not_fenced_a_member_does_not_replace_it() {
    on_a_node(&[|options| {
        let (mut first, mut same) = primary(options, "failed", None);
        same.transaction_timeout = Duration::from_secs(86_400);
        let mut failed = subscribe(&same);
        assert!(matches!(event(&mut failed), Event::ProducerFailed { .. }));
        until(&mut failed, |client| client.consumer().is_ready().then_some(()));
        leave(failed);
        process(&mut first, 10..20);

        let (mut first, mut other) = primary(options, "other", Some("one"));
        other.transactional_id = Some("another".into());
        assert_rejected(&mut subscribe(&other));
        process(&mut first, 10..20);
    }]);
}
