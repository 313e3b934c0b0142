//! The settings of tiered storage (KIP-405), and the rules across a topic's keys.
//!
//! Source: `LogConfig.validateTopicLogConfigValues`. Clients see Kafka's messages.

use std::time::Duration;

use crate::broker_values::BrokerValues;
use crate::error::InvalidConfig;
use crate::topic_config::TopicConfig;
use crate::topic_overrides::TopicOverrides;
use crate::value::Value;

/// The topic key that turns tiering on. Nodes before format version 5 cannot honour it.
pub const TIERING_KEY: &str = "remote.storage.enable";
/// The topic key that turns backups on, and the broker key that gives its default.
pub const BACKUP_KEY: &str = "millrace.backup.interval.ms";
/// The broker key with which a backup's secrets are encrypted.
pub const SECRETS_KEY: &str = "millrace.backup.secrets.key";
const SYSTEM_KEY: &str = "remote.log.storage.system.enable";
const URL_KEY: &str = "millrace.remote.url";
/// The value of a local limit that stands for the topic's overall limit.
const SAME_AS_TOTAL: i64 = -2;
/// The backup interval of a tiered topic that gets none otherwise. A restore moves all groups back
/// by up to this time. Each early upload stays a remote segment, so it adds up to 24 a day.
const TIERED_INTERVAL_MS: i64 = 3_600_000;
const DELETED_RETENTION_KEY: &str = "millrace.backup.deleted.retention.ms";

/// A topic's tiering settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicTiering {
    pub is_enabled: bool,
    pub is_copy_disabled: bool,
    pub deletes_on_disable: bool,
    /// Below zero: no limit.
    pub local_retention_ms: i64,
    /// Below zero: no limit.
    pub local_retention_bytes: i64,
    /// The age at which records are uploaded for a restore; `None` without a backup.
    pub backup_interval_ms: Option<i64>,
}

impl TopicTiering {
    /// Reads the effective values of the topic keys through `value`.
    pub(crate) fn read(value: impl Fn(&str) -> Option<Value>) -> TopicTiering {
        let is_set = |name| value(name) == Some(Value::Boolean(true));
        let limit = |local, total| match (value(local), value(total)) {
            (Some(Value::Integer(SAME_AS_TOTAL)), Some(Value::Integer(limit)))
            | (Some(Value::Integer(limit)), _) => limit,
            _ => -1,
        };
        TopicTiering {
            is_enabled: is_set(TIERING_KEY),
            is_copy_disabled: is_set("remote.log.copy.disable"),
            deletes_on_disable: is_set("remote.log.delete.on.disable"),
            local_retention_ms: limit("local.retention.ms", "retention.ms"),
            local_retention_bytes: limit("local.retention.bytes", "retention.bytes"),
            backup_interval_ms: backup_interval_ms(value(BACKUP_KEY)),
        }
    }

    /// Whether the topic's records are uploaded, as remote segments or as a backup.
    pub fn is_uploaded(&self) -> bool {
        match self.is_enabled {
            true => !self.is_copy_disabled,
            false => self.backup_interval_ms.is_some(),
        }
    }
}

/// The backup interval of a topic that does not set its own.
pub(crate) fn default_backup_interval(
    overrides: &TopicOverrides,
    broker: &BrokerValues,
) -> Option<Value> {
    let inherited = broker.value(BACKUP_KEY);
    match overrides.is_tiered() && backup_interval_ms(inherited.clone()).is_none() {
        true => Some(Value::Integer(TIERED_INTERVAL_MS)),
        false => inherited,
    }
}

impl BrokerValues {
    /// How long the uploads of a deleted topic stay.
    pub fn deleted_retention_ms(&self) -> i64 {
        self.integer(DELETED_RETENTION_KEY).unwrap_or_default()
    }
}

fn backup_interval_ms(value: Option<Value>) -> Option<i64> {
    match value {
        Some(Value::Integer(ms @ 0..)) => Some(ms),
        _ => None,
    }
}

/// A node's tiering settings, apart from the location and credentials of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteConfig {
    /// `remote.log.storage.system.enable`.
    pub is_enabled: bool,
    pub task_interval: Duration,
    pub catalog_interval: Duration,
    /// How long the uploads of a deleted topic stay.
    pub deleted_retention_ms: i64,
    pub request_timeout: Duration,
    pub fetch_wait_max: Duration,
    pub list_offsets_timeout: Duration,
    /// Per shard.
    pub cache_bytes: usize,
    /// Per node.
    pub copy_bytes_per_second: u64,
    /// Per node.
    pub fetch_bytes_per_second: u64,
}

impl RemoteConfig {
    pub(crate) fn read(values: &BrokerValues) -> RemoteConfig {
        let number = |name| values.integer(name).unwrap_or_default().max(1) as u64;
        let millis = |name| Duration::from_millis(number(name));
        RemoteConfig {
            is_enabled: values.boolean(SYSTEM_KEY),
            task_interval: millis("remote.log.manager.task.interval.ms"),
            catalog_interval: millis("millrace.remote.catalog.interval.ms"),
            deleted_retention_ms: values.deleted_retention_ms(),
            request_timeout: millis("millrace.remote.request.timeout.ms"),
            fetch_wait_max: millis("remote.fetch.max.wait.ms"),
            list_offsets_timeout: millis("remote.list.offsets.request.timeout.ms"),
            cache_bytes: number("millrace.remote.cache.bytes") as usize,
            copy_bytes_per_second: number("remote.log.manager.copy.max.bytes.per.second"),
            fetch_bytes_per_second: number("remote.log.manager.fetch.max.bytes.per.second"),
        }
    }
}

fn rule(message: impl Into<String>) -> Result<(), InvalidConfig> {
    Err(InvalidConfig::Rule(message.into()))
}

impl TopicOverrides {
    /// Whether these overrides turn tiering on.
    pub fn is_tiered(&self) -> bool {
        self.value(TIERING_KEY) == Some(Value::Boolean(true))
    }

    /// Whether these overrides turn backups on or off; `None` if the brokers' default applies.
    pub fn is_backed_up(&self) -> Option<bool> {
        self.value(BACKUP_KEY).map(|value| backup_interval_ms(Some(value)).is_some())
    }

    /// Tiering is turned off only together with the consent to delete the remote segments.
    pub fn check_tiering_change(&self, before: &TopicOverrides) -> Result<(), InvalidConfig> {
        let deletes = self.value("remote.log.delete.on.disable") == Some(Value::Boolean(true));
        if !before.is_tiered() || self.is_tiered() || deletes {
            return Ok(());
        }
        rule(
            "It is invalid to disable remote storage without deleting remote data. To keep the \
             remote data read-only, set remote.storage.enable=true,remote.log.copy.disable=true. \
             To delete it, set remote.storage.enable=false,remote.log.delete.on.disable=true.",
        )
    }

    pub(crate) fn check_tiering(&self, broker: &BrokerValues) -> Result<(), InvalidConfig> {
        if self.is_backed_up() == Some(true) {
            check_backup_store(broker).or_else(rule)?;
        }
        if !self.is_tiered() {
            return Ok(());
        }
        if !broker.boolean(SYSTEM_KEY) {
            return rule(
                "Tiered Storage functionality is disabled in the broker. \
                 Topic cannot be configured with remote log storage.",
            );
        }
        if !has_url(broker) {
            return rule(format!(
                "Tiered storage needs an object store: set {URL_KEY} on all nodes."
            ));
        }
        let config = TopicConfig::resolve(self, broker);
        if config.cleanup_policy.compact {
            return rule(
                "Remote log storage only supports topics with cleanup.policy=delete or \
                 cleanup.policy being an empty list.",
            );
        }
        let tiering = config.tiering;
        let limits = [
            ("retention.bytes", tiering.local_retention_bytes, config.retention_bytes),
            ("retention.ms", tiering.local_retention_ms, config.retention_ms),
        ];
        limits.into_iter().try_for_each(check_local_limit)?;
        match limits.iter().find(|(_, local, total)| tiering.is_copy_disabled && local != total) {
            Some((key, ..)) => rule(format!(
                "When `remote.log.copy.disable` is set to true, the `local.{key}` and `{key}` must \
                 be set to the identical value, because no more segments are uploaded."
            )),
            None => Ok(()),
        }
    }
}

fn has_url(broker: &BrokerValues) -> bool {
    broker.get(URL_KEY).is_some_and(|url| !url.is_empty())
}

/// Fails with the reason unless a node with these values can upload a backup.
pub(crate) fn check_backup_store(broker: &BrokerValues) -> Result<(), String> {
    match has_url(broker) && broker.boolean(SYSTEM_KEY) {
        true => Ok(()),
        false => Err(format!(
            "A backup needs an object store: set {SYSTEM_KEY}=true and {URL_KEY} on all nodes."
        )),
    }
}

fn check_local_limit((key, local, total): (&str, i64, i64)) -> Result<(), InvalidConfig> {
    let reason = match local {
        _ if total < 0 => return Ok(()),
        -1 => format!("Value must not be -1 as {key} value is set as {total}."),
        _ if local > total => format!("Value must not be more than {key} property value: {total}"),
        _ => return Ok(()),
    };
    Err(InvalidConfig::Value { name: format!("local.{key}"), value: local.to_string(), reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIERED: &str = "remote.log.storage.system.enable=true\nmillrace.remote.url=file:///x";

    fn overrides(pairs: &str) -> TopicOverrides {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        TopicOverrides::from_request(pairs.map(|(key, value)| (key, Some(value)))).unwrap()
    }

    fn verdict(broker: &str, topic: &str) -> String {
        let (broker, _) = BrokerValues::from_properties(broker).unwrap();
        let checked = overrides(&format!("{TIERING_KEY}=true {topic}")).check_inherited(&broker);
        checked.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn a_tiered_topic_follows_kafkas_rules() {
        for accepted in [
            "",
            "cleanup.policy=",
            "retention.ms=-1 local.retention.ms=-1",
            "retention.bytes=10 local.retention.bytes=10",
            "remote.log.copy.disable=true retention.ms=5 local.retention.ms=5",
        ] {
            assert_eq!(verdict(TIERED, accepted), "", "{accepted}");
        }
        for (rejected, reason) in [
            ("cleanup.policy=compact,delete", "only supports topics with cleanup.policy=delete"),
            ("local.retention.ms=-1", "must not be -1 as retention.ms value is set as 604800000"),
            ("retention.bytes=10 local.retention.bytes=11", "more than retention.bytes property"),
            ("remote.log.copy.disable=true local.retention.ms=5", "identical value"),
        ] {
            assert!(verdict(TIERED, rejected).contains(reason), "{rejected}");
        }
        assert!(verdict("", "").starts_with("Tiered Storage functionality is disabled"));
        assert!(verdict(&format!("{SYSTEM_KEY}=true"), "").contains(URL_KEY));
    }

    #[test]
    fn a_backup_needs_a_store_and_takes_any_cleanup_policy() {
        let backed_up = "remote.storage.enable=false millrace.backup.interval.ms=0";
        assert_eq!(verdict(TIERED, &format!("{backed_up} cleanup.policy=compact")), "");
        assert!(verdict("", backed_up).starts_with("A backup needs an object store"));
        assert_eq!(verdict("", "remote.storage.enable=false millrace.backup.interval.ms=-1"), "");
    }

    #[test]
    fn a_tiered_topic_shows_a_backup_interval_unless_it_exempts_itself() {
        use crate::ConfigSource::{Default, DynamicTopic, StaticBroker};
        for (cluster, own, expected) in [
            ("", "", (3_600_000, Default)),
            ("millrace.backup.interval.ms=-1", "", (3_600_000, Default)),
            ("millrace.backup.interval.ms=5", "", (5, StaticBroker)),
            ("", "millrace.backup.interval.ms=-1", (-1, DynamicTopic)),
        ] {
            let (broker, _) =
                BrokerValues::from_properties(&format!("{TIERED}\n{cluster}")).unwrap();
            let topic = overrides(&format!("{TIERING_KEY}=true {own}"));
            let entry = topic.describe(&broker).into_iter().find(|it| it.name == BACKUP_KEY);
            let entry = entry.unwrap();
            assert_eq!((entry.value.unwrap().parse::<i64>().unwrap(), entry.source), expected);
            let interval_ms = TopicConfig::resolve(&topic, &broker).tiering.backup_interval_ms;
            assert_eq!(interval_ms.unwrap_or(-1), expected.0);
        }
        let (broker, _) = BrokerValues::from_properties(TIERED).unwrap();
        assert!(!TopicConfig::resolve(&overrides(""), &broker).tiering.is_uploaded());
    }

    #[test]
    fn tiering_is_turned_off_only_with_delete_on_disable() {
        let tiered = overrides("remote.storage.enable=true");
        assert!(overrides("").check_tiering_change(&tiered).is_err());
        assert!(
            overrides("remote.log.delete.on.disable=true").check_tiering_change(&tiered).is_ok()
        );
        assert!(overrides("").check_tiering_change(&overrides("")).is_ok());
    }
}
