//! A leader or a coordinator that fails under load.

use std::time::Duration;

use millrace_client::{Client, Event, Isolation, Options, Outcome, Start};
use protocol::messages::FindCoordinatorResponse;
use protocol::{ApiKey, ApiResponse};

use super::steps::{TIMEOUT, assign_all, create, event, next_number, open, read, send, until};

/// Uses the empty topic `failover`. `fail` is given the leader's id. The timeouts are so long that
/// only suspicion can end a silence.
pub fn nothing_is_lost_doubled_or_reordered(options: &Options, fail: impl FnOnce(i32)) {
    const COUNT: u64 = 4000;
    const UNREAD_MAX: u64 = 50;
    let mut options = options.clone();
    options.request_timeout = TIMEOUT + Duration::from_secs(60);
    options.delivery_timeout = options.request_timeout;
    let (mut client, topic) = open(&options, "failover");
    assign_all(&mut client, topic, Start::Earliest);
    let (mut sent, mut written, mut read, mut fail) = (0, 0, 0, Some(fail));
    until(&mut client, |client| {
        while sent < COUNT.min(read + UNREAD_MAX) {
            send(client, topic, sent..sent + 1);
            client.poll().unwrap();
            sent += 1;
            if let Some(fail) = fail.take_if(|_| sent == COUNT / 2) {
                fail(client.cluster().leader(topic.partition(0)).unwrap());
            }
        }
        while let Some(delivery) = client.producer().next_delivery() {
            let Outcome::Written { offset, .. } = delivery.outcome else { panic!("{delivery:?}") };
            assert_eq!((delivery.token, offset), (written, Some(written as i64)));
            written += 1;
        }
        while let Some(number) = next_number(client) {
            assert_eq!(number, read);
            read += 1;
        }
        (written == COUNT && read == COUNT).then_some(())
    });
}

fn coordinator_of_t(client: &mut Client) -> i32 {
    // The key `t`, and the type of transactions.
    client.request(None, ApiKey::FindCoordinator as i16, 1, b"\0\x01t\x01").unwrap();
    let Event::Response { result, .. } = event(client) else { panic!("no response") };
    FindCoordinatorResponse::decode_body(result.unwrap().into(), 1).unwrap().node_id.0
}

/// `fail` is given the coordinator's id, in the middle of a transaction.
pub fn every_transaction_commits(options: &Options, fail: impl FnOnce(i32)) {
    create(options, "atomic", 6, 3);
    let mut options = options.clone();
    (options.transactional_id, options.isolation) = (Some("t".into()), Isolation::ReadCommitted);
    let (mut client, topic) = open(&options, "atomic");
    let mut fail = Some(fail);
    for round in 0..20 {
        client.producer().begin_transaction().unwrap();
        send(&mut client, topic, 20 * round..20 * round + 20);
        if let Some(fail) = fail.take_if(|_| round == 10) {
            fail(coordinator_of_t(&mut client));
        }
        client.producer().commit_transaction().unwrap();
        assert_eq!(event(&mut client), Event::TransactionCommitted, "round {round}");
    }
    assign_all(&mut client, topic, Start::Earliest);
    assert_eq!(read(&mut client, 400), Vec::from_iter(0..400));
}
