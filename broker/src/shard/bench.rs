//! Test fixture: one shard of a standalone node, whose commit loop the test drives; or two shards,
//! to test the messages between them.

use std::cell::RefCell;
use std::future::poll_fn;
use std::path::Path;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use config::NodeConfig;
use raft_group::NoPeers;
use record::BatchBuilder;
use rpc::{BadMessage, CallFailure, Handler, HandlerFuture, PeerId};
use runtime::shards::Context;
use runtime::task::{self, Class};
use storage::wal::Wal;

use super::{AppendPart, Applier, METADATA_SHARD, Message, Origin, Router, Shard};
use crate::cluster::Cluster;
use crate::ids::{NodeId, PartitionId, RaftGroupId, TopicId};
use crate::metadata::{MetadataRecord, PartitionRecord, encode_records};
use crate::node::recovery::{read_stream, wal_options};
use crate::node::{Identity, NodeContext};

pub(crate) const TOPIC: TopicId = TopicId([7; 16]);
pub(crate) const MIB: usize = 1 << 20;

/// An RPC handler that ignores messages and rejects calls.
struct NoHandler;

impl Handler for NoHandler {
    fn message(&self, _: PeerId, _: u16, _: Bytes, _: u32) -> Result<(), BadMessage> {
        Ok(())
    }

    fn call(
        &self,
        _: PeerId,
        method: u16,
        _: Bytes,
    ) -> HandlerFuture<Result<Vec<Bytes>, CallFailure>> {
        Box::pin(async move { Err(CallFailure::unknown_method(method)) })
    }
}

/// A shard that leads two partitions, and its commit loop.
pub(crate) struct Bench {
    pub(crate) shard: Rc<Shard>,
    commit: RefCell<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Bench {
    async fn begin(context: Context<Message>, dir: &Path) -> Bench {
        let shard = empty_shard(context, dir).await;
        let of_loop = shard.clone();
        let commit = async move {
            of_loop.raft.run(Applier::new(&of_loop), NoPeers).await.unwrap();
        };
        create_topic(&shard).await;
        let bench = Bench { shard, commit: RefCell::new(Box::pin(commit)) };
        bench.run_until(|| bench.leads(0) && bench.leads(1)).await;
        bench
    }

    /// Applies these records as one metadata entry and publishes the image.
    pub(crate) async fn change(&self, records: &[MetadataRecord]) {
        change(&self.shard, records).await;
    }

    /// Appends one record with this timestamp to a partition, and returns when it is committed.
    pub(crate) async fn write(&self, index: i32, timestamp: i64) {
        let mut batch = BatchBuilder::new();
        batch.push(timestamp, None, Some(b"v"), &[]).unwrap();
        let records = Bytes::copy_from_slice(batch.finish().unwrap());
        let id = PartitionId { topic: TOPIC, index };
        let part = AppendPart { slot: 0, partition: id, records, missing: None };
        let origin = Origin::Client { api_version: 9, all: true };
        let (_, response) = self.shard.append(vec![part], origin, None).await.remove(0);
        let offset = response.unwrap().base_offset;
        let partition = self.shard.partition(id).unwrap();
        self.run_until(|| partition.state.borrow().high_watermark() > offset).await;
    }

    pub(crate) fn leads(&self, index: i32) -> bool {
        let partition = self.shard.partition(PartitionId { topic: TOPIC, index });
        partition.is_some_and(|partition| partition.state.borrow().leads)
    }

    /// Makes the node part of a cluster whose other nodes are offline, and completes its startup.
    pub(crate) fn join_a_cluster(&self) -> Rc<Cluster> {
        let options = rpc::Options::new(1, [1; 16], self.shard.id, 1);
        let cluster = Cluster::new(Rc::new(rpc::Peers::new(options, Rc::new(NoHandler))));
        self.shard.set_cluster(cluster.clone());
        cluster.set_registered();
        self.shard.drop_carried();
        cluster
    }

    /// Runs the commit loop until the condition holds.
    pub(crate) async fn run_until(&self, is_so: impl Fn() -> bool) {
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
    pub(crate) async fn run_with<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| {
            let _ = self.commit.borrow_mut().as_mut().poll(cx);
            work.as_mut().poll(cx)
        })
        .await
    }
}

/// The records that reassign partition 0 to another node.
pub(crate) fn reassigned_away() -> Vec<MetadataRecord> {
    let (topic, index, to) = (TOPIC, 0, RaftGroupId(2));
    let partition = PartitionRecord { group: to, epoch_base: 0 };
    vec![
        MetadataRecord::CreateRaftGroup { group: to, voters: vec![NodeId(2)] },
        MetadataRecord::BeginReassignment { topic, index, to, id: 0 },
        MetadataRecord::FinishReassignment { topic, index, partition },
    ]
}

/// A shard that recovers from `dir` and knows no topic.
async fn empty_shard(context: Context<Message>, dir: &Path) -> Rc<Shard> {
    let file = format!("node.id=1\nlog.dirs={}", dir.display());
    let (config, _) = NodeConfig::from_properties(&file).unwrap();
    let node = NodeContext::new(config, context.count, |_| ());
    let directory = TopicId([1; 16]);
    let identity = Identity { cluster_id: "c".to_owned(), node_id: 1, directory };
    node.identity.set(identity).unwrap();
    let mut stream = read_stream(dir, context.id.0, &node.config).await.unwrap();
    assert!(stream.reader.next().await.unwrap().is_none());
    let wal = Wal::start(stream.reader, wal_options(&node.config)).await.unwrap();
    let shard = Shard::new(context.id, context.count, node, context.mailbox, wal);
    shard.keep_recovered(stream.groups);
    shard
}

/// Creates a topic with two partitions, spread over the shards.
async fn create_topic(shard: &Rc<Shard>) {
    let groups = (1..=shard.count as u64).map(RaftGroupId);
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
    change(shard, &records).await;
}

async fn change(shard: &Rc<Shard>, records: &[MetadataRecord]) {
    let writer = shard.metadata_writer();
    let payload = Bytes::from(encode_records(records));
    writer.apply(writer.applied_index() + 1, 1, &payload);
    shard.publish_metadata().await;
}

/// Runs a test on a shard of its own.
pub(crate) fn on_a_shard<F>(test: fn(Bench) -> F)
where
    F: Future<Output = ()> + 'static,
{
    on_a_shard_in(tempfile::tempdir().unwrap().path(), test);
}

/// Runs a test on a shard that recovers the files that an earlier one left in `dir`.
pub(crate) fn on_a_shard_in<F>(dir: &Path, test: fn(Bench) -> F)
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
    runtime::shards::run(runtime::shards::Options::default(), main).unwrap();
    assert!(done.load(Ordering::Acquire));
}

/// Runs a test on the first of two shards. Each owns the partition with its number; nothing is ever
/// committed.
pub(crate) fn on_two_shards<F>(test: fn(Rc<Shard>) -> F)
where
    F: Future<Output = ()> + 'static,
{
    let dir = tempfile::tempdir().unwrap();
    let (path, done) = (dir.path().to_path_buf(), Arc::new(AtomicBool::new(false)));
    let finished = done.clone();
    let main = move |context: Context<Message>| {
        let (path, finished) = (path.clone(), finished.clone());
        async move {
            let shard = empty_shard(context, &path).await;
            task::spawn(Class::Latency, Router::receive(shard.clone())).detach();
            if shard.id != METADATA_SHARD {
                return shard.finished().await;
            }
            create_topic(&shard).await;
            test(shard.clone()).await;
            finished.store(true, Ordering::Release);
            shard.shards().for_each(|to| shard.send_to(to, |there| there.finish()));
        }
    };
    runtime::shards::run(runtime::shards::Options { count: 2, ..Default::default() }, main)
        .unwrap();
    assert!(done.load(Ordering::Acquire));
}
