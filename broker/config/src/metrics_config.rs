//! A typed view of the keys that bound the series on the metrics port.

use crate::broker_values::BrokerValues;

/// The limits on labelled series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricsConfig {
    pub topics_max: usize,
    pub groups_max: usize,
    /// For each metric with a partition, or with both a group and a topic.
    pub series_max: usize,
    pub has_partitions: bool,
}

impl MetricsConfig {
    pub fn of(broker: &BrokerValues) -> MetricsConfig {
        let size = |name| broker.integer(name).unwrap_or(0) as usize;
        MetricsConfig {
            topics_max: size("millrace.metrics.topics.max"),
            groups_max: size("millrace.metrics.groups.max"),
            series_max: size("millrace.metrics.series.max"),
            has_partitions: broker.boolean("millrace.metrics.partitions.enable"),
        }
    }
}
