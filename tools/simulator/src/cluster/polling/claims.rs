//! Feature `claims`: writers race for the claim of one partition, and freeze, release it or die.
//!
//! One claim is *earlier* than another if it was granted before the other was asked for. Checks:
//! - the records of a claim get consecutive offsets from its end, and no offset has two records;
//! - every record of an earlier claim lies before the end of a later one, even if the later holder
//!   writes nothing;
//! - no append fails for its offset, because nothing but the holder moves the end;
//! - after healing, every writer gets the claim and writes.

use super::client::{draw_options, within_ms};
use crate::cluster::client::Client;
use crate::cluster::plan::Topic;
use crate::cluster::{Cluster, Feature};
use crate::session_driver::SessionDriver;
use crate::shared::RETRY_PAUSE;
use futures_util::future::join_all;
use millrace_client::{
    Error, ErrorClass, Event, Outcome, Producer, ProducerRecord, TopicPartition,
};
use runtime::time::{Instant, sleep, timeout, wall_clock_ms};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

pub const TOPIC: &str = "claimed";
const WRITERS: usize = 3;
/// Bounds the cost of a run.
const STEPS_MAX: usize = 250;
const SETUP_TIMEOUT: Duration = Duration::from_secs(90);

/// A claim that a writer has got.
#[derive(Debug)]
struct Grant {
    asked_at: Instant,
    granted_at: Instant,
    /// The offsets of its acknowledged records, from the end that the claim returned.
    written: Range<i64>,
}

struct Writer<'a> {
    cluster: &'a Cluster,
    grants: &'a RefCell<Vec<Grant>>,
    driver: SessionDriver,
    partition: TopicPartition,
    /// Set while it waits for a claim.
    asked_at: Option<Instant>,
    /// The position in `grants` of the claim that it believes to hold.
    holds: Option<usize>,
    written_count: u64,
}

/// Creates the topic, before the faults begin.
pub async fn prepare(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::Claims) {
        return Ok(());
    }
    let created = timeout(SETUP_TIMEOUT, create_topic(cluster)).await;
    created.map_err(|_| "the claimed topic was not created".to_owned())
}

/// Creates [`TOPIC`]. Its config is rejected until the format version is finalized.
pub async fn create_topic(cluster: &Rc<Cluster>) {
    let mut client = Client::new(cluster);
    let configs = vec![("millrace.conditional.append", "allowed".to_owned())];
    let topic = Topic { partitions: 1, replication: 3 };
    while client.create_configured(TOPIC, topic, configs.clone()).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
}

pub async fn run(cluster: Rc<Cluster>) {
    let grants = RefCell::default();
    join_all((0..WRITERS).map(|_| race(&cluster, &grants))).await;

    let grants = grants.into_inner();
    let mut offsets = BTreeSet::new();
    for grant in &grants {
        if !grant.written.clone().all(|offset| offsets.insert(offset)) {
            cluster.violation(format!("{grant:?} has written at an offset of another claim"));
        }
        let is_later = |later: &&Grant| grant.granted_at < later.asked_at;
        let overrun =
            grants.iter().filter(is_later).find(|it| it.written.start < grant.written.end);
        if let Some(later) = overrun {
            cluster.violation(format!("{grant:?} was not fenced by {later:?}"));
        }
    }
}

async fn race(cluster: &Cluster, grants: &RefCell<Vec<Grant>>) {
    let mut writer = Writer::new(cluster, grants);
    for _ in (0..STEPS_MAX).take_while(|_| !cluster.quiet.get()) {
        match cluster.below(40) {
            0 => {
                cluster.mark("a claimant died");
                writer = Writer::new(cluster, grants);
            }
            1..4 => sleep(Duration::from_millis(cluster.below(1_500))).await,
            4..7 => writer.release(),
            7..10 => writer.ask(true),
            _ if writer.holds.is_none() && writer.asked_at.is_none() => writer.ask(false),
            _ => {}
        }

        // After a freeze, this precedes the news that the claim is lost.
        (0..cluster.below(3)).for_each(|_| writer.send());
        let limit = within_ms(cluster, 300);
        while Instant::now() < limit {
            writer.poll(limit).await;
        }
    }

    while !cluster.quiet.get() {
        writer.poll(within_ms(cluster, 250)).await;
    }
    // Where producers are bounded, a partition may reject a new one for minutes.
    let must_write = !cluster.has(Feature::ProducerBound);
    let before = writer.written_count;
    while writer.written_count == before && (must_write || writer.holds.is_none()) {
        if writer.holds.is_none() && writer.asked_at.is_none() {
            writer.ask(false);
        }
        if writer.producer().is_idle() {
            writer.send();
        }
        writer.poll(within_ms(cluster, 250)).await;
    }
    cluster.mark("a claimant recovered after healing");
}

impl<'a> Writer<'a> {
    fn new(cluster: &'a Cluster, grants: &'a RefCell<Vec<Grant>>) -> Writer<'a> {
        let mut driver = SessionDriver::new(draw_options(cluster)).expect("the options are valid");
        let partition = driver.session.topic(TOPIC).expect("the name is valid").partition(0);
        Writer { cluster, grants, driver, partition, asked_at: None, holds: None, written_count: 0 }
    }

    fn producer(&mut self) -> Producer<'_> {
        self.driver.session.producer(wall_clock_ms())
    }

    fn ask(&mut self, seizes: bool) {
        let partition = self.partition;
        let timeout = Duration::from_millis([400, 1_000, 3_000][self.cluster.below(3) as usize]);
        let asked = match seizes {
            true => self.producer().claim(partition, timeout),
            false => self.producer().wait_for_claim(partition, timeout),
        };
        // The topic's metadata may not have arrived.
        if asked.is_ok() {
            self.asked_at = Some(Instant::now());
            self.holds = None;
        }
    }

    fn release(&mut self) {
        let partition = self.partition;
        self.producer().release_claim(partition).expect("the topic is this session's");
        self.asked_at = None;
        self.holds = None;
    }

    fn send(&mut self) {
        let Some(grant) = self.holds else { return };
        let record = ProducerRecord::to(self.partition.topic).partition(0).value(b"entry");
        match self.producer().send(record.token(grant as u64)) {
            Ok(_) | Err(Error::BufferFull) => {}
            Err(error) => self.cluster.violation(format!("a holder cannot send: {error}")),
        }
    }

    async fn poll(&mut self, limit: Instant) {
        self.driver.wait(limit).await;
        while let Some(event) = self.driver.session.next_event() {
            self.on_event(event);
        }
        while let Some(delivery) = self.producer().next_delivery() {
            self.on_outcome(delivery.token as usize, delivery.outcome);
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Claimed { end_offset, .. } => {
                let asked_at = self.asked_at.take().expect("a claim follows a call");
                let mut grants = self.grants.borrow_mut();
                self.holds = Some(grants.len());
                let written = end_offset..end_offset;
                grants.push(Grant { asked_at, granted_at: Instant::now(), written });
                self.cluster.mark("a partition was claimed");
            }
            Event::ClaimLost { error, .. } => {
                if error.class() == ErrorClass::Hopeless {
                    self.cluster.violation(format!("a claim failed: {error}"));
                }
                self.asked_at = None;
                self.holds = None;
                self.cluster.mark("a claim was lost");
            }
            _ => {}
        }
    }

    fn on_outcome(&mut self, grant: usize, outcome: Outcome) {
        let error = match outcome {
            Outcome::Written { offset, .. } => {
                let written = &mut self.grants.borrow_mut()[grant].written;
                if offset != Some(written.end) {
                    self.cluster.violation(format!("a holder wrote {offset:?} after {written:?}"));
                }
                written.end += 1;
                self.written_count += 1;
                return;
            }
            Outcome::NotWritten(error) | Outcome::Unknown(error) => error,
        };

        match error {
            Error::ClaimNotHeld => self.cluster.mark("a former holder was fenced"),
            Error::ConditionFailed { .. } => {
                self.cluster.violation(format!("the end has moved under a claim: {error}"));
            }
            _ => {}
        }
        self.holds.take_if(|held| *held == grant);
    }
}
