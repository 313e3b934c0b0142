//! Typed views of the keys for the data side of share groups and for client telemetry.

use crate::broker_values::BrokerValues;
use crate::group_config::{GroupConfig, GroupOverrides};

pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Where a share group starts in a partition that it has not read before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    Latest,
    Earliest,
    /// At the first record that is at most this many milliseconds old.
    ByDuration(i64),
}

impl ShareOffsetReset {
    pub(crate) fn parse(text: &str) -> Option<ShareOffsetReset> {
        match text {
            "latest" => Some(ShareOffsetReset::Latest),
            "earliest" => Some(ShareOffsetReset::Earliest),
            _ => duration_ms(text.strip_prefix("by_duration:")?).map(ShareOffsetReset::ByDuration),
        }
    }
}

/// Parses an ISO 8601 duration `PnDTnHnMn.nS` that is not negative.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let time_units = [('H', 3.6e6), ('M', 6e4), ('S', 1e3)];
    let mut total_ms = 0.0;
    for (mut rest, units) in [(date, &[('D', 8.64e7)][..]), (time, &time_units)] {
        for &(unit, unit_ms) in units {
            let Some((number, after)) = rest.split_once(unit) else { continue };
            if !number.chars().all(|c| c.is_ascii_digit() || (c == '.' && unit == 'S')) {
                return None;
            }
            total_ms += number.parse::<f64>().ok()? * unit_ms;
            rest = after;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(total_ms as i64)
}

/// The effective configs of one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupConfig {
    pub lock_duration_ms: i32,
    pub delivery_count_limit: i16,
    pub record_locks_max: i64,
    pub offset_reset: ShareOffsetReset,
    pub read_committed: bool,
    pub is_renew_enabled: bool,
    pub dead_letters: Option<DeadLetterConfig>,
}

/// Where a share group's rejected and exhausted records go (KIP-1191).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterConfig {
    pub topic: String,
    /// Whether dead letters have the key and value of their records.
    pub copies_record: bool,
    /// The topic's name must begin with this.
    pub topic_prefix: String,
    pub auto_creates_topic: bool,
}

impl DeadLetterConfig {
    /// Why a topic of this name cannot take dead letters, as a phrase that follows "the topic".
    pub fn topic_name_problem(&self) -> Option<String> {
        let (name, prefix) = (self.topic.as_str(), &self.topic_prefix);
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if name.starts_with("__") || name == "." || name == ".." {
            Some("has a reserved name".to_owned())
        } else if name.len() > TOPIC_NAME_BYTES_MAX || !name.chars().all(is_legal) {
            Some(format!(
                "has an invalid name; use at most {TOPIC_NAME_BYTES_MAX} ASCII letters, digits, \
                 '.', '_' and '-'"
            ))
        } else if !name.starts_with(prefix) {
            Some(format!("does not begin with {DEAD_LETTER_TOPIC}.prefix={prefix}"))
        } else {
            None
        }
    }
}

impl ShareGroupConfig {
    pub fn resolve(overrides: &GroupOverrides, broker: &BrokerValues) -> ShareGroupConfig {
        let group = GroupConfig::resolve(overrides, broker);
        let integer = |name, default| group.integer(name).unwrap_or(default);
        let text = |name| group.text(name).unwrap_or_default();
        let topic = text(DEAD_LETTER_TOPIC);
        let offset_reset = ShareOffsetReset::parse(&text("share.auto.offset.reset"));
        ShareGroupConfig {
            lock_duration_ms: integer("share.record.lock.duration.ms", 30_000) as i32,
            delivery_count_limit: integer("share.delivery.count.limit", 5).min(25) as i16,
            record_locks_max: integer("share.partition.max.record.locks", 2000).min(10_000),
            offset_reset: offset_reset.unwrap_or(ShareOffsetReset::Latest),
            read_committed: text("share.isolation.level") == "read_committed",
            is_renew_enabled: text("share.renew.acknowledge.enable") != "false",
            dead_letters: (!topic.is_empty()).then(|| DeadLetterConfig {
                topic,
                copies_record: text("errors.deadletterqueue.copy.record.enable") == "true",
                topic_prefix: broker
                    .text("errors.deadletterqueue.topic.name.prefix")
                    .unwrap_or_default(),
                auto_creates_topic: broker
                    .boolean("errors.deadletterqueue.auto.create.topics.enable"),
            }),
        }
    }
}

/// The static keys of a node for share sessions and `__share_group_state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareNodeConfig {
    pub sessions_max: usize,
    pub state_topic_partitions: i32,
    pub state_topic_replication_factor: i16,
    pub state_topic_segment_bytes: i64,
    pub write_timeout_ms: u64,
}

impl ShareNodeConfig {
    pub fn of(broker: &BrokerValues) -> ShareNodeConfig {
        let integer = |name| broker.integer(name).unwrap_or(1);
        ShareNodeConfig {
            sessions_max: integer("group.share.max.share.sessions") as usize,
            state_topic_partitions: integer("share.coordinator.state.topic.num.partitions") as i32,
            state_topic_replication_factor: integer(
                "share.coordinator.state.topic.replication.factor",
            ) as i16,
            state_topic_segment_bytes: integer("share.coordinator.state.topic.segment.bytes"),
            write_timeout_ms: integer("share.coordinator.write.timeout.ms") as u64,
        }
    }
}

/// The limits on client telemetry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TelemetryConfig {
    pub payload_bytes_max: usize,
    pub series_max: usize,
}

impl TelemetryConfig {
    pub fn of(broker: &BrokerValues) -> TelemetryConfig {
        let size = |name| broker.integer(name).unwrap_or(0) as usize;
        TelemetryConfig {
            payload_bytes_max: size("telemetry.max.bytes"),
            series_max: size("millrace.telemetry.series.max"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::duration_ms;

    #[test]
    fn durations_are_parsed_as_in_java() {
        for (text, ms) in [("PT0S", 0), ("P2D", 172_800_000), ("p1dt2h3m4.5s", 93_784_500)] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in ["", "P", "PT", "P1DT", "1D", "P1H", "PT1S2M", "PT-1S", "PT1.5H", "PTS", "P1W"]
        {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
