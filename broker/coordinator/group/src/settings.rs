//! The broker configuration that a coordinator uses; defaults are Kafka's.
//!
//! Kafka limits a coordinator only by available memory. Here everything that a client can grow has
//! an explicit limit, far above what healthy clients need. State that is already in the log is
//! always loaded, even if it exceeds the limits.

/// The `group.*` and `offsets.*` keys that apply to classic groups.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// Maximum memory of the members of all groups on a shard; not configurable.
    pub shard_members_bytes_max: usize,
    /// Maximum groups per coordinator; not configurable.
    pub groups_max: usize,
    /// Maximum committed offsets per coordinator; not configurable.
    pub offsets_max: usize,
    /// Maximum memory of offset metadata and group ids per coordinator; not configurable.
    pub offsets_bytes_max: usize,
    /// `offset.metadata.max.bytes`, counted in UTF-16 units as Kafka does
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: i64,
}

impl Settings {
    /// Approximate memory overhead per member, excluding client-supplied data.
    pub const MEMBER_BYTES: usize = 512;
    /// Approximate memory overhead per protocol of a member, excluding its name and metadata.
    pub const PROTOCOL_BYTES: usize = 128;
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            initial_rebalance_delay_ms: 3_000,
            new_member_join_timeout_ms: 5 * 60 * 1000,
            group_size_max: i32::MAX as usize,
            session_timeout_ms_min: 6_000,
            session_timeout_ms_max: 1_800_000,
            pending_joins_max: 10_000,
            members_bytes_max: 32 << 20,
            shard_members_bytes_max: 128 << 20,
            groups_max: 20_000,
            offsets_max: 500_000,
            offsets_bytes_max: 64 << 20,
            offset_metadata_max: 4096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1000,
            offsets_retention_check_interval_ms: 600_000,
        }
    }
}
