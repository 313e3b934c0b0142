//! Scripted scenarios for claims.

use super::polling_tests::assert_ends;
use crate::cluster::client::Client;
use crate::cluster::partition_view::PartitionView;
use crate::cluster::plan::CLIENT_PORT;
use crate::cluster::polling::claims::{TOPIC, create_topic};
use crate::cluster::{Cluster, reassign, topics};
use crate::failover::mutants::assert_caught;
use crate::session_driver::SessionDriver;
use futures_util::future::{Either, join, join_all, select};
use millrace_client::{Error, Event, Options, Outcome, Producer, ProducerRecord, TopicPartition};
use protocol::ErrorCode;
use protocol::messages::BrokerId;
use runtime::Mutant;
use runtime::sim::{NetworkFaults, NodeHandle};
use runtime::time::{Instant, sleep, wall_clock_ms};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than a new leader waits for a holder.
const SETTLING_TIME: Duration = Duration::from_secs(6);

struct Writer {
    driver: SessionDriver,
    partition: TopicPartition,
}

impl Writer {
    async fn connect(cluster: &Cluster, transactional_id: Option<&str>) -> Writer {
        let addresses = cluster.nodes.iter().map(|it| SocketAddr::new(it.ip(), CLIENT_PORT));
        let mut options =
            Options::new(Vec::from_iter(addresses.map(|it| it.to_string())).join(","));
        options.transactional_id = transactional_id.map(str::to_owned);
        let mut driver = SessionDriver::new(options).unwrap();
        let partition = driver.session.topic(TOPIC).unwrap().partition(0);

        let mut writer = Writer { driver, partition };
        writer.producer().warm_up(partition.topic).unwrap();
        while !writer.producer().is_ready() {
            writer.poll().await;
        }
        writer
    }

    /// A writer that has asked for the claim.
    async fn waiting(cluster: &Cluster) -> Writer {
        let mut writer = Writer::connect(cluster, None).await;
        let partition = writer.partition;
        writer.producer().wait_for_claim(partition, TIMEOUT).unwrap();
        writer
    }

    async fn holding(cluster: &Cluster) -> Writer {
        let mut writer = Writer::waiting(cluster).await;
        writer.claimed().await;
        writer
    }

    fn producer(&mut self) -> Producer<'_> {
        self.driver.session.producer(wall_clock_ms())
    }

    async fn poll(&mut self) {
        self.driver.wait(Instant::now() + POLL_INTERVAL).await;
    }

    fn next_event(&mut self) -> Option<Event> {
        let is_notice = |it: &Event| {
            use Event::{ConnectionFailed, TopicRecreated, TopicUnavailable};
            matches!(it, ConnectionFailed { .. } | TopicRecreated { .. } | TopicUnavailable { .. })
        };
        std::iter::from_fn(|| self.driver.session.next_event()).find(|it| !is_notice(it))
    }

    async fn event(&mut self) -> Event {
        loop {
            if let Some(event) = self.next_event() {
                return event;
            }
            self.poll().await;
        }
    }

    async fn claimed(&mut self) -> i64 {
        match self.event().await {
            Event::Claimed { end_offset, .. } => end_offset,
            event => panic!("{event:?}"),
        }
    }

    async fn write(&mut self) -> Result<i64, Error> {
        let record = ProducerRecord::to(self.partition.topic).partition(0).value(b"entry");
        self.producer().send(record)?;
        loop {
            self.poll().await;
            match self.producer().next_delivery().map(|it| it.outcome) {
                Some(Outcome::Written { offset, .. }) => return Ok(offset.unwrap()),
                Some(Outcome::NotWritten(error) | Outcome::Unknown(error)) => return Err(error),
                None => {}
            }
        }
    }
}

/// Runs `work` while the writers poll. None of them may get or lose a claim.
async fn while_polling<T>(writers: &mut [&mut Writer], work: impl Future<Output = T>) -> T {
    let polls = join_all(writers.iter_mut().map(async |writer| {
        let event = writer.event().await;
        panic!("the claim has moved: {event:?}");
    }));
    match select(pin!(work), polls).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => unreachable!("a poll ends only with a panic"),
    }
}

async fn start(cluster: &Rc<Cluster>) {
    cluster.world.set_network(NetworkFaults::default());
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    create_topic(cluster).await;
}

async fn leader(cluster: &Rc<Cluster>) -> usize {
    let view = PartitionView::from_leader(&mut Client::new(cluster), &(TOPIC.to_owned(), 0)).await;
    view.leader.unwrap()
}

/// The holder stays idle, and the log empty, so only the claim itself can carry the holder over.
async fn keep_through(cluster: &Rc<Cluster>, faults: impl Future<Output = ()>) {
    start(cluster).await;
    let mut holder = Writer::holding(cluster).await;
    let mut standby = while_polling(&mut [&mut holder], Writer::waiting(cluster)).await;

    while_polling(&mut [&mut holder, &mut standby], faults).await;
    while_polling(&mut [&mut holder, &mut standby], sleep(SETTLING_TIME)).await;
    assert_eq!(holder.write().await, Ok(0));

    drop(holder);
    assert_eq!(standby.claimed().await, 1);
}

async fn change_leaders(cluster: Rc<Cluster>) {
    let faults = async {
        let first = leader(&cluster).await;
        cluster.nodes[first].power_cut();
        sleep(SETTLING_TIME).await;
        cluster.start(first);
        sleep(SETTLING_TIME).await;

        let second = &cluster.nodes[leader(&cluster).await];
        second.pause();
        sleep(SETTLING_TIME).await;
        second.resume();

        let third = leader(&cluster).await;
        for other in (0..cluster.nodes.len()).filter(|other| *other != third) {
            cluster.world.cut(&cluster.nodes[third], &cluster.nodes[other]);
        }
        sleep(SETTLING_TIME).await;
        cluster.world.heal_all();
    };
    keep_through(&cluster, faults).await;
}

async fn restart_all_nodes(cluster: Rc<Cluster>) {
    let faults = async {
        for end in [NodeHandle::power_cut, NodeHandle::stop] {
            cluster.nodes.iter().for_each(end);
            join_all(cluster.nodes.iter().map(NodeHandle::ended)).await;
            (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
            sleep(SETTLING_TIME).await;
        }
    };
    keep_through(&cluster, faults).await;
}

/// The last replica has got the claim only by a copy.
async fn move_between_nodes(cluster: Rc<Cluster>) {
    let moves = async {
        let (mut client, at) = (Client::new(&cluster), (TOPIC.to_owned(), 0));
        for node in [0, 1, 2] {
            let replicas = Some(vec![BrokerId(node as i32 + 1)]);
            while reassign::send_request(&mut client, &at, replicas.clone()).await
                != Some(ErrorCode::None)
            {
                sleep(POLL_INTERVAL).await;
            }
            while PartitionView::from_leader(&mut client, &at).await.replicas != [node] {
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    keep_through(&cluster, moves).await;
}

async fn pass_the_claim_on(cluster: Rc<Cluster>) {
    start(&cluster).await;
    let mut frozen = Writer::holding(&cluster).await;
    let mut second = while_polling(&mut [&mut frozen], Writer::waiting(&cluster)).await;
    while_polling(&mut [&mut frozen, &mut second], sleep(3 * TIMEOUT)).await;
    let partition = frozen.partition;

    let frozen_at = Instant::now();
    assert_eq!(second.claimed().await, 0);
    let took = frozen_at.elapsed();
    assert!(TIMEOUT * 8 / 10 < took && took < TIMEOUT * 15 / 10, "a takeover after {took:?}");

    // The successor has written nothing, and is gone.
    second.producer().release_claim(partition).unwrap();
    assert_eq!(second.write().await, Err(Error::ClaimNotHeld));
    while !second.producer().is_idle() {
        second.poll().await;
    }
    assert_eq!(frozen.write().await, Err(Error::ClaimNotHeld));
    assert!(matches!(frozen.event().await, Event::ClaimLost { error: Error::ClaimNotHeld, .. }));

    second.producer().expect_offset(partition, 0).unwrap();
    assert_eq!(second.write().await, Ok(0), "a partition without a holder takes any writer");
    frozen.producer().wait_for_claim(partition, TIMEOUT).unwrap();
    assert_eq!(frozen.claimed().await, 1);
    let code = second.write().await.unwrap_err().code().unwrap();
    assert_eq!(code.name(), Some("PRODUCER_FENCED"));

    second.producer().claim(partition, 60 * TIMEOUT).unwrap();
    assert_eq!(second.claimed().await, 1);
    assert_eq!(second.producer().claimed_offset(partition), Some(1));
    assert!(matches!(frozen.event().await, Event::ClaimLost { .. }));

    // Only the closed connection ends this claim within the scenario's time.
    frozen.producer().wait_for_claim(partition, TIMEOUT).unwrap();
    drop(second);
    assert_eq!(frozen.claimed().await, 1);
    assert_eq!(frozen.write().await, Ok(1));
}

async fn poll_rarely(cluster: Rc<Cluster>) {
    start(&cluster).await;
    let mut holder = Writer::holding(&cluster).await;
    let mut standby = while_polling(&mut [&mut holder], Writer::waiting(&cluster)).await;
    for _ in 0..8 {
        while_polling(&mut [&mut standby], sleep(TIMEOUT * 7 / 10)).await;

        // One poll: no time passes, but a simulated read may return only a part of a response.
        for _ in 0..8 {
            holder.driver.wait(Instant::now()).await;
        }
    }

    assert_eq!(holder.write().await, Ok(0));
}

async fn step_down_and_die(cluster: Rc<Cluster>) {
    start(&cluster).await;
    let mut first = Writer::holding(&cluster).await;
    let mut second = while_polling(&mut [&mut first], Writer::waiting(&cluster)).await;
    while_polling(&mut [&mut first, &mut second], sleep(TIMEOUT)).await;

    let partition = first.partition;
    first.producer().release_claim(partition).unwrap();
    first.producer().wait_for_claim(partition, 600 * TIMEOUT).unwrap();
    while_polling(&mut [&mut first], second.claimed()).await;
    drop(second);
    first.claimed().await;

    // The holder's timeout outlasts the scenario.
    drop(first);
    sleep(SETTLING_TIME).await;
    cluster.nodes[leader(&cluster).await].power_cut();
    Writer::holding(&cluster).await;
}

/// The new topic ends at offset 0, as the writers expect.
async fn recreate_the_topic(cluster: Rc<Cluster>) {
    start(&cluster).await;
    let mut conditional = Writer::connect(&cluster, None).await;
    let partition = conditional.partition;
    conditional.producer().expect_offset(partition, 0).unwrap();
    let mut holder = Writer::holding(&cluster).await;

    topics::delete(&mut Client::new(&cluster), TOPIC).await.unwrap();
    create_topic(&cluster).await;
    for writer in [&mut conditional, &mut holder] {
        let written = writer.write().await;
        assert!(written.is_err(), "the new topic has got a record of the old one");
    }
    assert!(matches!(holder.event().await, Event::ClaimLost { .. }));

    holder.producer().wait_for_claim(partition, TIMEOUT).unwrap();
    assert_eq!(holder.claimed().await, 0);
    assert_eq!(holder.write().await, Ok(0));
}

async fn claim_beside_transactions(cluster: Rc<Cluster>) {
    start(&cluster).await;
    let mut transactional = Writer::connect(&cluster, Some("other")).await;
    transactional.producer().begin_transaction().unwrap();
    assert_eq!(transactional.write().await, Ok(0));

    let mut holder = Writer::waiting(&cluster).await;
    while_polling(&mut [&mut holder], sleep(TIMEOUT)).await;
    transactional.producer().commit_transaction().unwrap();
    let (event, end) = join(transactional.event(), holder.claimed()).await;
    assert_eq!((event, end), (Event::TransactionCommitted, 2), "the end follows the marker");

    let rejected = async {
        transactional.producer().begin_transaction().unwrap();
        assert!(transactional.write().await.is_err());
        transactional.producer().abort_transaction().unwrap();
        assert!(matches!(transactional.event().await, Event::TransactionAborted { .. }));
        sleep(TIMEOUT).await;
    };
    while_polling(&mut [&mut holder], rejected).await;
    assert_eq!(holder.write().await, Ok(2), "a rejected transaction leaves no marker");
}

#[test]
fn an_idle_holder_keeps_its_claim_through_power_cuts_freezes_and_splits_of_leaders() {
    let scenario = || assert_ends(change_leaders);
    scenario();
    assert_caught(Mutant::ClaimNotReplicated, "the claim has moved", scenario);
}

#[test]
fn a_claim_survives_a_power_cut_and_a_stop_of_all_nodes() {
    let scenario = || assert_ends(restart_all_nodes);
    scenario();
    assert_caught(Mutant::ClaimNotStored, "the claim has moved", scenario);
}

#[test]
fn a_claim_follows_its_partition_to_other_nodes() {
    let scenario = || assert_ends(move_between_nodes);
    scenario();
    assert_caught(Mutant::ClaimNotStored, "the claim has moved", scenario);
}

#[test]
fn a_claim_passes_on_after_silence_a_release_a_seizure_or_a_disconnection() {
    assert_ends(pass_the_claim_on);
}

#[test]
fn a_holder_keeps_its_claim_with_one_poll_per_timeout() {
    assert_ends(poll_rarely);
}

#[test]
fn a_holder_can_step_down_to_standby_and_no_later_leader_waits_for_a_dead_one() {
    assert_ends(step_down_and_die);
}

#[test]
fn neither_a_claim_nor_an_expected_offset_reaches_a_new_topic_of_the_same_name() {
    assert_ends(recreate_the_topic);
}

#[test]
fn a_claim_waits_for_an_open_transaction_and_keeps_later_ones_out() {
    assert_ends(claim_beside_transactions);
}
