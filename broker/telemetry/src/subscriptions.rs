//! Matches clients against the configs of resource type CLIENT_METRICS.
//!
//! Source: Kafka's `ClientMetricsConfigs` and `ClientMetricsManager`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bounded_regex::{Dfa, Flags};
use limiter::{Holder, Requester};

/// The client attributes that the config `match` can select on.
const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

const INTERVAL_MS_DEFAULT: i32 = 300_000;
const ALL_METRICS: &str = "*";
/// A pattern that compiles to more than this matches no client.
const PATTERN_BYTES_MAX: usize = 256 << 10;
/// The compiled patterns of all subscriptions.
const PATTERNS_BYTES_MAX: usize = 8 << 20;

/// The pattern of a new `match` entry; `None` unless the entry is a selector, `=`, and a pattern
/// that is not empty and has no `=`.
pub fn selector_pattern(entry: &str) -> Option<&str> {
    let (name, pattern) = entry.trim().split_once('=')?;
    let is_valid = SELECTORS.contains(&name.trim()) && !pattern.is_empty();
    (is_valid && !pattern.contains('=')).then_some(pattern)
}

/// The sender of a request.
#[derive(Clone, Debug, Default)]
pub struct Client {
    /// In Kafka's text form.
    pub instance_id: String,
    /// The name that quotas use.
    pub user: String,
    pub client_id: String,
    pub software_name: String,
    pub software_version: String,
    pub source_address: String,
    pub source_port: String,
}

impl Client {
    pub(crate) fn holder(&self) -> Holder {
        let (user, client_id) = (self.user.as_str().into(), self.client_id.as_str().into());
        Requester { user, client_id }.holder_of("")
    }

    /// In the order of [`SELECTORS`].
    fn attributes(&self) -> [&str; 6] {
        [
            &self.instance_id,
            &self.client_id,
            &self.software_name,
            &self.software_version,
            &self.source_address,
            &self.source_port,
        ]
    }
}

/// What one client must push: the union of the subscriptions that match it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// A checksum of the other fields, so it is the same on every node.
    pub id: i32,
    /// Name prefixes, or only `*`.
    pub metrics: BTreeSet<String>,
    pub interval_ms: i32,
}

impl Subscription {
    pub(crate) fn includes(&self, name: &str) -> bool {
        self.metrics.iter().any(|prefix| prefix == ALL_METRICS || name.starts_with(prefix))
    }
}

/// One compiled subscription.
#[derive(Debug)]
pub struct Rule {
    /// Patterns by index in [`SELECTORS`]; all must match.
    patterns: Vec<(usize, Dfa)>,
    metrics: Vec<String>,
    interval_ms: i32,
}

/// The compiled subscriptions of the cluster.
#[derive(Debug, Default)]
pub struct Subscriptions {
    rules: Vec<Arc<Rule>>,
    pattern_bytes: usize,
}

impl Subscriptions {
    /// Adds a subscription. Returns false if its patterns do not fit.
    pub fn add(&mut self, rule: &Arc<Rule>) -> bool {
        let bytes: usize = rule.patterns.iter().map(|(_, pattern)| pattern.bytes()).sum();
        let fits = self.pattern_bytes + bytes <= PATTERNS_BYTES_MAX;
        if fits {
            self.pattern_bytes += bytes;
            self.rules.push(rule.clone());
        }
        fits
    }

    pub(crate) fn of(&self, client: &Client) -> Subscription {
        let (mut metrics, mut interval_ms) = (BTreeSet::new(), INTERVAL_MS_DEFAULT);
        for rule in self.rules.iter().filter(|rule| rule.matches(client)) {
            metrics.extend(rule.metrics.iter().cloned());
            interval_ms = interval_ms.min(rule.interval_ms);
        }
        if metrics.contains(ALL_METRICS) {
            metrics.retain(|prefix| prefix == ALL_METRICS);
        }
        let text = format!("{} {interval_ms} {metrics:?}", client.instance_id);
        Subscription { id: record::crc32c(text.as_bytes()).cast_signed(), metrics, interval_ms }
    }
}

impl Rule {
    /// Compiles the validated configs of a subscription; `None` if a pattern is too complex.
    pub fn compile(configs: &BTreeMap<String, String>) -> Option<Rule> {
        let list = |key: &str| {
            let items = configs.get(key).into_iter().flat_map(|text| text.split(','));
            items.map(str::trim).filter(|item| !item.is_empty())
        };
        let mut patterns = BTreeMap::new();
        for selector in list("match") {
            let (name, pattern) = selector.split_once('=')?;
            patterns.insert(SELECTORS.iter().position(|it| *it == name.trim())?, pattern.trim());
        }
        let compile = |(index, pattern)| Some((index, compile_pattern(pattern)?));
        let interval_ms = list("interval.ms").next().and_then(|text| text.parse().ok());
        Some(Rule {
            patterns: patterns.into_iter().map(compile).collect::<Option<_>>()?,
            metrics: list("metrics").map(str::to_owned).collect(),
            interval_ms: interval_ms.unwrap_or(INTERVAL_MS_DEFAULT),
        })
    }

    fn matches(&self, client: &Client) -> bool {
        self.patterns.iter().all(|(index, pattern)| pattern.is_match(client.attributes()[*index]))
    }
}

/// As in Java, classes such as `\w` are ASCII, and the pattern must match the whole attribute.
fn compile_pattern(pattern: &str) -> Option<Dfa> {
    Dfa::whole(bounded_regex::parse(pattern, Flags::default()).ok()?, PATTERN_BYTES_MAX).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(pattern: &str) -> Option<Arc<Rule>> {
        let configs = BTreeMap::from([("match".to_owned(), format!("client_id={pattern}"))]);
        Rule::compile(&configs).map(Arc::new)
    }

    #[test]
    fn each_pattern_and_all_patterns_together_are_bounded() {
        assert!(rule(&format!("(?iu){}", r"[\S\s]".repeat(170))).is_none());
        let (rule, mut all) = (rule("[ab]*a[ab]{8}").unwrap(), Subscriptions::default());
        let added = (0..10_000).take_while(|_| all.add(&rule)).count();
        assert!((100..10_000).contains(&added), "{added}");
    }

    #[test]
    fn a_match_entry_is_one_selector_and_one_pattern() {
        assert_eq!(selector_pattern(" client_id =a.*"), Some("a.*"));
        for entry in ["client_id=a=b", "client_id=", "client_id", "other=a"] {
            assert_eq!(selector_pattern(entry), None, "{entry}");
        }
    }
}
