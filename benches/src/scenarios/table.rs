//! Every scenario, in the order of a turn. Light loads come first, so that no bulk load disturbs
//! them, and scenarios that can share nodes stand together.

use self::Run::{New, Own, Shared};
use super::scenario::{Run, Scenario};
use crate::scenarios::clusters::{
    balancer, failover, link, lost_nodes, many_groups, new_cluster, new_cluster_ingest,
    new_cluster_tls, reassignment, rejoin, shard_moves,
};
use crate::scenarios::consumers::{
    backlog, catch_up, full_fetch, groups, large_assignment, late_consumer, share_group,
};
use crate::scenarios::costs;
use crate::scenarios::diagnostics::{agreement, hot_path, polls};
use crate::scenarios::http::{
    console_search, gateway_bulk, gateway_devices, gateway_viewers, registry,
};
use crate::scenarios::latencies::{
    busy, curve, deletion, fan_out, latency, many_producers, replicated_latency, shards, trades,
};
use crate::scenarios::memory::{bursts, partition_limit, slow_consumers};
use crate::scenarios::scale::{
    checkpoints, large_requests, many_partitions, many_topics, metadata_storm, scrape, start_up,
};
use crate::scenarios::security::{acls, handshakes, tls_ingest};
use crate::scenarios::storage::{
    compaction, empty_drive, import, remote_reads, remote_segments, uploads, wal_copies,
};
use crate::scenarios::trading::{
    aeron, claims, client_burst, client_latency, echo, elections, silent_leader,
};
use crate::scenarios::writes::{
    batches_16k, batches_128k, heartbeat, ingest, java_producer, librdkafka_keyed, new_node,
    new_node_16k, recompression, replicated, small_records, transactions, unbatched,
};

const LATENCY: &[&str] =
    &["produce p50", "produce p99", "end-to-end p50", "end-to-end p99", "CPU per request"];
const INGEST: &[&str] =
    &["MB/s in", "CPU per GB", "client CPU", "device bytes per byte", "smallest replica"];
const READS: &[&str] =
    &["MB/s out", "MB/s out, first read", "MB/s out, cold", "CPU per GB", "device reads per byte"];

const fn both(name: &'static str, number: u8, run: Run, about: &'static str) -> Scenario {
    Scenario::new(name, number, run, about)
}

const fn ours(name: &'static str, number: u8, run: Run, about: &'static str) -> Scenario {
    both(name, number, run, about).millrace_only()
}

pub const SCENARIOS: &[Scenario] = &[
    both("latency", 1, Shared(latency::run), "one partition, 256 B, one record per request")
        .headline(LATENCY)
        .rehearsed()
        .also_remote(),
    both(
        "fan-out",
        13,
        Shared(fan_out::run),
        "40 MB/s to 1, 3 and 8 consumers; in the headline, 4 MB/s to 50",
    )
    .headline(&["end-to-end p50", "end-to-end p99", "CPU per GB"])
    .rehearsed()
    .also_remote(),
    both("trades", 2, Shared(trades::run), "20,000 records/s of 200 B to 2 and 8 consumers")
        .also_remote(),
    both("unbatched", 6, Shared(unbatched::run), "one record of 100 B per request, 64 connections")
        .headline(&["requests/s", "CPU per request"])
        .rehearsed()
        .also_remote(),
    both(
        "transactions",
        17,
        Shared(transactions::run),
        "transactions with one record for each partition",
    )
    .headline(&["transactions/s", "CPU per transaction"])
    .rehearsed(),
    both("curve", 3, Shared(curve::run), "records of 1 KiB with linger.ms=1, at rising rates")
        .also_remote(),
    both("many-producers", 9, Shared(many_producers::run), "50 MB/s from 4, 50 and 500 producers")
        .also_remote(),
    both("ingest", 4, Shared(ingest::run), "1 MiB batches over 16 partitions")
        .headline(INGEST)
        .also_remote(),
    both("heartbeat", 90, Shared(heartbeat::run), "1 MiB batches beside one small record a second")
        .headline(INGEST)
        .also_remote(),
    both("tls", 40, Shared(tls_ingest::run), "1 MiB batches over TLS").headline(INGEST).with_tls(),
    both("batches-128k", 91, Shared(batches_128k::run), "128 KiB batches over 100 partitions")
        .headline(INGEST)
        .also_remote(),
    both("batches-16k", 92, Shared(batches_16k::run), "16 KiB batches over 100 partitions")
        .headline(INGEST)
        .also_remote(),
    both(
        "librdkafka-keyed",
        93,
        Shared(librdkafka_keyed::run),
        "librdkafka's defaults with keys, 100 partitions",
    )
    .headline(INGEST),
    both(
        "java-producer",
        94,
        Shared(java_producer::run),
        "the Java producer's defaults, 100 partitions",
    )
    .headline(INGEST),
    both("small-records", 5, Shared(small_records::run), "records of 100 B in 64 KiB batches")
        .also_remote(),
    both(
        "late-consumer",
        95,
        Shared(late_consumer::run),
        "a consumer starts 15 s after its producer ends",
    )
    .headline(READS)
    .any_durability()
    .also_remote(),
    both("deletion", 24, Shared(deletion::run), "small records while a large topic is deleted")
        .headline(&["end-to-end p99", "removed of the topic"])
        .also_remote(),
    both("backlog", 23, Shared(backlog::run), "four consumers read 16 partitions, cached and cold")
        .headline(READS)
        .any_durability()
        .also_remote(),
    both(
        "catch-up",
        12,
        Shared(catch_up::run),
        "30 MB/s to a consumer, beside readers of a backlog",
    )
    .also_remote(),
    both("groups", 18, Shared(groups::run), "offset commits; 100 and 1,000 members join"),
    both(
        "share-group",
        21,
        Shared(share_group::run),
        "8 members of a share group accept a backlog",
    ),
    both(
        "handshakes",
        41,
        Shared(handshakes::run),
        "small records beside 200 TLS handshakes a second",
    )
    .with_tls(),
    both(
        "agreement",
        101,
        Shared(agreement::run),
        "the load generator beside Kafka's producer test",
    ),
    both("new-node", 96, New(new_node::run), "the first 1 MiB batches of a new node")
        .headline(INGEST),
    both("new-node-16k", 97, New(new_node_16k::run), "the first 16 KiB batches of a new node")
        .headline(INGEST),
    both(
        "new-cluster",
        103,
        New(new_cluster::run),
        "8 MB/s in 16 KiB batches to a consumer, with three new replicas",
    )
    .headline(&[
        "end-to-end p50",
        "end-to-end p99",
        "CPU per GB",
        "device bytes per byte and replica",
        "memory touched",
    ])
    .rehearsed()
    .on_cluster(),
    both(
        "replicated-latency",
        98,
        Shared(replicated_latency::run),
        "small records with three replicas",
    )
    .headline(LATENCY)
    .rehearsed()
    .on_cluster()
    .also_remote(),
    both("replicated", 4, Shared(replicated::run), "1 MiB batches with three replicas")
        .headline(INGEST)
        .on_cluster(),
    both(
        "new-cluster-ingest",
        104,
        New(new_cluster_ingest::run),
        "the first 1 MiB batches of three new replicas",
    )
    .headline(&[
        "MB/s in",
        "CPU per GB",
        "device bytes per byte and replica",
        "memory touched",
        "smallest replica",
    ])
    .on_cluster(),
    ours(
        "new-cluster-tls",
        105,
        Own(new_cluster_tls::run),
        "the counts of new-cluster with TLS and 16 shards",
    )
    .headline(&["device bytes per byte and replica", "system calls per MiB", "memory touched"])
    .on_cluster(),
    both("failover", 14, Own(failover::run), "a leader is killed, stopped or paused")
        .headline(&["unavailable p50", "unavailable max", "acknowledged and lost"])
        .any_durability()
        .on_cluster(),
    both("start-up", 15, Own(start_up::run), "from process start to the first record")
        .headline(&["first ack, empty directory"])
        .any_durability(),
    ours("shards", 22, Own(shards::run), "small records with and without a hop between shards")
        .headline(&["produce p50"])
        .on_nodes(1),
    ours(
        "cost-librdkafka",
        106,
        Own(costs::librdkafka::run),
        "300 keyed records/s on 1, 4 and 16 shards, with TLS",
    ),
    ours(
        "cost-java",
        107,
        Own(costs::java::run),
        "1,000 keyed records/s on 1, 4 and 16 shards, with TLS",
    ),
    ours(
        "cost-bulk",
        108,
        Own(costs::bulk::run),
        "20,000 records/s without keys on 1, 4 and 16 shards, with TLS",
    ),
    both("busy", 25, Own(busy::run), "250 small records a second beside each neighbour"),
    both(
        "many-partitions",
        10,
        Own(many_partitions::run),
        "2,000 records/s over up to 10,000 partitions",
    ),
    both("rejoin", 20, Own(rejoin::run), "2,000 records/s while a replica catches up").on_cluster(),
    ours(
        "large-assignment",
        32,
        New(large_assignment::run),
        "1,000 members share 10,000 partitions",
    ),
    ours("many-topics", 30, Own(many_topics::run), "one more topic beside up to 100,000"),
    ours("many-groups", 31, Own(many_groups::run), "one of seven nodes dies; 210 Raft groups")
        .on_nodes(many_groups::NODES),
    ours("lost-nodes", 33, Own(lost_nodes::run), "maintenance, and the loss of two of five nodes")
        .on_nodes(5),
    ours("scrape", 35, Own(scrape::run), "the metrics of 10,000 topics and groups").on_nodes(1),
    ours("registry", 36, Own(registry::run), "10,000 schemas: registration, loading, lookups"),
    ours(
        "console-search",
        38,
        Own(console_search::run),
        "small records beside a search of the console",
    )
    .on_nodes(1),
    ours("gateway-bulk", 39, Own(gateway_bulk::run), "records of 200 B in bulk over HTTP")
        .on_nodes(1),
    ours("acls", 42, Own(acls::run), "the CPU time that 10,000 ACLs add to a request"),
    ours(
        "gateway-devices",
        43,
        Own(gateway_devices::run),
        "10,000 devices each post 200 B every 10 s",
    )
    .on_nodes(1),
    ours("gateway-viewers", 44, Own(gateway_viewers::run), "1,000 event streams of one topic")
        .on_nodes(1),
    ours(
        "metadata-storm",
        50,
        Own(metadata_storm::run),
        "200 clients request 30,000 partitions' metadata",
    )
    .on_nodes(1),
    ours("large-requests", 51, Own(large_requests::run), "other requests about 30,000 partitions")
        .on_nodes(1),
    ours("recompression", 52, Own(recompression::run), "batches for a topic with zstd at level 19")
        .on_nodes(1),
    ours("full-fetch", 53, Own(full_fetch::run), "1 MiB at a time from 5,000 partitions")
        .on_nodes(1),
    ours("bursts", 55, Own(bursts::run), "resident memory after bursts to many topics"),
    ours("slow-consumers", 56, Own(slow_consumers::run), "slow consumers in a budget of 256 MiB"),
    ours("partition-limit", 57, Own(partition_limit::run), "partitions up to the node's limit"),
    ours("shard-moves", 60, Own(shard_moves::run), "a topic is spread over two shards").on_nodes(1),
    ours("reassignment", 61, Own(reassignment::run), "every partition moves to the next node")
        .on_nodes(3),
    ours("balancer", 62, Own(balancer::run), "the balancer evens out two shards").on_nodes(1),
    ours("checkpoints", 65, Own(checkpoints::run), "checkpoints and a stop with many partitions")
        .on_nodes(1),
    both("compaction", 66, Own(compaction::run), "keys that were written twice").on_nodes(1),
    ours("uploads", 70, Own(uploads::run), "the latency of a tiered topic and a plain one")
        .on_nodes(1),
    ours("remote-reads", 71, Own(remote_reads::run), "a consumer reads from the object store")
        .on_nodes(1),
    ours("remote-segments", 72, Own(remote_segments::run), "the memory of many remote segments")
        .on_nodes(1),
    ours("link", 75, Own(link::run), "a link and MirrorMaker 2 copy a backlog").on_nodes(1),
    ours("import", 77, Own(import::run), "the directories of a stopped Kafka broker"),
    ours("empty-drive", 78, Own(empty_drive::run), "a directory of small partitions is emptied")
        .on_nodes(1),
    ours("wal-copies", 79, Own(wal_copies::run), "synced records with one WAL copy and with two")
        .on_nodes(1),
    both(
        "client-latency",
        80,
        Own(client_latency::run),
        "256 B to a consumer, with millrace.tuning=latency",
    ),
    ours(
        "aeron",
        80,
        Own(aeron::run),
        "the same on Aeron, whose driver and archive share one thread",
    )
    .on_nodes(1),
    ours("echo", 80, Own(echo::run), "the same without a broker, which shows the host's share")
        .on_nodes(1),
    ours("client-burst", 81, Own(client_burst::run), "records of 100 B from one thread"),
    ours("silent-leader", 82, Own(silent_leader::run), "writes resume after a leader goes silent")
        .on_nodes(3)
        .one_round(),
    ours("elections", 83, Own(elections::run), "needless elections under a steady load")
        .on_nodes(3)
        .one_round(),
    ours("claims", 84, Own(claims::run), "a standby takes the claim of a partition over")
        .on_nodes(3)
        .one_round(),
    both("hot-path", 100, Own(hot_path::run), "system calls, allocations and copies per request"),
    ours("polls", 102, Own(polls::run), "the CPU time of each poll of millrace-client").on_nodes(1),
];
