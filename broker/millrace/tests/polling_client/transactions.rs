//! Transactions, with offsets and fencing.

use millrace_client::{Client, Event, Isolation, OffsetReset, Options, ProducerRecord, Start};

use super::steps::{assign_all, create, event, open, read, send, until, write};

fn transactional(options: &Options, id: &str) -> Options {
    let mut options = options.clone();
    options.transactional_id = Some(id.into());
    options.isolation = Isolation::ReadCommitted;
    options
}

fn commit(client: &mut Client) {
    client.producer().commit_transaction().unwrap();
    assert_eq!(event(client), Event::TransactionCommitted);
}

fn abort(client: &mut Client) {
    client.producer().abort_transaction().unwrap();
    assert!(matches!(event(client), Event::TransactionAborted { cause: None, .. }));
}

pub fn only_committed_records_are_read(options: &Options) {
    create(options, "outcomes", 3, 1);
    let (mut client, topic) = open(&transactional(options, "outcomes"), "outcomes");
    for round in 0..5 {
        client.producer().begin_transaction().unwrap();
        write(&mut client, topic, 20 * round..20 * round + 20);
        if round % 2 == 0 { commit(&mut client) } else { abort(&mut client) }
    }
    assign_all(&mut client, topic, Start::Earliest);
    assert!(read(&mut client, 60).into_iter().eq((0..20).chain(40..60).chain(80..100)));
}

pub fn offsets_are_committed_with_their_transaction(options: &Options) {
    let (mut writer, input) = create(options, "input", 1, 1);
    write(&mut writer, input, 0..30);
    create(options, "output", 1, 1);
    let mut options = transactional(options, "copier");
    options.group_id = Some("copiers".into());
    options.offset_reset = OffsetReset::Earliest;
    let (mut client, output) = open(&options, "output");
    let input = client.topic("input").unwrap();
    client.consumer().subscribe(&[input]).unwrap();
    assert!(matches!(event(&mut client), Event::Assigned { .. }));
    for commits in [true, false, true, false, true] {
        client.producer().begin_transaction().unwrap();
        for _ in 0..10 {
            until(&mut client, |client| {
                let (mut producer, mut consumer) = client.split();
                let value = consumer.next_record().unwrap()?.value.unwrap();
                Some(producer.send(ProducerRecord::to(output).value(value)).unwrap())
            });
        }
        let offsets = client.consumer().offsets().unwrap();
        client.producer().send_offsets(offsets).unwrap();
        client.flush(super::steps::TIMEOUT).unwrap();
        if commits {
            commit(&mut client)
        } else {
            abort(&mut client)
        }
        client.consumer().seek(input.partition(0), Start::Committed).unwrap();
    }
    options.transactional_id = None;
    let (mut reader, output) = open(&options, "output");
    assign_all(&mut reader, output, Start::Earliest);
    assert!(read(&mut reader, 30).into_iter().eq(0..30));
}

pub fn a_successor_fences_a_producer(options: &Options) {
    create(options, "fenced", 1, 1);
    let options = transactional(options, "fenced");
    let (mut old, topic) = open(&options, "fenced");
    old.producer().begin_transaction().unwrap();
    write(&mut old, topic, 0..5);

    let (mut new, same) = open(&options, "fenced");
    new.producer().begin_transaction().unwrap();
    send(&mut new, same, 5..10);
    commit(&mut new);

    send(&mut old, topic, 10..15);
    old.producer().commit_transaction().unwrap();
    let Event::ProducerFailed { error, .. } = event(&mut old) else { panic!("not fenced") };
    assert_eq!(old.producer().begin_transaction(), Err(error));
    assign_all(&mut new, same, Start::Earliest);
    assert!(read(&mut new, 5).into_iter().eq(5..10));
}
