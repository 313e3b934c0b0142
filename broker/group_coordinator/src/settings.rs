//! The broker configuration that a coordinator uses; defaults are Kafka's.
//!
//! Kafka limits a coordinator only by available memory. Here everything that a client can grow has
//! an explicit limit, far above what healthy clients need. State that is already in the log is
//! always loaded, even if it exceeds the limits.

use std::sync::Arc;

use coordinator_core::ClusterMetadata;
use limiter::Pool;

use crate::GroupType;

/// The `group.*` and `offsets.*` keys.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay_ms: i32,
    /// How long the JoinGroup of a member without an id may stay parked; not configurable.
    pub new_member_join_timeout_ms: i32,
    /// `group.max.size`
    pub group_size_max: usize,
    /// `group.min.session.timeout.ms`
    pub session_timeout_ms_min: i32,
    /// `group.max.session.timeout.ms`
    pub session_timeout_ms_max: i32,
    /// Maximum pending members (id assigned, not yet used) per group; not configurable.
    pub pending_joins_max: usize,
    /// Maximum memory of one group's members, including pending members; not configurable.
    pub members_bytes_max: usize,
    /// The memory of the members of all groups on the node.
    pub members_pool: Pool,
    /// The memory of the groups and offsets on the node.
    pub groups_pool: Pool,
    /// Maximum memory of the offsets of open transactions per coordinator; not configurable.
    pub pending_offsets_bytes_max: usize,
    /// `offset.metadata.max.bytes`, counted in UTF-16 units as Kafka does
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: i64,
    pub consumer: ProtocolSettings,
    pub share: ProtocolSettings,
    pub streams: ProtocolSettings,
    /// `group.consumer.assignors`; the first is the default.
    pub consumer_assignors: Vec<Arc<str>>,
    /// Whether `group.consumer.migration.policy` lets a classic group become a consumer group.
    pub allows_upgrade: bool,
    /// Whether it lets a consumer group become a classic group.
    pub allows_downgrade: bool,
    /// `group.consumer.regex.refresh.interval.ms`
    pub regex_refresh_interval_ms: i64,
    /// The largest group that is assigned on the shard: members times topics, plus partitions or
    /// tasks.
    pub inline_assignment_size_max: usize,
}

/// The `group.consumer.*`, `group.share.*` or `group.streams.*` keys. They are looked up in the
/// cluster metadata at each use, so [`Settings`] holds only their defaults.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct ProtocolSettings {
    /// `session.timeout.ms`
    pub session_timeout_ms: i32,
    /// `heartbeat.interval.ms`
    pub heartbeat_interval_ms: i32,
    /// `assignment.interval.ms`
    pub assignment_interval_ms: i32,
    /// `max.size`
    pub size_max: usize,
    /// `num.standby.replicas`, of streams groups
    pub standby_replicas: i32,
    /// `initial.rebalance.delay.ms`, of streams groups
    pub initial_rebalance_delay_ms: i32,
}

impl Settings {
    /// Approximate memory overhead per member, excluding client-supplied data.
    pub const MEMBER_BYTES: usize = 512;
    /// Approximate memory overhead per protocol of a member, excluding its name and metadata.
    pub const PROTOCOL_BYTES: usize = 128;

    /// The settings of one modern group: its own configs, else the broker's, else the defaults.
    pub(crate) fn of_group(
        &self,
        group_id: &str,
        group_type: GroupType,
        metadata: &dyn ClusterMetadata,
    ) -> ProtocolSettings {
        let defaults = match group_type {
            GroupType::Classic | GroupType::Consumer => self.consumer,
            GroupType::Share => self.share,
            GroupType::Streams => self.streams,
        };
        let mut key = format!("group.{}.", group_type.name());
        let prefix_length = key.len();
        let mut get = |suffix: &str, default: i32| {
            key.replace_range(prefix_length.., suffix);
            let of_group = metadata.group_config(group_id, &key["group.".len()..]);
            let text = of_group.or_else(|| metadata.broker_config(&key));
            text.and_then(|text| text.trim().parse().ok()).unwrap_or(default)
        };
        let (replicas, delay_ms) = (defaults.standby_replicas, defaults.initial_rebalance_delay_ms);
        let is_streams = group_type == GroupType::Streams;
        ProtocolSettings {
            session_timeout_ms: get("session.timeout.ms", defaults.session_timeout_ms),
            heartbeat_interval_ms: get("heartbeat.interval.ms", defaults.heartbeat_interval_ms),
            assignment_interval_ms: get("assignment.interval.ms", defaults.assignment_interval_ms),
            size_max: get("max.size", defaults.size_max as i32) as usize,
            standby_replicas: if is_streams { get("num.standby.replicas", replicas) } else { 0 },
            initial_rebalance_delay_ms: if is_streams {
                get("initial.rebalance.delay.ms", delay_ms)
            } else {
                0
            },
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        let protocol = ProtocolSettings {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            size_max: i32::MAX as usize,
            standby_replicas: 0,
            initial_rebalance_delay_ms: 3_000,
        };
        Settings {
            initial_rebalance_delay_ms: 3_000,
            new_member_join_timeout_ms: 5 * 60 * 1000,
            group_size_max: i32::MAX as usize,
            session_timeout_ms_min: 6_000,
            session_timeout_ms_max: 1_800_000,
            pending_joins_max: 10_000,
            members_bytes_max: 32 << 20,
            members_pool: Pool::of_bytes(usize::MAX),
            groups_pool: Pool::of_bytes(usize::MAX),
            pending_offsets_bytes_max: 64 << 20,
            offset_metadata_max: 4096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1000,
            offsets_retention_check_interval_ms: 600_000,
            consumer: protocol,
            share: ProtocolSettings { size_max: 200, ..protocol },
            streams: protocol,
            consumer_assignors: vec!["uniform".into(), "range".into()],
            allows_upgrade: true,
            allows_downgrade: true,
            regex_refresh_interval_ms: 600_000,
            inline_assignment_size_max: 1_000,
        }
    }
}
