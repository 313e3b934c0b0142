//! A typed view of the balancer's keys.

use std::time::Duration;

use crate::broker_values::BrokerValues;
use crate::topic_list::TopicList;

/// `millrace.balancer.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalancerMode {
    Off,
    /// Measures and plans, but moves nothing.
    Plan,
    Auto,
}

impl BalancerMode {
    /// The value of the key.
    pub fn name(self) -> &'static str {
        match self {
            BalancerMode::Off => "off",
            BalancerMode::Plan => "plan",
            BalancerMode::Auto => "auto",
        }
    }
}

/// The balancer's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalancerConfig {
    pub mode: BalancerMode,
    pub interval: Duration,
    pub threshold_percent: u32,
    pub moves_max: usize,
    pub bytes_per_second: u64,
    pub cooldown_ms: i64,
    pub operator_hold_ms: i64,
    pub disk_reserve_percent: u32,
    excluded_topics: TopicList,
}

impl BalancerConfig {
    pub fn of(broker: &BrokerValues) -> BalancerConfig {
        let number = |name| broker.integer(name).unwrap_or(0);
        BalancerConfig {
            mode: match broker.text("millrace.balancer.mode").as_deref() {
                Some("plan") => BalancerMode::Plan,
                Some("auto") => BalancerMode::Auto,
                _ => BalancerMode::Off,
            },
            interval: Duration::from_millis(number("millrace.balancer.interval.ms") as u64),
            threshold_percent: number("millrace.balancer.threshold.percent") as u32,
            moves_max: number("millrace.balancer.moves.max") as usize,
            bytes_per_second: number("millrace.balancer.bytes.per.second") as u64,
            cooldown_ms: number("millrace.balancer.cooldown.ms"),
            operator_hold_ms: number("millrace.balancer.operator.hold.ms"),
            disk_reserve_percent: number("millrace.balancer.disk.reserve.percent") as u32,
            excluded_topics: TopicList::of(broker, "millrace.balancer.exclude.topics"),
        }
    }

    /// Whether the balancer never moves partitions of this topic.
    pub fn excludes(&self, topic: &str) -> bool {
        self.excluded_topics.matches(topic)
    }
}
