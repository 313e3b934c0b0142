//! Metrics, telemetry and quota windows.
//! Names, types, defaults and validators are those of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::{METRICS, PLUGIN, RELOCATION_WINDOW};
use crate::key::{Key, class, int, list, long, string};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::AtLeast;

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    int("metrics.num.samples", V1).default("2").valid(AtLeast(1)).low()
        .no_effect(METRICS),
    long("metrics.sample.window.ms", V1).default("30000").valid(AtLeast(1)).low()
        .no_effect(METRICS),
    list("metric.reporters", V1).default("org.apache.kafka.common.metrics.JmxReporter").low().dynamic()
        .no_effect(METRICS),
    string("metrics.recording.level", V1).default("INFO").low()
        .no_effect(METRICS),
    list("kafka.metrics.reporters", V1).default("").low()
        .no_effect(METRICS),
    int("kafka.metrics.polling.interval.secs", V1).default("10").valid(AtLeast(1)).low()
        .no_effect(METRICS),
    int("telemetry.max.bytes", V1).default("1048576").valid(AtLeast(1)).low()
        .applied("Maximum size of the metrics that a client pushes at once, before and after decompression."),
    int("quota.window.num", V1).default("11").valid(AtLeast(1)).low()
        .applied("An idle client can save up its quotas for one window fewer than this, and at least for one."),
    int("alter.log.dirs.replication.quota.window.num", V1).default("11").valid(AtLeast(1)).low()
        .no_effect(RELOCATION_WINDOW),
    int("quota.window.size.seconds", V1).default("1").valid(AtLeast(1)).low()
        .applied("Length of a quota window, and the longest that request_percentage throttles one response."),
    int("alter.log.dirs.replication.quota.window.size.seconds", V1).default("1").valid(AtLeast(1)).low()
        .no_effect(RELOCATION_WINDOW),
    class("client.quota.callback.class", V1).low()
        .no_effect(PLUGIN),
];
