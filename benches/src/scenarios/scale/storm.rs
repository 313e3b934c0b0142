//! Many clients send the same request about every partition, beside a client with short ones.

use std::io::{Read, Write, copy, sink};
use std::net::TcpStream;

use anyhow::Result;
use bytes::Bytes;
use protocol::ApiRequest;
use protocol::messages::TopicName;

use crate::results::Sample;
use crate::stage::{Settings, for_each_size, observe};
use crate::systems::{Cluster, Place};
use crate::wire::{header, text};

const PARTITIONS: [i32; 2] = [3_000, 30_000];
const PARTITIONS_QUICK: [i32; 1] = [3_000];
pub const PARTITIONS_PER_TOPIC: usize = 100;
const ROUNDS: usize = 5;

pub fn frame<T: ApiRequest>(version: i16, request: &T) -> Result<Bytes> {
    Ok(protocol::encode_request(&header(T::API, version, 1), request)?)
}

pub fn measure(
    clients: usize,
    place: &Place,
    settings: &Settings,
    requests: impl Fn(&[TopicName]) -> Result<Vec<(&'static str, Bytes)>>,
) -> Result<Vec<Sample>> {
    let measure = |cluster: &Cluster, partitions: usize| {
        let mut admin = cluster.ready()?;
        admin.coordinator("group")?;
        let mut topics = Vec::new();
        for number in 0..partitions.div_ceil(PARTITIONS_PER_TOPIC) {
            let name = format!("topic-{number}");
            admin.create_topic(&name, PARTITIONS_PER_TOPIC as i32, 1, &[])?;
            topics.push(TopicName(text(&name)));
        }
        let streams = (0..clients).map(|_| TcpStream::connect(cluster.address()));
        let mut streams = streams.collect::<Result<Vec<_>, _>>()?;
        let mut samples = Vec::new();
        for (name, request) in requests(&topics)? {
            let point = format!("{partitions} partitions, {name}");
            let rounds =
                || (0..ROUNDS).map(|_| exchange(&mut streams, &request)).sum::<Result<u64>>();
            let (mut sample, bytes) = observe(cluster, &point, rounds)?;
            let usage = sample.usage;
            sample.set("CPU per request", usage.broker_cpu_s * 1e6 / (ROUNDS * clients) as f64);
            sample.set("MB/s out", bytes as f64 / 1e6 / usage.seconds);
            samples.push(sample);
        }
        Ok(samples)
    };
    Ok(for_each_size(place, settings.sizes(&PARTITIONS_QUICK, &PARTITIONS), measure)?.concat())
}

/// Sends the request on every connection before it reads any response. Returns their bytes.
fn exchange(streams: &mut [TcpStream], request: &[u8]) -> Result<u64> {
    streams.iter_mut().try_for_each(|stream| stream.write_all(request))?;
    let receive = |stream: &mut TcpStream| {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        Ok(copy(&mut stream.take(u32::from_be_bytes(length).into()), &mut sink())?)
    };
    streams.iter_mut().map(receive).sum()
}
