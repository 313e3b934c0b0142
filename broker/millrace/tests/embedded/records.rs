//! Numbered records in topic `t` of an embedded cluster.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use client::{Client, ConfigResource, Configs, NewRecord, NewTopic, Start};
use millrace::embedded::Cluster;
use record::Codec;

/// Fails a test that hangs.
pub const TIMEOUT: Duration = Duration::from_secs(60);

pub fn client(cluster: &Cluster) -> Client {
    Client::connect(cluster.bootstrap_servers()).expect("a node serves")
}

/// The address of node `id`.
pub fn address(cluster: &Cluster, id: i32) -> &str {
    cluster.bootstrap_servers().split(',').nth(id as usize - 1).expect("the node exists")
}

pub fn create(cluster: &Cluster) {
    let topic = NewTopic { name: "t".into(), ..NewTopic::default() };
    client(cluster).create_topic(&topic).expect("the topic is created");
}

pub fn write(cluster: &Cluster, numbers: Range<u32>) {
    let mut client = client(cluster);
    let mut writer = client.writer("t", None, Codec::None).expect("the topic exists");
    for number in numbers {
        let (key, value) = (number.to_string(), format!("{number:1000}"));
        let record =
            NewRecord { key: Some(key.into()), value: Some(value.into()), ..Default::default() };
        writer.write(&record).expect("the record is accepted");
    }
    writer.flush().expect("everything is acknowledged");
}

/// Checks that the topic has each of `numbers` once, and nothing else.
pub fn assert_holds(cluster: &Cluster, numbers: Range<u32>) {
    let mut client = client(cluster);
    let mut reader = client.reader("t", None, Start::Beginning).expect("the topic exists");
    let mut seen: Vec<u32> = Vec::new();
    while reader.lag().expect("the end offsets are known") > 0 {
        for record in reader.read().expect("records are read") {
            seen.push(String::from_utf8(record.value.unwrap()).unwrap().trim().parse().unwrap());
        }
    }
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(numbers));
}

/// The `log.dirs` of node `id`.
pub fn data_dir(cluster: &Cluster, id: i32) -> PathBuf {
    let entries = Configs::of(&mut client(cluster)).describe(&ConfigResource::Broker(id)).unwrap();
    entries.into_iter().find(|entry| entry.name == "log.dirs").unwrap().value.unwrap().into()
}
