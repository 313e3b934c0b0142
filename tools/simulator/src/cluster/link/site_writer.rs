//! Writes to one site of the `reversal` feature, and remembers what was acknowledged.

use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::cluster::coordinated::{Coordinated, REQUEST_TIMEOUT};
use crate::cluster::single_records::try_append;
use crate::shared::text;
use protocol::ApiRequest;
use protocol::messages::{EndTxnRequest, InitProducerIdRequest, TransactionalId};
use record::{BatchBuilder, ProducerFields};
use runtime::time::{sleep, wall_clock_ms};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

pub const PARTITIONS: i32 = 2;
const TRANSACTION_TIMEOUT_MS: i32 = 3_000;

/// A committed record whose key no other has.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    pub partition: i32,
    pub offset: i64,
    pub value: String,
}

pub struct SiteWriter {
    cluster: Rc<Cluster>,
    topic: &'static str,
    /// Distinguishes its values and transactional ids from those of other writers.
    name: String,
    has_transactions: bool,
    count: Cell<u64>,
    pub acknowledged: RefCell<Vec<Acknowledged>>,
    pub is_stopped: Cell<bool>,
}

impl SiteWriter {
    pub fn new(
        cluster: &Rc<Cluster>,
        topic: &'static str,
        hop: u64,
        has_transactions: bool,
    ) -> SiteWriter {
        SiteWriter {
            cluster: cluster.clone(),
            topic,
            name: format!("{topic}-{hop}"),
            has_transactions,
            count: Cell::new(0),
            acknowledged: RefCell::default(),
            is_stopped: Cell::new(false),
        }
    }

    /// Writes until it is stopped, also while the topic rejects that.
    pub async fn run(&self) {
        while !self.is_stopped.get() {
            self.write().await;
            sleep(Duration::from_millis(self.cluster.below(2) * self.cluster.below(400))).await;
        }
    }

    /// Attempts one record or one transaction.
    pub async fn write(&self) {
        // A new client, because a topic that was copied again starts with lower leader epochs.
        let mut client = Client::new(&self.cluster);
        let written = match self.has_transactions && self.cluster.below(3) == 0 {
            true => self.transaction(&mut client).await.unwrap_or_default(),
            false => {
                let partition = self.cluster.below(PARTITIONS as u64) as i32;
                self.append(&mut client, partition, None).await.into_iter().collect()
            }
        };
        self.acknowledged.borrow_mut().extend(written);
    }

    fn next_name(&self) -> String {
        format!("{}-{}", self.name, self.count.replace(self.count.get() + 1))
    }

    /// Appends a batch that also has a record which later ones supersede.
    async fn append(
        &self,
        client: &mut Client,
        partition: i32,
        transaction: Option<(&TransactionalId, ProducerFields)>,
    ) -> Option<Acknowledged> {
        let (value, mut batch) = (self.next_name(), BatchBuilder::new());
        if let Some((_, producer)) = transaction {
            batch = batch.producer(producer).transactional(true);
        }
        for key in [value.as_bytes(), b"hot"] {
            batch
                .push(wall_clock_ms(), Some(key), Some(value.as_bytes()), &[])
                .expect("it is small");
        }
        let records = batch.finish().expect("nothing is compressed").to_vec();
        let (at, id) = ((self.topic.to_owned(), partition), transaction.map(|it| it.0.clone()));
        let offset = try_append(client, &at, id, records).await?;
        Some(Acknowledged { partition, offset, value })
    }

    /// The records of a transaction over all partitions, if its commit is acknowledged.
    async fn transaction(&self, client: &mut Client) -> Option<Vec<Acknowledged>> {
        let id = TransactionalId(text(&self.next_name()));
        let mut coordinator = Coordinated::for_transactions(&self.cluster, &id);
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_producer_id((-1).into())
            .with_producer_epoch(-1)
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
        let session = self.call(&mut coordinator, &init, |it| it.error_code).await?;
        let (producer_id, producer_epoch) = (session.producer_id, session.producer_epoch);
        let producer =
            ProducerFields { producer_id: producer_id.0, producer_epoch, base_sequence: 0 };
        let mut written = Vec::new();
        for partition in 0..PARTITIONS {
            written.push(self.append(client, partition, Some((&id, producer))).await?);
        }
        sleep(Duration::from_millis(self.cluster.below(1_000))).await;
        let commits = self.cluster.below(4) > 0;
        let end = EndTxnRequest::default()
            .with_transactional_id(id)
            .with_producer_id(producer_id)
            .with_producer_epoch(producer_epoch)
            .with_committed(commits);
        self.call(&mut coordinator, &end, |it| it.error_code).await?;
        commits.then_some(written)
    }

    async fn call<R: ApiRequest>(
        &self,
        coordinator: &mut Coordinated,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Option<R::Response> {
        while !self.is_stopped.get() {
            if let Some(response) =
                coordinator.send_request(request, REQUEST_TIMEOUT, &code).await.ok()?
            {
                return Some(response);
            }
        }
        None
    }
}
