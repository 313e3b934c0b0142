//! The keys of the balancer.

use crate::key::{Key, int, list, long, string};
use crate::key_format::KeyFormat::{V5, V9};
use crate::validator::Validator::{AtLeast, Between, OneOf};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    string("millrace.balancer.mode", V5).default("off").valid(OneOf(&["off", "plan", "auto"])).high().dynamic()
        .applied("Whether the balancer evens out leaders, traffic and stored bytes over nodes and shards: plan only measures and publishes its plan, and auto also executes it. Give all nodes the same balancer settings."),
    int("millrace.balancer.interval.ms", V5).default("30000").valid(AtLeast(100)).dynamic()
        .applied("How often the balancer measures the load. A plan is executed one interval after it was published."),
    int("millrace.balancer.threshold.percent", V5).default("10").valid(Between(1, 1000)).dynamic()
        .applied("How far the load of a node or shard may differ from its fair share before the balancer moves partitions."),
    int("millrace.balancer.moves.max", V5).default("32").valid(Between(1, 1024)).dynamic()
        .applied("Maximum partitions in one plan of the balancer, and thus moving at the same time."),
    long("millrace.balancer.bytes.per.second", V5).default("52428800").valid(AtLeast(1)).dynamic()
        .applied("Rate at which each node copies the replicas that the balancer adds to it."),
    long("millrace.balancer.cooldown.ms", V5).default("600000").valid(AtLeast(0)).dynamic()
        .applied("How long the balancer leaves a partition in place after it began to move it."),
    long("millrace.balancer.operator.hold.ms", V5).default("86400000").valid(AtLeast(0)).dynamic()
        .applied("How long the balancer leaves a partition in place after an operator reassigned it or cancelled its reassignment."),
    int("millrace.balancer.disk.reserve.percent", V5).default("10").valid(Between(0, 100))
        .applied("The part of a node's disk capacity that the balancer's copies leave free. A node with less free space gets no replicas from the balancer."),
    list("millrace.balancer.exclude.topics", V5).default("").dynamic()
        .applied("Topics whose partitions the balancer never moves. A name that ends with * is a prefix."),
    list("millrace.leader.racks", V9).default("").dynamic()
        .applied("The racks that lead the partitions of topics without their own value, in order of preference; empty for no preference. Give all nodes the same value."),
];
