//! Ways to break a partition's directory, and single requests without a client's retries.

use std::path::{Path, PathBuf};
use std::process::Command;

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::describe_topic_partitions_request::TopicRequest;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{BrokerId, DescribeTopicPartitionsRequest, MetadataRequest};
use record::BatchBuilder;

use crate::node::eventually;
use crate::node::requests::{BY_NAME_MAX, fetch, known, name, produce};

/// A partition directory that does not work until this is dropped.
pub enum Broken {
    ReplacedByFile(PathBuf),
    Immutable(PathBuf),
}

impl Broken {
    /// Moves the directory away, if there is one, and puts a regular file in its place.
    pub fn replace_by_file(dir: &Path) -> Broken {
        let _ = std::fs::rename(dir, dir.with_extension("moved"));
        std::fs::write(dir, "").expect("the file is created");
        Broken::ReplacedByFile(dir.to_owned())
    }

    /// `None` where the user or the file system does not allow it.
    pub fn make_immutable(dir: &Path) -> Option<Broken> {
        let broken = Broken::Immutable(dir.to_owned());
        chattr("+i", dir).then_some(broken)
    }
}

impl Drop for Broken {
    fn drop(&mut self) {
        match self {
            Broken::ReplacedByFile(dir) => {
                let _ = std::fs::remove_file(&*dir);
                let _ = std::fs::rename(dir.with_extension("moved"), &*dir);
            }
            Broken::Immutable(dir) => drop(chattr("-i", dir)),
        }
    }
}

fn chattr(flag: &str, dir: &Path) -> bool {
    let output = Command::new("chattr").args(["-R", flag]).arg(dir).output();
    output.is_ok_and(|output| output.status.success())
}

/// A partition as one node describes it.
#[derive(Debug, PartialEq, Eq)]
pub struct Described {
    pub leader: i32,
    pub isr: Vec<i32>,
    pub offline: Vec<i32>,
}

fn described(leader: BrokerId, isr: &[BrokerId], offline: &[BrokerId]) -> Described {
    let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
    Described { leader: leader.0, isr: ids(isr), offline: ids(offline) }
}

/// Waits until Metadata and DescribeTopicPartitions agree on a description of `t-<index>` that
/// fits.
pub fn wait_described(node: &mut Connection, index: usize, fits: impl Fn(&Described) -> bool) {
    let topic = MetadataRequestTopic::default().with_name(Some(name("t")));
    let metadata = MetadataRequest::default().with_topics(Some(vec![topic]));
    let describe = DescribeTopicPartitionsRequest::default()
        .with_topics(vec![TopicRequest::default().with_name(name("t"))]);
    eventually("the expected leader, ISR and offline replicas", || {
        let response = node.call(&metadata).expect("a response");
        let it = response.topics[0].partitions.get(index)?;
        let first = described(it.leader_id, &it.isr_nodes, &it.offline_replicas);
        let response = node.call(&describe).expect("a response");
        let it = response.topics[0].partitions.get(index)?;
        let second = described(it.leader_id, &it.isr_nodes, &it.offline_replicas);
        (first == second && fits(&first)).then_some(())
    });
}

/// Produces one record of `bytes` bytes to `t-<index>`, with `number` as its timestamp.
pub fn send(node: &mut Connection, index: i32, number: i64, bytes: usize) -> ErrorCode {
    let mut batch = BatchBuilder::new();
    batch.push(number, Some(b"key"), Some(&vec![b'v'; bytes]), &[]).expect("the record fits");
    known(produce(node, "t", [index], batch.finish().expect("a batch"))[0])
}

/// The numbers of all records of `t-<index>` on this node, leader or follower.
pub fn read(node: &mut Connection, index: i32) -> Result<Vec<i64>, ErrorCode> {
    let (mut request, mut numbers) = (fetch("t", index..index + 1), Vec::new());
    loop {
        let response = node.call_up_to(&request, BY_NAME_MAX).expect("a response");
        let partition = &response.responses[0].partitions[0];
        let offset = &mut request.topics[0].partitions[0].fetch_offset;
        if partition.error_code != 0 {
            return Err(known(partition.error_code));
        }
        if *offset >= partition.high_watermark {
            return Ok(numbers);
        }
        for batch in record::batches(partition.records.as_deref().unwrap_or_default()) {
            let header = batch.expect("a whole batch").header;
            assert_eq!((header.base_offset, header.records_count), (*offset, 1), "a gap");
            numbers.push(header.max_timestamp);
            *offset = header.next_offset();
        }
    }
}

/// The bytes of all files with this extension in the directories of `parent` named `prefix*`.
pub fn bytes_in(parent: &Path, prefix: &str, extension: &str) -> u64 {
    let list = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten();
    let dirs = list(parent).filter(|dir| dir.file_name().to_string_lossy().starts_with(prefix));
    let files = dirs.flat_map(|dir| list(&dir.path()));
    let files = files.filter(|file| file.file_name().to_string_lossy().ends_with(extension));
    files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
}

/// The bytes in a node's spill logs.
pub fn spilled_bytes(data: &Path) -> u64 {
    bytes_in(&data.join(".millrace"), "spill-", ".log")
}
