//! The list of scenarios, and the nodes they run on.

use anyhow::Result;

use super::{
    Settings, Stage, catch_up, cold_start, curve, failover, fan_out, gateway, groups, ingest,
    many_partitions, many_producers, ping, rejoin, share_group, transactions, unbatched,
};
use crate::sample::Sample;
use crate::systems::{Durability, Place, System};

/// Scenarios that share the running nodes of a block.
pub const SHARED: &[u8] = &[1, 2, 3, 4, 5, 6, 9, 12, 13, 17, 18, 21, 23, 24, 32];
/// The shared scenarios that run on remote brokers. The others would leave groups or transactional
/// ids behind.
pub const REMOTE: &[u8] = &[1, 2, 3, 4, 5, 6, 9, 12, 13, 23, 24];
/// Scenarios that start their own nodes. Scenarios 14 and 20 need a cluster.
pub const OWN: &[u8] = &[
    10, 14, 15, 20, 22, 25, 30, 31, 33, 35, 36, 38, 39, 40, 41, 42, 43, 44, 50, 51, 52, 53, 55, 56,
    57, 60, 61, 62, 65, 66, 70, 71, 72, 75, 77, 78, 79,
];
const CLUSTER_NODES_MIN: u16 = 3;

pub fn title(number: u8) -> &'static str {
    match number {
        1 => "trading ping: 1 partition, 256 B, linger 0, one producer and one consumer",
        2 => "trading fan-out: 8 partitions, 20 000 records of 200 B a second, 2 and 8 consumers",
        3 => "latency curve: 16 partitions, 1 KiB records, linger 1, rising rates",
        4 => "ingest: 1 KiB records in 1 MiB batches, 16 partitions, 4 producers",
        5 => "ingest: 100 B records in 64 KiB batches, 16 partitions, 4 producers",
        6 => "unbatched: one 100 B record per request, 64 connections x 5 in flight, 16 partitions",
        9 => {
            "many producers: 50 MB/s, or --total-rate, from 4, 50 and 500 producers; 500 send single records"
        }
        10 => "many partitions: 1 KiB records at 2 000/s over all of them",
        12 => "catch-up: 1 and 4 readers of a backlog while 30 MB/s come in",
        13 => "fan-out: 40 MB/s in, 1 / 3 / 8 consumers of everything",
        14 => {
            "failover: a leader is killed, stopped or paused; time that partitions are unavailable"
        }
        15 => "cold start and the memory of an empty node",
        17 => "transactions: one 100 B record for each of 1, 16 and 64 partitions",
        18 => "groups: offset commits, and 100 and 1 000 members until they are stable",
        20 => "a replica catches up while 2 000 records of 1 KiB a second come in",
        21 => "share group: 8 consumers accept a backlog of 100 B records in one partition",
        22 => "shard routing: 1 000 records a second on 1 shard, and on 2 with and without a hop",
        23 => "backlog: 4 consumers read 16 partitions from the page cache; nothing else runs",
        24 => "deletion: 20 000 records a second, or --total-rate, while a large topic is deleted",
        25 => "busy node: 250 records of 256 B a second, beside each kind of neighbour",
        30 => "many topics: broker CPU for one more topic, a config change and a deletion",
        31 => "many groups: one of seven nodes is killed; time until leaders settle",
        32 => "large assignment: 1 000 members, 10 000 partitions; the longest hold of the shard",
        33 => "lost nodes: maintenance mode, then the recovery from the loss of two of five nodes",
        35 => "metrics: scrapes of 10 000 topics and groups, and what they add to a request",
        36 => "schema registry: 10 000 schemas; registration, loading and lookup latency",
        38 => "console search: produce latency with and without a search of a backlog",
        39 => "HTTP gateway: 200 B records in bulk; produce latency alone, beside HTTP and Kafka",
        40 => "TLS ingest: 1 KiB records in 1 MiB batches, 16 partitions, 4 producers",
        41 => "TLS handshakes: latency of 2 000 records a second beside 200 handshakes a second",
        42 => "ACLs: broker CPU per produce request without an authorizer and with 10 000 ACLs",
        43 => "HTTP gateway, 1 GiB budget: 10 000 devices that each post 200 B every 10 s",
        44 => "HTTP gateway, 1 GiB budget: 1 000 viewers of one topic",
        55 => "bursts of small batches to 4 and 40 topics in turn: resident memory afterwards",
        56 => "256 MiB budget: 10 and 100 producers and as many slow consumers",
        57 => "partition limit: 100 000 and 1 000 000 partitions, created in steps",
        50 => "metadata storm: 200 clients request the metadata of 30 000 partitions at once",
        51 => "large requests: 20 clients list offsets, configs and more of 30 000 partitions",
        52 => "recompression: 0.9 MB batches for a topic with zstd at level 19",
        53 => "full fetches: 1 MiB at a time from a backlog in 5 000 partitions",
        60 => "moves between shards: a topic is spread after a restart with two shards",
        61 => "reassignment: every one-record partition moves to the next of three nodes",
        62 => "balancer: time and CPU until it has evened out two shards",
        65 => "checkpoints and a clean stop with many partitions, one of them written",
        66 => "compaction of keys that were written twice",
        75 => "link: copies a backlog in 16 partitions, and then MirrorMaker 2 does",
        77 => "import: the directories of a stopped Kafka broker, at 100 MB and 1 GB",
        78 => "drives: a directory of one-record partitions is emptied",
        79 => "drives: single synced writes with one WAL copy and with two",
        70 => "uploads: produce latency of a tiered topic against a plain one",
        71 => "cold reads: one consumer against the object store's own sequential rate",
        72 => "remote segments: resident memory after a restart",
        _ => "unknown",
    }
}

/// Runs one shared scenario with one durability.
pub fn run_shared(number: u8, stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    match number {
        1 => ping::run(stage),
        2 => fan_out::run_trades(stage),
        3 => curve::run(stage),
        4 => ingest::run(stage, &ingest::BIG_BATCHES),
        5 => ingest::run(stage, &ingest::SMALL_RECORDS),
        6 => unbatched::run(stage),
        9 => many_producers::run(stage),
        12 => catch_up::run(stage),
        13 => fan_out::run(stage),
        17 => transactions::run(stage),
        18 => groups::run(stage),
        21 => share_group::run(stage),
        23 => super::backlog::run(stage),
        24 => super::deletion::run(stage),
        32 if stage.system == System::Millrace => groups::run_large_assignment(stage),
        _ => Ok(vec![]),
    }
}

/// Runs one scenario that starts its own nodes, for all durabilities that matter to it.
pub fn run_own(
    number: u8,
    system: System,
    durabilities: &[Durability],
    place: &Place,
    settings: &Settings,
) -> Result<Vec<Sample>> {
    match number {
        14 | 20 if place.nodes < CLUSTER_NODES_MIN => Ok(vec![]),
        10 => many_partitions::run(system, durabilities, place, settings),
        14 => failover::run(system, durabilities, place, settings),
        15 => cold_start::run(system, durabilities, place, settings),
        20 => rejoin::run(system, durabilities, place, settings),
        22 if system == System::Millrace => super::shard_routing::run(place, settings),
        25 => super::busy::run(system, durabilities, place, settings),
        30 if system == System::Millrace => super::many_topics::run(place, settings),
        31 if system == System::Millrace => super::many_groups::run(place, settings),
        33 if system == System::Millrace => super::lost_nodes::run(place, settings),
        35 if system == System::Millrace => super::scrape::run(place, settings),
        36 if system == System::Millrace => super::registry::run(place, settings),
        38 if system == System::Millrace => super::console_search::run(place, settings),
        39 if system == System::Millrace => gateway::bulk::run(durabilities, place, settings),
        43 if system == System::Millrace => gateway::devices::run(durabilities, place, settings),
        44 if system == System::Millrace => gateway::viewers::run(durabilities, place, settings),
        65 if system == System::Millrace => super::checkpoints::run(place, settings),
        66 => super::compaction::run(system, place, settings),
        40 => super::encryption::ingest(system, durabilities, place, settings),
        41 => super::encryption::handshakes(system, durabilities, place, settings),
        75 if system == System::Millrace => super::link::run(place, settings),
        77 if system == System::Millrace => super::import::run(place, settings),
        42 if system == System::Millrace => super::acls::run(durabilities, place, settings),
        50 if system == System::Millrace => super::large_requests::run_metadata(place, settings),
        51 if system == System::Millrace => super::large_requests::run_others(place, settings),
        52 if system == System::Millrace => super::large_batches::run(place, settings),
        53 if system == System::Millrace => super::full_fetch::run(place, settings),
        55 if system == System::Millrace => super::memory::bursts::run(place, settings),
        56 if system == System::Millrace => super::memory::slow_consumers::run(place, settings),
        57 if system == System::Millrace => super::memory::partition_limit::run(place, settings),
        78 | 79 if system == System::Millrace => super::drives::run(number, place, settings),
        70..=72 if system == System::Millrace => super::tiered::run(number, place, settings),
        60..=62 if system == System::Millrace => super::moves::run(number, place, settings),
        _ => Ok(vec![]),
    }
}
