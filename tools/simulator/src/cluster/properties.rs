//! The server.properties of a plan's nodes.

use super::features::Feature;
use super::plan::{CLIENT_PORT, PEER_PORT, Plan, REPLICA_LAG_MAX};
use std::net::{IpAddr, SocketAddr};

/// `log.retention.check.interval.ms`.
pub const RETENTION_CHECK_MS: u64 = 2_000;
/// `log.segment.delete.delay.ms`.
pub const DELETE_DELAY_MS: u64 = 1_000;

/// The server.properties of node number `index`.
pub fn of_node(plan: &Plan, index: usize, ips: &[IpAddr], shards: usize) -> String {
    let voters: Vec<String> = (1..=plan.voters)
        .zip(ips)
        .map(|(id, ip)| format!("{id}@{}", SocketAddr::new(*ip, PEER_PORT)))
        .collect();
    let (ip, dirs) = (ips[index], super::drives::dirs(plan).join(","));
    let quorum = |roles| {
        format!(
            "process.roles={roles}\ncontroller.quorum.voters={}\n\
             controller.listener.names=CONTROLLER\nbroker.session.timeout.ms=3000\n",
            voters.join(",")
        )
    };
    let (quorum, peers) = match index < plan.voters {
        _ if plan.is_standalone() => (String::new(), String::new()),
        true => (quorum("broker,controller"), format!(",CONTROLLER://{ip}:{PEER_PORT}")),
        false => (quorum("broker"), format!("\nmillrace.peer.listener={ip}:{PEER_PORT}")),
    };
    let direct = super::routing::listener(plan, ip);
    let rack = match plan.racks {
        true => format!(
            "broker.rack=r{}\nreplica.selector.class=\
             org.apache.kafka.common.replica.RackAwareReplicaSelector\n",
            index % 3
        ),
        false => String::new(),
    };
    let is_tuned =
        plan.has(Feature::LatencyTuning) && plan.choice(&format!("tuning {index}"), 5) > 0;
    let tuning = if is_tuned { "millrace.tuning=latency\n" } else { "" };
    format!(
        "{rack}{tuning}{quorum}node.id={}\nlog.dirs={dirs}\n\
         listeners=PLAINTEXT://{ip}:{CLIENT_PORT}{direct}{peers}\n\
         advertised.listeners=PLAINTEXT://{ip}:{CLIENT_PORT}\n\
         offsets.topic.num.partitions=2\ngroup.initial.rebalance.delay.ms=0\n\
         auto.create.topics.enable=false\nmillrace.shards={shards}\nmillrace.shards.pin=false\n\
         log.retention.check.interval.ms={RETENTION_CHECK_MS}\n\
         log.segment.delete.delay.ms={DELETE_DELAY_MS}\n\
         {}millrace.checkpoint.interval.ms={}\n\
         millrace.tail.cache.bytes={}\n\
         millrace.checkpoint.syncfs.partitions={}\n",
        index + 1,
        of_features(plan),
        plan.checkpoint_ms,
        plan.tail_cache_bytes,
        if plan.syncs_file_system() { 1 } else { 1_000 },
    )
}

/// The lines of server.properties that depend on features.
fn of_features(plan: &Plan) -> String {
    let mut properties = Vec::new();
    // On a small volume the node sizes both by itself.
    if !plan.has(Feature::SmallVolume) {
        properties.push(("millrace.disk.reserve.bytes", plan.reserve_bytes()));
        properties.push(("millrace.wal.file.bytes", plan.wal_file_bytes));
    }
    if plan.has(Feature::ModernGroups) || plan.has(Feature::PollingClient) {
        properties.extend(super::modern::PROPERTIES);
    }
    if plan.has(Feature::PollingClient) {
        properties.extend(super::polling::PROPERTIES);
    }
    if plan.has(Feature::Balancing) {
        properties.extend(super::balancing::PROPERTIES);
    }
    let has_points = super::tiered::points::is_on(plan);
    if plan.has(Feature::Compaction) || plan.has(Feature::Tombstones) || has_points {
        properties.push(("log.cleaner.backoff.ms", 500 + plan.choice("cleaner", 3_000)));
    }
    if plan.has(Feature::SmallBudget) {
        properties.push(("millrace.memory.bytes", 2 << (20 + 2 * plan.choice("budget", 2))));
        properties.push(("millrace.node.partitions.max", 1_000));
    }
    properties.extend(plan.extent_bytes_min.map(|bytes| ("millrace.extent.min.bytes", bytes)));
    if plan.has(Feature::ProducerBound) {
        properties.push(("millrace.producer.ids.max", 2 + plan.choice("producers", 10)));
    }
    if plan.has(Feature::Transactions) {
        properties.push(("transaction.state.log.num.partitions", 2));
    }
    if plan.has(Feature::ShareGroup) {
        properties.push(("share.coordinator.state.topic.num.partitions", 2));
        properties.push(("group.share.min.record.lock.duration.ms", 1_000));
        properties.push(("group.share.record.lock.duration.ms", 2_000));
        properties.push(("group.share.partition.max.record.locks", 100));
        properties.push(("group.share.delivery.count.limit", 2 + plan.choice("deliveries", 4)));
    }
    if plan.has(Feature::Scrubber) {
        properties.push(("millrace.scrub.interval.ms", 2_000 + plan.choice("scrubber", 6_000)));
    }
    if plan.has(Feature::Isr) {
        // Small enough that producers wait for lagging replicas.
        let lag_bytes = [1 << 10, 64 << 10, 16 << 20][plan.choice("lag", 3) as usize];
        properties.push(("millrace.replica.lag.max.bytes", lag_bytes));
        properties.push(("replica.lag.time.max.ms", REPLICA_LAG_MAX.as_millis() as u64));
    }
    let tiered = plan.has(Feature::Tiered).then(|| super::tiered::PROPERTIES.to_owned());
    let access = plan.has(Feature::Access).then(|| super::access::PROPERTIES.to_owned());
    properties
        .iter()
        .map(|(key, value)| format!("{key}={value}\n"))
        .chain(access)
        .chain(tiered)
        .chain([super::routing::properties(plan)])
        .collect()
}
