//! A key of the file that is in no table: a vendor's, one that Kafka has removed, or a typo.
//!
//! Kafka ignores such keys, so real files are full of them. Most only cause a warning. A key stops
//! startup if ignoring it could expose or delete data: an unknown `millrace.*` key, or a near miss
//! of a security, retention or data-directory key.

use std::fmt;

use crate::broker_keys::broker_keys;
use crate::topic_keys::{broker_key_of_topic, topic_key};
use crate::warning::printable;

/// Edits within which a name counts as a misspelling of a critical key.
const NEAR_MISS_EDITS_MAX: usize = 2;

/// Longer names are not compared with the tables; the longest known one has 60 characters.
const COMPARED_BYTES_MAX: usize = 80;

/// A known key is critical if its name contains one of these.
const CRITICAL: &[&str] = &[
    "ssl.",
    "sasl.",
    "security.",
    "authorizer.",
    "super.users",
    "allow.everyone.",
    "millrace.audit.",
    "principal.builder",
    "policy",
    "delegation.token.",
    "retention",
    "log.dir",
];

/// Any unknown name with such a prefix is meant as the given key: `log.retention.days`.
const CRITICAL_PREFIXES: &[(&str, &str)] = &[
    ("log.retention.check", "log.retention.check.interval.ms"),
    ("log.retention.min", "log.retention.minutes"),
    ("log.retention.size", "log.retention.bytes"),
    ("log.retention.mb", "log.retention.bytes"),
    ("log.retention.gb", "log.retention.bytes"),
    ("log.retention", "log.retention.hours"),
    ("offsets.retention", "offsets.retention.minutes"),
    ("log.cleanup.polic", "log.cleanup.policy"),
    ("log.director", "log.dirs"),
    ("authorizer.class", "authorizer.class.name"),
    ("create.topic.policy.class", "create.topic.policy.class.name"),
    ("alter.config.policy.class", "alter.config.policy.class.name"),
];

/// Keys of earlier Kafka releases, by name or by prefix, and the key that replaces each.
const REMOVED: &[(&str, Option<&str>)] = &[
    ("zookeeper.", None),
    ("password.encoder.", None),
    ("inter.broker.protocol.version", None),
    ("log.message.format.version", None),
    ("log.message.downconversion.enable", None),
    ("log.message.timestamp.difference.max.ms", Some("log.message.timestamp.before.max.ms")),
    ("control.plane.listener.name", None),
    ("broker.id.generation.enable", None),
    ("reserved.broker.max.id", None),
    ("leader.imbalance.per.broker.percentage", None),
    ("controlled.shutdown.max.retries", None),
    ("controlled.shutdown.retry.backoff.ms", None),
    ("offsets.commit.required.acks", None),
    ("auto.include.jmx.reporter", None),
    ("delegation.token.master.key", Some("delegation.token.secret.key")),
    ("host.name", Some("listeners")),
    ("port", Some("listeners")),
    ("advertised.host.name", Some("advertised.listeners")),
    ("advertised.port", Some("advertised.listeners")),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    pub name: String,
    hint: Hint,
    /// Whether the key stops startup even without `--strict`.
    pub(crate) is_critical: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Hint {
    None,
    Nearest(String),
    Removed { successor: Option<&'static str> },
    TopicKey { broker_key: Option<&'static str> },
}

impl UnknownKey {
    pub(crate) fn new(name: &str) -> UnknownKey {
        let (hint, is_critical) = classify(name);
        UnknownKey { name: name.to_owned(), hint, is_critical }
    }

    pub(crate) fn is_misspelling_of(&self, key: &str) -> bool {
        matches!(&self.hint, Hint::Nearest(nearest) if nearest == key)
    }

    /// The error message when the key stops startup.
    pub(crate) fn error_message(&self) -> String {
        let name = printable(&self.name);
        match &self.hint {
            Hint::Nearest(nearest) => {
                format!("unknown key \"{name}\"; did you mean \"{nearest}\"?")
            }
            _ => format!("unknown key {self}; remove `{name}`"),
        }
    }
}

/// The name with its hint, as one item of a list.
impl fmt::Display for UnknownKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", printable(&self.name))?;
        match &self.hint {
            Hint::None => Ok(()),
            Hint::Nearest(nearest) => write!(f, " (did you mean \"{nearest}\"?)"),
            Hint::Removed { successor: None } => write!(f, " (removed from Kafka)"),
            Hint::Removed { successor: Some(key) } => write!(f, " (replaced by {key})"),
            Hint::TopicKey { broker_key: None } => write!(f, " (a topic config)"),
            Hint::TopicKey { broker_key: Some(key) } => {
                write!(f, " (a topic config; the broker's key is {key})")
            }
        }
    }
}

fn classify(name: &str) -> (Hint, bool) {
    let is_removed = |old: &str| name == old || old.ends_with('.') && name.starts_with(old);
    if let Some((_, successor)) = REMOVED.iter().find(|(old, _)| is_removed(old)) {
        return (Hint::Removed { successor: *successor }, false);
    }
    if topic_key(name).is_some() {
        return (Hint::TopicKey { broker_key: broker_key_of_topic(name) }, false);
    }
    let (listener_prefix, base) = split_listener_prefix(name);
    let base = normalize(base);
    let is_ours = base.starts_with("millrace.");
    let nearest = nearest_key(&base);
    let by_prefix = CRITICAL_PREFIXES.iter().find(|(prefix, _)| base.starts_with(prefix));
    let (meant, is_critical) = match (nearest, by_prefix) {
        (Some((edits, key)), _) if edits <= NEAR_MISS_EDITS_MAX => {
            // Without `listeners` a node serves plaintext on every interface.
            (key, key == "listeners" || CRITICAL.iter().any(|part| key.contains(part)))
        }
        (_, Some((_, key))) => (*key, true),
        (Some((edits, key)), None) if edits <= 3 + key.len() / 4 => (key, false),
        _ => return (Hint::None, is_ours),
    };
    (Hint::Nearest(format!("{listener_prefix}{meant}")), is_critical || is_ours)
}

/// Splits after `listener.name.<listener>.`, if the name begins so.
fn split_listener_prefix(name: &str) -> (&str, &str) {
    let rest = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    name.split_at(rest.map_or(0, |(_, base)| name.len() - base.len()))
}

/// Undoes the spelling of environment variables, and drops quotes and invisible characters.
fn normalize(name: &str) -> String {
    let normalized = name.chars().filter_map(|c| match c {
        '_' | '-' | '.' => Some('.'),
        c => c.is_ascii_alphanumeric().then(|| c.to_ascii_lowercase()),
    });
    normalized.collect()
}

/// The closest public key, and the number of edits that lead to it.
fn nearest_key(name: &str) -> Option<(usize, &'static str)> {
    if name.len() > COMPARED_BYTES_MAX {
        return None;
    }
    let public = broker_keys().filter(|key| !key.internal || key.since_kafka_4_4);
    let similar =
        public.filter(|key| key.name.len().abs_diff(name.len()) <= 3 + key.name.len() / 4);
    similar.map(|key| (strsim::osa_distance(name, key.name), key.name)).min()
}
