//! The cluster of a scripted loss, the steps of a script, and the checks.

use super::super::client::Client;
use super::super::coordinated::Coordinated;
use super::super::lost_replicas::operator;
use super::super::partition_view::{LATEST, PartitionView};
use super::super::plan::Topic;
use super::super::transactional::{Stopped, TransactionalProducer};
use super::super::{Cluster, TopicPartition, faults, reassign, single_records, voters};
use checker::{OpKind, Outcome};
use futures_util::future::join;
use protocol::messages::BrokerId;
use record::{AbortFilter, Records};
use runtime::time::{sleep, timeout};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

pub const NODES: usize = 5;
pub const VOTERS: usize = 3;
const LOST: [usize; 2] = [3, 4];
/// The transactional id and the group. It belongs to partition 0 of both internal topics.
const ID: &str = "t";
const TOPIC: &str = "data";
const SETTINGS: &str =
    "transaction.state.log.num.partitions=2\nleader.imbalance.check.interval.seconds=1\n";
/// Longer than a scenario, so that no timeout ends a transaction that the settlement has missed.
const TIMEOUT_MS: i32 = 900_000;
/// Long enough for markers to be written, and for followers to have everything.
const PAUSE: Duration = Duration::from_millis(300);
/// A node that has not reached its disk operation by then is killed.
const CRASH_TIMEOUT: Duration = Duration::from_secs(10);

/// Where the replicas of a partition are.
#[derive(Clone, Copy, PartialEq)]
pub enum Place {
    /// On the nodes that remain.
    Intact,
    /// On the nodes that are lost, and the survivor.
    Exposed,
    /// Only on the nodes that are lost.
    Doomed,
}

/// Partition 1 is always intact.
pub struct Layout {
    /// Of partition 0, and of the group's offsets.
    pub first: Place,
    pub coordinator: Place,
}

#[derive(Clone, Copy)]
pub enum Operator {
    Recovers,
    ElectsAll,
    ElectsPartition,
    ElectsCoordinator,
}

/// What one transaction wrote.
#[derive(Debug, Default)]
struct Written {
    /// By value: the partition, and whether the record survives.
    records: BTreeMap<u64, (i32, bool)>,
    /// The group's offset, if that survives.
    offset: Option<i64>,
    is_committed: bool,
}

pub struct Stage {
    cluster: Rc<Cluster>,
    layout: Layout,
    bumps_epoch: bool,
    survivor: usize,
    /// What is written to an exposed partition now will be lost.
    is_cut_off: bool,
    /// The last one is open.
    transactions: Vec<Written>,
}

fn data(index: i32) -> TopicPartition {
    (TOPIC.to_owned(), index)
}

fn offsets(index: i32) -> TopicPartition {
    ("__consumer_offsets".to_owned(), index)
}

fn coordinator(index: i32) -> TopicPartition {
    ("__transaction_state".to_owned(), index)
}

fn start(cluster: &Cluster, index: usize) {
    cluster.start_with(index, |properties| properties + SETTINGS);
}

impl Stage {
    /// Starts the nodes, with clocks that differ, and places the partitions.
    pub async fn set(
        cluster: &Rc<Cluster>,
        layout: Layout,
        bumps_epoch: bool,
    ) -> Result<Stage, String> {
        for (index, node) in cluster.nodes.iter().enumerate() {
            node.set_clock(cluster.below(600) as i64 - 300, 0);
            start(cluster, index);
        }
        let mut client = Client::new(cluster);
        client
            .create_configured(TOPIC, Topic { partitions: 2, replication: 3 }, Vec::new())
            .await?;
        // These create the internal topics.
        let producer = TransactionalProducer::init_with(cluster, ID, bumps_epoch).await;
        producer.map_err(failed)?.committed_offset(&data(0)).await.map_err(failed)?;
        let controller = loop {
            match voters::describe(&mut client, 0).await {
                Ok(quorum) if quorum.leader_id.0 > 0 => break quorum.leader_id.0 as usize - 1,
                _ => sleep(PAUSE).await,
            }
        };
        // Cutting it off then fences no node, and takes no leader from its followers.
        let (survivor, third) = ((controller + 1) % VOTERS, (controller + 2) % VOTERS);
        let replicas = |place, [leader, follower]: [usize; 2]| match place {
            Place::Intact => vec![controller, third, survivor],
            Place::Exposed => vec![leader, follower, survivor],
            Place::Doomed => vec![leader, follower],
        };
        for at in [data(1), offsets(1), coordinator(1)] {
            place(&mut client, &at, &replicas(Place::Intact, LOST)).await;
        }
        for at in [data(0), offsets(0)] {
            place(&mut client, &at, &replicas(layout.first, LOST)).await;
        }
        place(&mut client, &coordinator(0), &replicas(layout.coordinator, [LOST[1], LOST[0]]))
            .await;
        let (cluster, transactions) = (cluster.clone(), vec![Written::default()]);
        Ok(Stage { cluster, layout, bumps_epoch, survivor, is_cut_off: false, transactions })
    }

    /// A new instance of the producer.
    pub async fn producer(&self) -> Result<TransactionalProducer, String> {
        self.cluster.last_missing.replace("a producer initializes".to_owned());
        let Stage { cluster, bumps_epoch, .. } = self;
        let producer =
            TransactionalProducer::init_with_timeout(cluster, ID, *bumps_epoch, TIMEOUT_MS);
        producer.await.map_err(failed)
    }

    fn open(&mut self) -> &mut Written {
        self.transactions.last_mut().expect("one is always open")
    }

    fn survives(&self, index: i32) -> bool {
        !self.is_cut_off || index != 0 || self.layout.first == Place::Intact
    }

    pub async fn write(
        &mut self,
        producer: &mut TransactionalProducer,
        index: i32,
    ) -> Result<(), String> {
        let (cluster, survives) = (self.cluster.clone(), self.survives(index));
        cluster.last_missing.replace(format!("a producer writes to partition {index}"));
        let (op, first) =
            (cluster.begin(cluster.process(), OpKind::Transaction), cluster.next_value.get());
        let sent = producer.send(op, &data(index)).await;
        cluster.end(op, Outcome::Info);
        self.open()
            .records
            .extend((first..cluster.next_value.get()).map(|it| (it, (index, survives))));
        sent.map_err(failed)
    }

    /// Writes to both partitions, and commits an offset of the group.
    pub async fn write_all(&mut self, producer: &mut TransactionalProducer) -> Result<(), String> {
        self.write(producer, 0).await?;
        self.write(producer, 1).await?;
        let offset = self.transactions.len() as i64;
        self.open().offset = self.survives(0).then_some(offset);
        producer.commit_offset(&data(0), offset).await.map_err(failed)
    }

    pub async fn end(
        &mut self,
        producer: &mut TransactionalProducer,
        commits: bool,
    ) -> Result<(), String> {
        producer.end(commits).await.map_err(failed)?;
        self.open().is_committed = commits;
        self.transactions.push(Written::default());
        sleep(Duration::from_millis(self.cluster.below(50))).await;
        Ok(())
    }

    /// Writes records outside of transactions, which a search for markers has to pass.
    pub async fn add_traffic(&self, index: i32, records: usize, bytes: usize) {
        let (mut client, value) = (operator::client(&self.cluster, &LOST), vec![0; bytes]);
        for _ in 0..records {
            single_records::write(&mut client, &data(index), b"key", Some(&value)).await;
        }
    }

    /// The open transaction cannot be committed any longer.
    pub async fn expect_fenced(
        &mut self,
        producer: &mut TransactionalProducer,
    ) -> Result<(), String> {
        self.cluster.last_missing.replace("the old producer commits".to_owned());
        let is_committed = producer.end(true).await.is_ok();
        self.cluster.violations.borrow_mut().retain(|it| !it.contains("InvalidProducerIdMapping"));
        self.transactions.push(Written::default());
        if is_committed { Err("the old producer has committed".to_owned()) } else { Ok(()) }
    }

    /// Keeps an exposed coordinator's markers from the exposed partitions, until the next cut.
    pub fn hold_markers(&self) {
        self.cluster.world.cut(&self.cluster.nodes[LOST[0]], &self.cluster.nodes[LOST[1]]);
    }

    pub async fn cut_off_survivor(&mut self) {
        let Cluster { nodes, .. } = &*self.cluster;
        sleep(PAUSE).await;
        self.cluster.world.heal_all();
        LOST.iter().for_each(|lost| self.cluster.world.cut(&nodes[*lost], &nodes[self.survivor]));
        self.is_cut_off = true;
    }

    pub async fn lose(&mut self) {
        sleep(PAUSE).await;
        LOST.iter().for_each(|lost| self.cluster.nodes[*lost].power_cut());
        for lost in LOST {
            self.cluster.nodes[lost].ended().await;
        }
        self.cluster.world.heal_all();
        self.is_cut_off = false;
    }

    pub fn return_lost_nodes(&self) {
        LOST.iter().for_each(|lost| start(&self.cluster, *lost));
    }

    /// Checks that the plan lists these partitions, each with whether its transaction commits and
    /// whether that is proven, and executes it.
    pub async fn recover(&self, expected: &[(i64, bool, bool)]) -> Result<(), String> {
        let mut client = operator::client(&self.cluster, &LOST);
        let plan = loop {
            match operator::ask(&mut client, &LOST, false).await {
                (0, plan) => break plan,
                (_, report) => _ = self.cluster.last_missing.replace(report.to_string()),
            }
            sleep(PAUSE).await;
        };
        let rows = plan["transactions"].as_array().into_iter().flatten();
        let row = |it: &Value| {
            (
                it["partition"].as_i64().unwrap_or(-1),
                it["outcome"] == "commit",
                it["decided"] == true,
            )
        };
        let listed = BTreeSet::from_iter(rows.filter(|it| it["topic"] == TOPIC).map(row));
        if !listed.iter().eq(expected) {
            return Err(format!("the plan should list {expected:?}: {plan}"));
        }
        self.operate(Operator::Recovers).await;
        Ok(())
    }

    /// Continues partitions while a node crashes, and waits until they have leaders.
    pub async fn operate(&self, operator: Operator) {
        let (cluster, mut client) = (&self.cluster, operator::client(&self.cluster, &LOST));
        let partitions = match operator {
            Operator::Recovers | Operator::ElectsAll => vec![data(0), coordinator(0), offsets(0)],
            Operator::ElectsPartition => vec![data(0)],
            Operator::ElectsCoordinator => vec![coordinator(0)],
        };
        let operate = async {
            if let Operator::Recovers = operator {
                operator::recover(cluster.clone(), LOST.to_vec()).await;
            }
            for at in partitions {
                if !matches!(operator, Operator::Recovers) {
                    operator::elect(cluster.clone(), LOST.to_vec(), at.clone()).await;
                }
                cluster.last_missing.replace(format!("{at:?} has no leader"));
                PartitionView::from_leader(&mut client, &at).await;
            }
        };
        join(operate, self.crash_a_node()).await;
    }

    async fn crash_a_node(&self) {
        let cluster = &self.cluster;
        let index = if cluster.below(2) == 0 {
            self.survivor
        } else {
            cluster.below(VOTERS as u64) as usize
        };
        let node = &cluster.nodes[index];
        node.crash_at_disk_operation(1 + cluster.below(40), faults::any_crash(cluster));
        if timeout(CRASH_TIMEOUT, node.ended()).await.is_err() {
            node.kill();
            node.ended().await;
        }
        sleep(Duration::from_millis(cluster.below(5_000))).await;
        node.with_disk(|disk| disk.clear_rules());
        start(cluster, index);
    }

    /// Compares what `read_committed` clients get with the outcomes of the transactions.
    pub async fn check(&self) -> Result<(), String> {
        let committed = || self.transactions.iter().filter(|it| it.is_committed);
        let mut client = operator::client(&self.cluster, &LOST);
        // The markers of the last transaction may still be on their way.
        sleep(PAUSE).await;
        for index in [0, 1] {
            let records = committed().flat_map(|it| &it.records);
            let surviving = records.filter(|(_, at)| **at == (index, true));
            let expected: Vec<u64> = surviving.map(|(value, _)| *value).collect();
            let read = read_committed(&mut client, &data(index)).await;
            if read != expected {
                return Err(format!("partition {index} has {read:?} of {:?}", self.transactions));
            }
        }
        self.cluster.last_missing.replace("the group's offset is unstable".to_owned());
        let mut group = Coordinated::new(&self.cluster, ID);
        let offset = loop {
            let fetched = group.committed(&[data(0)]).await;
            if let Some(offsets) = fetched.map_err(|error| format!("OffsetFetch: {error:?}"))? {
                break offsets[0];
            }
        };
        match committed().filter_map(|it| it.offset).next_back() == Some(offset) {
            true => Ok(()),
            false => Err(format!("the group is at {offset} after {:?}", self.transactions)),
        }
    }
}

fn failed(_: Stopped) -> String {
    "the producer was stopped".to_owned()
}

/// Reassigns a partition, and waits until the first of its replicas leads it.
async fn place(client: &mut Client, at: &TopicPartition, replicas: &[usize]) {
    let ids: Vec<BrokerId> = replicas.iter().map(|node| BrokerId(*node as i32 + 1)).collect();
    loop {
        let view = PartitionView::from_leader(client, at).await;
        client.cluster.last_missing.replace(format!("{at:?} is not on {replicas:?}: {view:?}"));
        if view.replicas == replicas
            && view.leader == Some(replicas[0])
            && view.isr.len() == ids.len()
        {
            return;
        } else if view.replicas != replicas && !reassign::is_in_progress(client, 0, at).await {
            reassign::send_request(client, at, Some(ids.clone())).await;
        }
        sleep(PAUSE).await;
    }
}

/// The transactional values that a `read_committed` consumer gets, once no transaction is open.
async fn read_committed(client: &mut Client, at: &TopicPartition) -> Vec<u64> {
    // A former leader that has just restarted serves fetches as a follower, and may lag.
    client.cluster.last_missing.replace(format!("{at:?} has no leader"));
    let end = loop {
        let view = PartitionView::from_leader(client, at).await;
        match view.offset(client, at, LATEST).await {
            Some(end) => break end,
            None => sleep(PAUSE).await,
        }
    };

    let (mut values, mut next) = (Vec::new(), 0);
    loop {
        client.cluster.last_missing.replace(format!("{at:?} is unstable or offline at {next}"));
        let leader = client.leader(at).await;
        let fetched = single_records::fetch(client, leader, -1, at, next).await;
        let fetched = fetched.filter(|it| it.high_watermark >= end);
        let Some(data) = fetched.filter(|it| it.last_stable_offset == it.high_watermark) else {
            client.forget_leaders();
            sleep(PAUSE).await;
            continue;
        };
        if next >= data.high_watermark {
            return values;
        }
        let aborted = data.aborted_transactions.unwrap_or_default().into_iter();
        let mut filter = AbortFilter::new(aborted.map(|it| (it.producer_id.0, it.first_offset)));
        for batch in record::batches(&data.records.unwrap_or_default()).flatten() {
            next = batch.header.next_offset();
            if filter.is_visible(&batch) && batch.header.is_transactional() {
                let records = Records::new(&batch.header, batch.records_bytes()).flatten();
                values.extend(
                    records.filter_map(|it| Some(u64::from_be_bytes(*it.value?.first_chunk()?))),
                );
            }
        }
    }
}
