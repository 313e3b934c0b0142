//! Test fixture: one shard of a standalone node, whose commit loop the test drives; or two shards,
//! to test the messages between them.

mod lone_node;

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::path::Path;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use config::NodeConfig;
use context::{
    Identity, Message, NodeContext, NodeSetup, OpenedData, Router, ShardContext, Sharded,
};
use local_store::log::Log;
use local_store::wal::Wal;
use metadata::{
    METADATA_SHARD, MetadataRecord, NodeId, PartitionId, PartitionRecord, RaftGroupId, TopicId,
};
use partition::PartitionState;
use raft_group::NoPeers;
use record::{BatchBuilder, ProducerFields};
use runtime::shards::Context;
use runtime::task::Class;

use self::lone_node::LoneNode;
use crate::acks::append_error::AppendError;
use crate::acks::append_part::{AppendPart, Origin};
use crate::partitions::partition::Partition;
use crate::shard::ReplicaShard;
use crate::startup::stream::{read_stream, wal_options};

pub const TOPIC: TopicId = TopicId([7; 16]);
pub const MIB: usize = 1 << 20;

/// A shard that leads two partitions, and its commit loop.
pub struct Bench {
    pub shard: Rc<ReplicaShard>,
    node: Rc<LoneNode>,
    commit: RefCell<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Bench {
    async fn begin(context: Context<Message>, dir: &Path) -> Bench {
        let (shard, node) = empty_shard(context, dir).await;
        let of_loop = shard.clone();
        let commit = async move {
            of_loop.raft.run(&*of_loop.applier, NoPeers).await.unwrap();
        };
        create_topic(&node, shard.shard.count).await;
        let bench = Bench { shard, node, commit: RefCell::new(Box::pin(commit)) };
        bench.run_until(|| bench.leads(0) && bench.leads(1)).await;
        bench
    }

    /// Applies these records as one metadata entry and publishes the image.
    pub async fn change(&self, records: &[MetadataRecord]) {
        self.node.change(records).await;
    }

    /// Sets the topic's `millrace.conditional.append`.
    pub async fn set_conditional_append(&self, mode: &str) {
        let key = "millrace.conditional.append".into();
        let changes = vec![metadata::ConfigChange { key, value: Some(mode.into()) }];
        let resource = metadata::ConfigResource::Topic(TOPIC);
        self.change(&[MetadataRecord::AlterConfig { resource, changes }]).await;
    }

    /// Appends one record with this timestamp to a partition, and returns when it is committed.
    pub async fn write(&self, index: i32, timestamp: i64) {
        self.write_value(index, timestamp, b"v").await;
    }

    /// Like [`Bench::write`], with this value.
    pub async fn write_value(&self, index: i32, timestamp: i64, value: &[u8]) {
        let mut batch = BatchBuilder::new();
        batch.push(timestamp, None, Some(value), &[]).unwrap();
        let records = Bytes::copy_from_slice(batch.finish().unwrap());
        let id = PartitionId { topic: TOPIC, index };
        let part = AppendPart { slot: 0, partition: id, records, missing: None };
        let origin = Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE };
        let (_, response) = self.shard.appender.append(vec![part], origin, None).await.remove(0);
        let offset = response.unwrap().base_offset.0;
        let partition = self.shard.partitions.get(id).unwrap();
        self.run_until(|| partition.state.borrow().high_watermark() > offset).await;
    }

    /// Appends one record of producer 7 to partition 0; returns its offset or the error.
    pub async fn append_sequence(&self, base_sequence: i32) -> Result<i64, AppendError> {
        let fields = ProducerFields { producer_id: 7, producer_epoch: 0, base_sequence };
        let mut batch = BatchBuilder::new().producer(fields);
        batch.push(1_000, None, Some(b"v"), &[]).unwrap();
        let records = Bytes::copy_from_slice(batch.finish().unwrap());
        let partition = PartitionId { topic: TOPIC, index: 0 };
        let part = AppendPart { slot: 0, partition, records, missing: None };
        let origin = Origin::Client { api_version: 9, all: true, sender: crate::Sender::NODE };
        let (_, response) = self.shard.appender.append(vec![part], origin, None).await.remove(0);
        response.map(|appended| appended.base_offset.0).map_err(|rejected| rejected.error)
    }

    pub fn leads(&self, index: i32) -> bool {
        let partition = self.shard.partitions.get(PartitionId { topic: TOPIC, index });
        partition.is_some_and(|partition| partition.state.borrow().leads())
    }

    /// Makes the node part of a cluster whose other nodes are offline, and completes its startup.
    pub fn join_a_cluster(&self) {
        self.shard.membership.set_registered();
        self.shard.checkpointer.drop_carried();
    }

    /// Runs the commit loop until the condition holds.
    pub async fn run_until(&self, is_so: impl Fn() -> bool) {
        while !is_so() {
            poll_fn(|cx| {
                let _ = self.commit.borrow_mut().as_mut().poll(cx);
                Poll::Ready(())
            })
            .await;
            runtime::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Runs the commit loop until `work` completes.
    pub async fn run_with<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| {
            let _ = self.commit.borrow_mut().as_mut().poll(cx);
            work.as_mut().poll(cx)
        })
        .await
    }
}

/// The segments of a partition, for a test that prepares or inspects them.
pub fn log_of(partition: &Partition) -> Rc<Log> {
    partition.log.clone()
}

/// Lets a test delete the records before this offset.
pub struct Before(pub i64);

impl crate::Obsolete for Before {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

impl crate::SpillObsolete for Before {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

/// A transactional batch of producer 7 at offset 0.
pub fn transactional_batch() -> Bytes {
    let producer = ProducerFields { producer_id: 7, producer_epoch: 0, base_sequence: 0 };
    let mut batch = BatchBuilder::new().leader_epoch(0).producer(producer).transactional(true);
    batch.push(0, Some(b"k"), Some(b"v"), &[]).unwrap();
    Bytes::copy_from_slice(batch.finish().unwrap())
}

/// Applies an event to a partition's state, past the parts that would.
pub fn change_state<T>(partition: &Partition, event: impl FnOnce(&mut PartitionState) -> T) -> T {
    event(&mut partition.state.borrow_mut())
}

/// Makes the next read of a partition's flushed batches go to its files.
pub fn evict_cache(partition: &Partition) {
    partition.tail.shrank(change_state(partition, |state| state.evict_cache(usize::MAX)));
}

/// The records that reassign partition 0 to another node.
pub fn reassigned_away() -> Vec<MetadataRecord> {
    let (topic, index, to) = (TOPIC, 0, RaftGroupId(2));
    let partition = PartitionRecord { group: to, epoch_base: 0 };
    vec![
        MetadataRecord::CreateRaftGroup { group: to, voters: vec![NodeId(2)] },
        MetadataRecord::BeginReassignment { topic, index, to, id: 0 },
        MetadataRecord::FinishReassignment { topic, index, partition },
    ]
}

/// A shard that recovers from `dir` and knows no topic.
async fn empty_shard(context: Context<Message>, dir: &Path) -> (Rc<ReplicaShard>, Rc<LoneNode>) {
    let file = format!("node.id=1\nmillrace.extent.min.bytes=262144\nlog.dirs={}", dir.display());
    let (config, _) = NodeConfig::from_properties(&file).unwrap();
    let setup = NodeSetup::load(&config, context.count).unwrap();
    let node = NodeContext::new(config, setup);
    let directory = TopicId([1; 16]);
    let identity = Identity { cluster_id: "c".to_owned(), node_id: 1, directory };
    let data = OpenedData::new(&node, identity, 0);
    let mut stream = read_stream(dir, context.id.0, &node.config, |_| Ok(None)).await.unwrap();
    assert!(stream.reader.next().await.unwrap().is_none());
    let wal = Wal::start(stream.reader, wal_options(&node.config)).await.unwrap();
    let router = Router::new(context.id, context.count, context.mailbox);
    let shard = ReplicaShard::new(ShardContext::new(&router, node, data), wal);
    shard.group_host.keep_recovered(stream.groups).await.unwrap();
    let node = LoneNode::new(&shard);
    (shard, node)
}

/// Creates a topic with two partitions, spread over the shards.
async fn create_topic(node: &LoneNode, shards: usize) {
    let groups = (1..=shards as u64).map(RaftGroupId);
    let mut records: Vec<_> = groups
        .clone()
        .map(|group| MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1)] })
        .collect();
    let partition = |group| PartitionRecord { group, epoch_base: 0 };
    records.push(MetadataRecord::CreateTopic {
        topic: TOPIC,
        name: "t".to_owned(),
        partitions: groups.cycle().take(2).map(partition).collect(),
        configs: vec![("max.message.bytes".to_owned(), (16 * MIB).to_string())],
    });
    node.change(&records).await;
}

/// Runs a test on a shard of its own.
pub fn on_a_shard<F>(test: fn(Bench) -> F)
where
    F: Future<Output = ()> + 'static,
{
    on_a_shard_in(tempfile::tempdir().unwrap().path(), test);
}

/// Runs a test on a shard that recovers the files that an earlier one left in `dir`.
pub fn on_a_shard_in<F>(dir: &Path, test: fn(Bench) -> F)
where
    F: Future<Output = ()> + 'static,
{
    on_a_shard_with(runtime::shards::Options::default(), dir, test);
}

/// Like [`on_a_shard_in`], on a shard with these options.
pub fn on_a_shard_with<F>(options: runtime::shards::Options, dir: &Path, test: fn(Bench) -> F)
where
    F: Future<Output = ()> + 'static,
{
    let (path, done) = (dir.to_path_buf(), Arc::new(AtomicBool::new(false)));
    let finished = done.clone();
    let main = move |context: Context<Message>| {
        let (path, finished) = (path.clone(), finished.clone());
        async move {
            test(Bench::begin(context, &path).await).await;
            finished.store(true, Ordering::Release);
        }
    };
    runtime::shards::run(options, main).unwrap();
    assert!(done.load(Ordering::Acquire));
}

/// Runs a test on the first of two shards. Each owns the partition with its number; nothing is ever
/// committed.
pub fn on_two_shards<F>(test: fn(Rc<ReplicaShard>) -> F)
where
    F: Future<Output = ()> + 'static,
{
    let dir = tempfile::tempdir().unwrap();
    let (path, done) = (dir.path().to_path_buf(), Arc::new(AtomicBool::new(false)));
    let finished = done.clone();
    let main = move |context: Context<Message>| {
        let (path, finished) = (path.clone(), finished.clone());
        async move {
            let (shard, node) = empty_shard(context, &path).await;
            shard.spawn(Class::Latency, |shard| async move { shard.shard.router.receive().await });
            if shard.shard.id != METADATA_SHARD {
                return shard.shard.router.finished().await;
            }
            create_topic(&node, shard.shard.count).await;
            test(shard.clone()).await;
            finished.store(true, Ordering::Release);
            shard.shards().for_each(|to| shard.send_to(to, |there| there.shard.router.finish()));
        }
    };
    runtime::shards::run(runtime::shards::Options { count: 2, ..Default::default() }, main)
        .unwrap();
    assert!(done.load(Ordering::Acquire));
}
