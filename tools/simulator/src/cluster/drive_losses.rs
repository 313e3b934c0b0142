//! A seed with `extent-faults` and `lost-runs`: all nodes crash amid writes, and on each a drive may
//! be out for a while, destroyed, or put back to a snapshot. Records may be gone for good, so this
//! script has checks of its own. For each partition:
//!
//! | its replicas that lost data for good | what must hold |
//! |---|---|
//! | a minority | every replica serves exactly the batches that were sent |
//! | a majority | the leader serves the batches that all replicas had, and the new ones |
//! | any | a fetch fails, or returns the batch that was sent; no offset is reused; an acknowledged batch is on a disk |
//!
//! While the drives are out, each partition with a majority on other drives accepts writes.

use super::client::Client;
use super::drives::{self, Outage};
use super::partition_view::PartitionView;
use super::plan::Topic;
use super::single_records::{fetch, try_append};
use super::{Cluster, TopicPartition, faults, lost_runs};
use futures_util::future::{join, join_all};
use record::{BatchBuilder, ProducerFields};
use runtime::time::{sleep, timeout, wall_clock_ms};
use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// Two for each Raft group of three nodes.
const PARTITIONS: i32 = 6;
const EXTENT_BYTES_MIN: usize = 2_000;
/// No broker changes a batch from this byte on.
const STAMPED_BYTES: usize = 16;
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Several times the timeout of a survey's call.
const LATE_START: Duration = Duration::from_secs(15);
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(20);
const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// What happens to one drive of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Intact,
    Out,
    Destroyed,
    PutBack,
}

/// A partition with one idempotent producer. Each batch has one record, so its sequence number is
/// its offset.
struct Writer {
    cluster: Rc<Cluster>,
    at: TopicPartition,
    replicas: Vec<usize>,
    producer_id: i64,
    sent: RefCell<Vec<Vec<u8>>>,
    acknowledged: Cell<usize>,
    /// The fates of the drives that held its replicas, unless they are intact.
    fates: RefCell<Vec<Fate>>,
}

/// Runs the script on a cluster that has not started.
pub async fn run(cluster: Rc<Cluster>) -> Result<(), String> {
    let fates = [Fate::Intact, Fate::Out, Fate::Out, Fate::Destroyed, Fate::PutBack];
    let fates = Vec::from_iter(cluster.nodes.iter().map(|_| fates[cluster.below(5) as usize]));
    let result = timeout(5 * REPAIR_TIMEOUT, play(&cluster, &fates)).await;
    result.unwrap_or_else(|_| Err("stuck".to_owned())).map_err(|it| format!("{it}: {fates:?}"))
}

fn has_checkpoints(cluster: &Cluster) -> bool {
    cluster.plan.choice("checkpoints", 3) == 0
}

fn start_stopped(cluster: &Cluster, except: Option<usize>) {
    let interval = if has_checkpoints(cluster) { 1_000 } else { 600_000 };
    let settings = format!(
        "millrace.extent.min.bytes={EXTENT_BYTES_MIN}\nmillrace.checkpoint.interval.ms={interval}\n"
    );
    for (index, node) in cluster.nodes.iter().enumerate() {
        if !node.is_running() && except != Some(index) {
            let reshards = cluster.incarnation(index) > 0 && cluster.below(4) == 0;
            cluster.start_shards(index, 1 + usize::from(reshards), |it| it + &settings);
        }
    }
}

async fn play(cluster: &Rc<Cluster>, fates: &[Fate]) -> Result<(), String> {
    start_stopped(cluster, None);
    let writers = create_topics(cluster).await?;
    let write_all = |count| join_all(writers.iter().map(move |writer| writer.write(count)));
    let nodes = || 0..cluster.nodes.len();
    while nodes().any(|index| cluster.follower_extent_bytes(index) == 0) {
        write_all(2).await;
        sleep(SETTLE_TIME).await;
    }
    let dirs = Vec::from_iter(nodes().map(|it| drives::drive_of(cluster, it, &writers[0].at)));
    let back_up = |index: usize| cluster.nodes[index].with_disk(|it| it.back_up(dirs[index]));
    let snapshots = Vec::from_iter(nodes().map(back_up));
    write_all(3).await;
    sleep(SETTLE_TIME).await;
    let replicated = writers[0].acknowledged.get();
    crash_amid_writes(cluster, &writers).await;
    let sent = Vec::from_iter(writers.iter().map(|writer| writer.sent.borrow().len()));

    let mut outages = Vec::new();
    for (index, node) in cluster.nodes.iter().enumerate() {
        let (dir, fate) = (dirs[index], fates[index]);
        for writer in writers.iter().filter(|writer| writer.replicas.contains(&index)) {
            if fate != Fate::Intact && drives::may_depend_on(cluster, index, &writer.at, dir) {
                writer.fates.borrow_mut().push(fate);
            }
        }
        match fate {
            Fate::Intact => {}
            Fate::Out => outages.push(Outage::begin(cluster, index, dir)),
            Fate::Destroyed => node.with_disk(|it| it.delete(Path::new(dir))).expect("mounted"),
            Fate::PutBack => {
                node.with_disk(|it| it.restore(dir, &snapshots[index])).expect("mounted");
            }
        }
    }
    start_in_disorder(cluster).await;
    check_progress(&writers, |writer| writer.fates.borrow().len()).await?;
    for writer in &writers {
        writer.read(&writer.replicas, |_| false).await?;
    }

    for outage in outages {
        drives::end_outage(cluster, Some(outage)).await;
        start_stopped(cluster, None);
    }
    for index in nodes().filter(|index| fates[*index] == Fate::Destroyed) {
        cluster.nodes[index].with_disk(|disk| disk.make_dir(dirs[index])).expect("it is gone");
    }
    for index in nodes() {
        drives::wait_until_redundant(cluster, index).await?;
    }
    check_progress(&writers, Writer::lost_replicas).await?;
    for (writer, sent) in writers.iter().zip(sent) {
        writer.check(replicated..sent).await?;
    }
    Ok(())
}

async fn create_topics(cluster: &Rc<Cluster>) -> Result<Vec<Writer>, String> {
    let (mut client, mut writers) = (Client::new(cluster), Vec::new());
    for (name, replication) in [("replicated", cluster.nodes.len() as i16), ("single", 1)] {
        let topic = Topic { partitions: PARTITIONS, replication };
        client.create_configured(name, topic, Vec::new()).await?;
        for at in (0..PARTITIONS).map(|index| (name.to_owned(), index)) {
            writers.push(Writer {
                cluster: cluster.clone(),
                replicas: PartitionView::from_leader(&mut client, &at).await.replicas,
                at,
                producer_id: client.producer_id().await,
                sent: RefCell::default(),
                acknowledged: Cell::default(),
                fates: RefCell::default(),
            });
        }
    }
    Ok(writers)
}

/// In half of the runs one node is cut off first, too briefly for its peers to notice.
async fn crash_amid_writes(cluster: &Cluster, writers: &[Writer]) {
    if cluster.below(2) == 0 {
        faults::isolate(cluster, cluster.plan.weak_node());
    }
    let writes = join_all(writers.iter().map(|writer| writer.write(8)));
    let _ = timeout(lost_runs::a_few_writes(cluster), writes).await;
    cluster.nodes.iter().for_each(|node| node.crash(faults::any_crash(cluster)));
    for node in &cluster.nodes {
        node.ended().await;
    }
    cluster.world.heal_all();
}

/// One node may start late, and nodes may crash again while they settle their lost runs.
async fn start_in_disorder(cluster: &Cluster) {
    let any_node = || cluster.below(cluster.nodes.len() as u64) as usize;
    if cluster.below(3) == 0 {
        cluster.mark("a voter started long after others had lost a drive");
        start_stopped(cluster, Some(any_node()));
        sleep(LATE_START).await;
    }
    for _ in 0..cluster.below(3) {
        start_stopped(cluster, None);
        sleep(Duration::from_millis(cluster.below(3_000))).await;
        let node = &cluster.nodes[any_node()];
        node.crash_at_disk_operation(1 + cluster.below(40), faults::any_crash(cluster));
        if timeout(SETTLE_TIME, node.ended()).await.is_err() {
            node.crash(faults::any_crash(cluster));
            node.ended().await;
        }
        node.with_disk(|disk| disk.clear_rules());
    }
    start_stopped(cluster, None);
}

/// Writes to all partitions. Those with a minority of `impaired` replicas must accept that.
async fn check_progress(writers: &[Writer], impaired: fn(&Writer) -> usize) -> Result<(), String> {
    let (healthy, others): (Vec<_>, Vec<_>) =
        writers.iter().partition(|it| 2 * impaired(it) < it.replicas.len());
    let required = join_all(healthy.iter().map(|it| timeout(PROGRESS_TIMEOUT, it.write(2))));
    let tried = join_all(others.iter().map(|it| timeout(3 * SETTLE_TIME, it.write(2))));
    match join(required, tried).await.0.iter().position(Result::is_err) {
        Some(nth) => {
            Err(format!("{:?} accepted no write in {PROGRESS_TIMEOUT:?}", healthy[nth].at))
        }
        None => Ok(()),
    }
}

impl Writer {
    fn lost_replicas(&self) -> usize {
        self.fates.borrow().iter().filter(|fate| **fate != Fate::Out).count()
    }

    /// The batch at `offset`, which is made when it is first needed. One in three is small.
    fn batch(&self, offset: usize) -> Vec<u8> {
        let mut sent = self.sent.borrow_mut();
        if offset == sent.len() {
            let (producer_id, base_sequence) = (self.producer_id, offset as i32);
            let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence };
            let value = vec![7; 8 + EXTENT_BYTES_MIN * self.cluster.below(3) as usize];
            let mut batch = BatchBuilder::new().producer(producer);
            batch.push(wall_clock_ms(), None, Some(&value), &[]).expect("it is small");
            sent.push(batch.finish().expect("nothing is compressed").to_vec());
        }
        sent[offset].clone()
    }

    /// Writes batches one by one. The first is a retry if an earlier call was cancelled.
    async fn write(&self, count: usize) {
        let Writer { cluster, at, acknowledged, .. } = self;
        let (mut client, end) = (Client::new(cluster), acknowledged.get() + count);
        while acknowledged.get() < end {
            let (offset, batch) = (acknowledged.get(), self.batch(acknowledged.get()));
            let Some(stored) = try_append(&mut client, at, None, batch.clone()).await else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            if stored != offset as i64 {
                cluster.violation(format!("batch {offset} of {at:?} was stored at {stored}"));
            }
            // A start does not read what a checkpoint covers, and so cannot know of its loss.
            if self.lost_replicas() > 0 && !has_checkpoints(cluster) && !self.is_stored(&batch) {
                cluster.violation(format!("no disk has the acknowledged batch {offset} of {at:?}"));
            }
            acknowledged.set(offset + 1);
            cluster.acknowledged.update(|count| count + 1);
        }
    }

    fn is_stored(&self, batch: &[u8]) -> bool {
        let holds = |file: &[u8]| memchr::memmem::find(file, &batch[STAMPED_BYTES..]).is_some();
        self.cluster.nodes.iter().any(|node| {
            node.with_disk(|disk| {
                let mut files = disk.files("*.log").into_iter().chain(disk.files("*.wal"));
                files.any(|path| disk.inspect(path, holds) == Some(true))
            })
        })
    }

    /// `recent` are the offsets that only some replicas may have had at the crash.
    async fn check(&self, recent: std::ops::Range<usize>) -> Result<(), String> {
        let (lost, replicas) = (self.lost_replicas(), &self.replicas);
        if 2 * lost < replicas.len() {
            return self.read(replicas, |_| true).await;
        }
        if lost < replicas.len() {
            self.cluster.mark("a majority of a partition's replicas lost records for good");
            let leader = Client::new(&self.cluster).leader(&self.at).await;
            self.read(&[leader], |offset| !recent.contains(&offset)).await?;
        } else if lost > 1 {
            self.cluster.mark("all of a partition's replicas lost records for good");
        }
        self.read(replicas, |_| false).await
    }

    /// Fetches each acknowledged batch from each of the `nodes`, and waits for the required ones.
    async fn read(
        &self,
        nodes: &[usize],
        is_required: impl Fn(usize) -> bool,
    ) -> Result<(), String> {
        let (mut client, at) = (Client::new(&self.cluster), &self.at);
        for &node in nodes {
            let (mut offset, mut waited) = (0, Duration::ZERO);
            while offset < self.acknowledged.get() {
                let fetched = fetch(&mut client, node, -1, at, offset as i64).await;
                let records = fetched.and_then(|it| it.records).unwrap_or_default();
                for batch in record::batches(&records) {
                    let is_sent = batch.is_ok_and(|it| {
                        it.header.base_offset == offset as i64
                            && it.bytes()[STAMPED_BYTES..] == self.batch(offset)[STAMPED_BYTES..]
                    });
                    if !is_sent {
                        return Err(format!(
                            "node {node} serves other bytes at {offset} of {at:?}"
                        ));
                    }
                    offset += 1;
                }
                if !records.is_empty() {
                    continue;
                }
                if !is_required(offset) {
                    offset += 1;
                } else if waited < REPAIR_TIMEOUT {
                    sleep(POLL_INTERVAL).await;
                    waited += POLL_INTERVAL;
                } else {
                    return Err(format!("node {node} does not serve {offset} of {at:?}"));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::{Feature, Features, run_with, stubs};

    #[test]
    fn drives_that_are_lost_in_a_crash_cost_only_their_own_records() {
        let has_stub = |seed| {
            let verdict = run_with(seed, Features::of(&[Feature::ExtentFaults, Feature::LostRuns]));
            assert_eq!(verdict.failure, None, "seed {seed}");
            verdict.marks.contains_key(stubs::CREATED)
        };
        assert!((1..=20).any(has_stub));
    }
}
