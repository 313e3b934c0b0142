//! Warns in health about the node's shared limits that are nearly full.
//!
//! Lives on: shard 0. Finding a largest holder visits the whole pool, so it runs on the compute
//! thread, and only when a nearly full pool has changed by a percent. Producer states, the schema
//! registry and the HTTP ports report themselves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use context::NodeContext;
use context::pools::PoolUsage;
use limiter::name_pattern;
use metadata::Image;
use runtime::task::compute;
use runtime::time::Instant;
use security::{AclFilter, EntityName};

use crate::handlers::access::{acls, quotas, roles, scram, tokens};
use crate::reached_limits::ReachedLimits;

const DELETE: &str = "delete those that are unused";
const DELETE_OR_RAISE: &str = "delete those that are unused, or raise millrace.memory.bytes";
const RAISE: &str = "check that client, or raise millrace.memory.bytes";
const LOWERED: &str = "other pools have taken part of their memory, so delete unused groups, or \
    raise millrace.memory.bytes";

/// Calls its last argument with each holder's name and a part of what it holds.
type Visit = fn(&NodeContext, &Image, &mut dyn FnMut(&str, usize));

/// The state of the warnings.
pub struct PoolMonitor {
    node: Arc<NodeContext>,
    /// The percentage in each warning.
    reported: BTreeMap<&'static str, usize>,
    /// The number of delegation tokens when their memory was counted, and that memory.
    tokens: (usize, usize),
    reached: ReachedLimits,
}

impl PoolMonitor {
    /// A monitor that has reported nothing.
    pub fn new(node: Arc<NodeContext>) -> PoolMonitor {
        PoolMonitor {
            node,
            reported: BTreeMap::new(),
            tokens: (0, 0),
            reached: ReachedLimits::default(),
        }
    }

    /// Whether any pool is nearly full.
    pub fn has_warnings(&self) -> bool {
        !self.reported.is_empty()
    }

    /// Adjusts the pools' limits, and reports and clears the warnings.
    pub async fn check(&mut self, image: Arc<Image>) {
        self.node.pools.share_memory(&self.node.memory);
        self.reached.check(&self.node, Instant::now());
        self.check_pools().await;
        self.check_other_limits(image).await;
    }

    async fn check_pools(&mut self) {
        let node = self.node.clone();
        let (pools, shared) = (&node.pools, node.connections.shared_memory());
        #[rustfmt::skip]
        let all = [
            ("groups and offsets", &pools.groups, "group", DELETE_OR_RAISE),
            ("group members", &pools.group_members, "group", RAISE),
            ("transactional ids", &pools.transactional_ids, "id",
                "reuse ids, lower transactional.id.expiration.ms, or raise millrace.memory.bytes"),
            ("open transactions", &pools.open_transactions, "id", RAISE),
            ("fetch sessions", &pools.fetch_sessions, "",
                "raise max.incremental.fetch.session.cache.slots"),
            ("partitions in fetch sessions", &pools.fetch_session_partitions, "", RAISE),
            ("share sessions", &pools.share_sessions, "group",
                "raise group.share.max.share.sessions"),
            ("partitions in share sessions", &pools.share_session_partitions, "group", RAISE),
            ("share partitions", &pools.share_partitions, "group", RAISE),
            ("series of client metrics", &pools.telemetry_series, "",
                "subscribe to fewer metrics, or raise millrace.telemetry.series.max"),
            ("clients that send metrics", &pools.telemetry_instances, "",
                "reuse clients, or set enable.metrics.push=false in short-lived ones"),
            ("connections with shared memory", &shared.connections, "", "use fewer local clients"),
            ("bytes of shared memory", &shared.bytes, "", RAISE),
        ];
        for (name, pool, noun, remedy) in all {
            let remedy = if pool.ceded() > 0 { LOWERED } else { remedy };
            let usage = PoolUsage { name, used: pool.used(), limit: pool.limit(), remedy };
            let pool = pool.clone();
            self.report(usage, move || pool.largest_holder(noun)).await;
        }
    }

    async fn check_other_limits(&mut self, image: Arc<Image>) {
        let (node, access) = (self.node.clone(), image.security());
        let stored = access.tokens();
        if stored.iter().len() != self.tokens.0 {
            let bytes = stored.iter().map(|it| tokens::token_bytes(stored, it)).sum();
            self.tokens = (stored.iter().len(), bytes);
        }
        let replicas = node.metrics.shards.iter().map(|it| it.partitions.get() as usize).sum();
        let (memory, now) = (&node.memory, Duration::from_nanos(Instant::now().as_nanos()));
        #[rustfmt::skip]
        let all: [(_, _, _, Visit, _); 10] = [
            ("connections", node.connections.usage(), "address", by_address,
                "see `millrace cluster clients`, or raise max.connections and LimitNOFILE"),
            ("quota buckets", node.quota_buckets.usage(now), "user or client",
                |node, _, add| node.quota_buckets.visit_holders(|it| add(it, 1)),
                "reuse client ids, or set quotas by user"),
            ("partition replicas", (replicas, image.partitions_max(node.node_id())), "topic",
                by_topic, "delete topics, add nodes, or raise millrace.node.partitions.max"),
            ("ACLs", (access.acls().len(), acls::ACLS_MAX), "principal",
                |_, image, add| image.security().acls()
                    .visit_matching(&AclFilter::default(), |it| add(it.principal.as_str(), 1)),
                DELETE),
            ("quotas", (access.quotas().len(), quotas::QUOTAS_MAX), "user", by_quota_user, DELETE),
            ("SCRAM users", (access.scram_users().len(), scram::USERS_MAX), "user",
                |_, image, add| image.security().scram_users()
                    .for_each(|it| add(&name_pattern(it), 1)),
                DELETE),
            ("role memberships", (access.roles().memberships(), roles::MEMBERSHIPS_MAX),
                "principal", by_role_or_member, DELETE),
            ("bytes of ACLs, roles, users and quotas",
                (access.bytes(), memory.access_state_bytes_max()), "principal", by_access_bytes,
                DELETE_OR_RAISE),
            ("delegation tokens", (self.tokens.0, tokens::TOKENS_MAX), "requester",
                |_, image, add| image.security().tokens().iter()
                    .for_each(|it| add(it.requester.as_str(), 1)),
                DELETE),
            ("bytes of delegation tokens", (self.tokens.1, memory.tokens_bytes_max()), "requester",
                by_token_bytes, DELETE_OR_RAISE),
        ];
        for (name, (used, limit), noun, visit, remedy) in all {
            let usage = PoolUsage { name, used, limit, remedy };
            let (node, image) = (node.clone(), image.clone());
            let largest = move || {
                let mut holders = BTreeMap::<String, usize>::new();
                visit(&node, &image, &mut |name, held| {
                    *holders.entry(name.to_owned()).or_default() += held
                });
                usage.largest(noun, holders)
            };
            self.report(usage, largest).await;
        }
    }

    async fn report(
        &mut self,
        usage: PoolUsage<'static>,
        largest: impl FnOnce() -> Option<String> + Send + 'static,
    ) {
        let has_changed = match usage.is_nearly_full() {
            true => self.reported.insert(usage.name, usage.percent()) != Some(usage.percent()),
            false => self.reported.remove(usage.name).is_some(),
        };
        if has_changed {
            let node = self.node.clone();
            compute(move || usage.report(&node.warnings, largest)).await;
        }
    }
}

fn by_address(node: &NodeContext, _: &Image, add: &mut dyn FnMut(&str, usize)) {
    for (address, count) in node.connections.by_address() {
        add(&address.to_string(), count);
    }
}

fn by_topic(node: &NodeContext, image: &Image, add: &mut dyn FnMut(&str, usize)) {
    for topic in image.topics() {
        let all = (0..topic.partitions.len() as i32).filter_map(|it| image.placement(topic, it));
        let here = all.filter(|it| it.replicas.contains(&node.node_id()));
        add(&name_pattern(&topic.name), here.count());
    }
}

fn by_quota_user(_: &NodeContext, image: &Image, add: &mut dyn FnMut(&str, usize)) {
    for (entity, limits) in image.security().quotas().iter() {
        if let EntityName::Named(user) = entity.user {
            add(&name_pattern(&user), limits.len());
        }
    }
}

fn by_role_or_member(_: &NodeContext, image: &Image, add: &mut dyn FnMut(&str, usize)) {
    let pairs = image.security().roles().iter();
    pairs.flat_map(<[_; 2]>::from).for_each(|it| add(it.as_str(), 1));
}

/// Counts each ACL with the average size of all entries.
fn by_access_bytes(_: &NodeContext, image: &Image, add: &mut dyn FnMut(&str, usize)) {
    let access = image.security();
    let others = access.quotas().len() + access.scram_users().len() + access.roles().memberships();
    let bytes = access.bytes() / (access.acls().len() + others).max(1);
    access.acls().visit_matching(&AclFilter::default(), |it| add(it.principal.as_str(), bytes));
}

fn by_token_bytes(_: &NodeContext, image: &Image, add: &mut dyn FnMut(&str, usize)) {
    let stored = image.security().tokens();
    stored.iter().for_each(|it| add(it.requester.as_str(), tokens::token_bytes(stored, it)));
}
