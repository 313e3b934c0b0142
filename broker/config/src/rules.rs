//! Kafka's validation across keys, for broker and group configs.
//!
//! Rules check what a user submits: the file at startup, and a request before it is proposed. They
//! are never applied to values in the metadata log, which another release may have accepted.
//!
//! Source: `KafkaConfig.validateValues`, `LogConfig.validateBrokerLogConfigValues`,
//! `GroupCoordinatorConfig`, `ShareGroupConfig` and `GroupConfig.validate`.

use crate::broker_keys::{broker_key, broker_keys};
use crate::broker_values::BrokerValues;
use crate::connection_overrides::IP_OVERRIDES;
use crate::error::InvalidConfig;
use crate::tiering::{BACKUP_KEY, check_backup_store};
use crate::topic_config::TopicConfig;
use crate::topic_overrides::TopicOverrides;

use Relation::{AtLeast, AtMost, LessThan};

/// The group protocols whose keys come with `min` and `max` keys.
const PROTOCOLS: [&str; 3] = ["consumer", "share", "streams"];

/// A broken rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    /// The keys whose values contradict each other.
    pub keys: Vec<&'static str>,
    message: String,
}

impl Violation {
    /// Names a group's key in the message, instead of the broker key that it overrides.
    pub fn rename(&mut self, broker_key: &str, group_key: &str) {
        self.message = self.message.replace(&format!("{broker_key}="), &format!("{group_key}="));
    }
}

impl From<Violation> for InvalidConfig {
    fn from(violation: Violation) -> InvalidConfig {
        InvalidConfig::Rule(violation.message)
    }
}

#[derive(Clone, Copy)]
enum Relation {
    LessThan,
    AtMost,
    AtLeast,
}

/// Collects the violations of one set of values.
struct Checker<'a> {
    values: &'a BrokerValues,
    violations: Vec<Violation>,
}

/// Violations of the rules that hold for the file and for dynamic broker configs alike.
pub(crate) fn check_broker(values: &BrokerValues) -> Vec<Violation> {
    let mut checker = Checker { values, violations: Vec::new() };
    checker.check_log();
    checker.check_backup();
    checker.check_network();
    checker.check_groups();
    checker.violations
}

/// Violations of the rules for a file: Kafka checks a few of them only at startup.
pub(crate) fn check_file(values: &BrokerValues) -> Vec<Violation> {
    let mut checker = Checker { values, violations: check_broker(values) };
    let (min, max) = ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms");
    checker.compare(min, AtMost, max);
    let flush = checker.first_set(&["log.flush.interval.ms", "log.flush.scheduler.interval.ms"]);
    checker.require(flush, |ms| ms >= 0, "at least 0");
    for name in ["log.dir", "log.dirs"].into_iter().filter(|name| values.get(name).is_some()) {
        let directories = values.list(name);
        if directories.is_empty() || directories.iter().any(String::is_empty) {
            checker.report(vec![name], format!("{name} must not be empty or have an empty entry"));
        }
    }
    checker.violations
}

/// Violations of a group's overrides, given as the broker's values with the overrides on top.
pub(crate) fn check_group(values: &BrokerValues) -> Vec<Violation> {
    let mut checker = Checker { values, violations: Vec::new() };
    checker.check_group_ranges();
    checker.violations
}

impl Checker<'_> {
    fn check_log(&mut self) {
        let units = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
        self.require(self.first_set(&units), |time| time != 0, "at least 1, or -1 for no limit");
        if self.values.boolean("remote.log.storage.system.enable") {
            let defaults = TopicConfig::resolve(&TopicOverrides::default(), self.values);
            let local = defaults.tiering;
            for (key, total_key, local, total) in [
                (
                    "log.local.retention.ms",
                    self.first_set(&units),
                    local.local_retention_ms,
                    defaults.retention_ms,
                ),
                (
                    "log.local.retention.bytes",
                    "log.retention.bytes",
                    local.local_retention_bytes,
                    defaults.retention_bytes,
                ),
            ] {
                if total >= 0 && !(0..=total).contains(&local) {
                    let message = format!(
                        "{} must not exceed {}",
                        self.setting(key),
                        self.setting(total_key)
                    );
                    self.report(vec![key, total_key], message);
                }
            }
        }
        self.require("log.roll.ms", |ms| ms >= 1, "at least 1");
        self.require("log.roll.jitter.ms", |ms| ms >= 0, "at least 0");
        self.require("log.cleaner.threads", |threads| threads >= 1, "at least 1");
        let (buffer, threads) = ("log.cleaner.dedupe.buffer.size", "log.cleaner.threads");
        if self.integer(buffer) / self.integer(threads).max(1) < 1 << 20 {
            let message = format!("{buffer} must be at least 1 MiB for each of {threads}");
            self.report(vec![buffer, threads], message);
        }
    }

    /// A dedicated voter uploads nothing, and may share the other keys of the brokers' file.
    fn check_backup(&mut self) {
        if self.values.integer(BACKUP_KEY).is_some_and(|ms| ms >= 0)
            && self.values.list("process.roles") != ["controller"]
            && let Err(reason) = check_backup_store(self.values)
        {
            let message = format!("{} is not possible. {reason}", self.setting(BACKUP_KEY));
            self.report(vec![BACKUP_KEY], message);
        }
    }

    fn check_network(&mut self) {
        self.compare("replica.fetch.wait.max.ms", AtMost, "replica.socket.timeout.ms");
        self.compare("replica.fetch.wait.max.ms", AtMost, "replica.lag.time.max.ms");
        if self.integer("connections.max.idle.ms") >= 0 {
            let delay = "connection.failed.authentication.delay.ms";
            self.compare(delay, LessThan, "connections.max.idle.ms");
        }
        if self.integer("queued.max.request.bytes") > 0 {
            self.compare("queued.max.request.bytes", AtLeast, "socket.request.max.bytes");
        }
        let per_ip = "max.connections.per.ip";
        if self.integer(per_ip) == 0 && self.values.text(IP_OVERRIDES).is_none_or(|s| s.is_empty())
        {
            let message = format!("{per_ip} can be 0 only if {IP_OVERRIDES} is set");
            self.report(vec![per_ip, IP_OVERRIDES], message);
        }
    }

    fn check_groups(&mut self) {
        self.check_group_ranges();
        self.compare("group.share.max.share.sessions", AtLeast, "group.share.max.size");
        for codec in
            ["offsets.topic.compression.codec", "share.coordinator.state.topic.compression.codec"]
        {
            self.require(codec, |id| (0..=4).contains(&id), "a codec id from 0 to 4");
        }
        let protocols = "group.coordinator.rebalance.protocols";
        if !self.values.list(protocols).iter().any(|protocol| protocol == "classic") {
            self.report(vec![protocols], format!("{protocols} must include classic"));
        }
    }

    /// `group.P.X` lies between `group.P.min.X` and `group.P.max.X`, where those keys exist.
    fn check_group_ranges(&mut self) {
        for protocol in PROTOCOLS {
            let prefix = format!("group.{protocol}.");
            let find = |suffix: &str| broker_key(&format!("{prefix}{suffix}")).map(|key| key.name);
            for key in broker_keys() {
                let Some(suffix) = key.name.strip_prefix(&prefix) else { continue };
                let suffix = suffix.strip_prefix("num.").unwrap_or(suffix);
                for (bound, relation) in [("min", AtLeast), ("max", AtMost)] {
                    if let Some(bound) = find(&format!("{bound}.{suffix}")) {
                        self.compare(key.name, relation, bound);
                    }
                }
            }
            if let (Some(heartbeat), Some(session)) =
                (find("heartbeat.interval.ms"), find("session.timeout.ms"))
            {
                self.compare(heartbeat, LessThan, session);
            }
        }
    }

    /// Of keys that set the same thing, the one that takes precedence.
    fn first_set(&self, names: &[&'static str]) -> &'static str {
        let has_value = |name: &&&str| self.values.get(name).is_some();
        names.iter().find(has_value).copied().unwrap_or(names[0])
    }

    fn integer(&self, name: &str) -> i64 {
        self.values.integer(name).unwrap_or_default()
    }

    fn require(&mut self, name: &'static str, holds: impl Fn(i64) -> bool, requirement: &str) {
        if self.values.integer(name).is_some_and(|value| !holds(value)) {
            self.report(vec![name], format!("{} must be {requirement}", self.setting(name)));
        }
    }

    fn compare(&mut self, left: &'static str, relation: Relation, right: &'static str) {
        let (a, b) = (self.integer(left), self.integer(right));
        let (holds, words) = match relation {
            LessThan => (a < b, "less than"),
            AtMost => (a <= b, "less than or equal to"),
            AtLeast => (a >= b, "greater than or equal to"),
        };
        if !holds {
            let message = format!("{} must be {words} {}", self.setting(left), self.setting(right));
            self.report(vec![left, right], message);
        }
    }

    fn setting(&self, name: &str) -> String {
        let written = self.values.placeholder(name).or_else(|| self.values.get(name));
        format!("{name}={}", written.unwrap_or_default())
    }

    fn report(&mut self, keys: Vec<&'static str>, message: String) {
        self.violations.push(Violation { keys, message });
    }
}
