//! From the text of a `server.properties` to validated values: overrides, config providers, the
//! checks of each key, and then the rules across keys.
//!
//! Every problem of one stage is reported at once. Every setting that is accepted but not honored
//! produces a warning.

use std::collections::BTreeMap;

use crate::broker_keys::{broker_key, reasons};
use crate::broker_values::{BrokerValues, key_without_prefix};
use crate::error::{ConfigError, InvalidConfig};
use crate::key::{Key, Meaning};
use crate::node_config::NodeConfig;
use crate::properties::{Property, parse_properties};
use crate::providers::{EmptySource, ProviderSource, Providers};
use crate::security_protocol::is_listener_security_key;
use crate::unknown_key::UnknownKey;
use crate::value::Value;
use crate::warning::Warning;
use crate::{rules, working_range};

/// Prefixes under which Kafka passes any key to plug-in classes.
const PLUGIN_PREFIXES: &[&str] = &["config.providers.", "rsm.config.", "rlmm.config."];

/// How a file is read.
#[derive(Clone, Copy)]
pub struct Loader<'a> {
    /// `KEY=VALUE` pairs in properties syntax, which take precedence over the file.
    pub overrides: &'a [String],
    /// Whether any unknown key stops startup.
    pub strict: bool,
    pub source: &'a dyn ProviderSource,
}

impl Default for Loader<'_> {
    fn default() -> Self {
        Loader { overrides: &[], strict: false, source: &EmptySource }
    }
}

/// The outcome of checking the keys of a file one by one.
#[derive(Default)]
struct Findings {
    values: BrokerValues,
    errors: Vec<ConfigError>,
    warnings: Vec<Warning>,
    unknown: Vec<UnknownKey>,
    /// The TLS and SASL keys, each with the error of its placeholder, if any. They count only if
    /// something is secured.
    security: Vec<(String, Option<ConfigError>)>,
    /// Keys without effect, by reason.
    ignored: BTreeMap<&'static str, Vec<String>>,
}

impl Loader<'_> {
    /// Reads the configuration of a node.
    pub fn load(&self, text: &str) -> Result<(NodeConfig, Vec<Warning>), ConfigError> {
        let mut findings = self.check(text)?;
        let config = NodeConfig::with_values(findings.values.clone());
        let config = config.map_err(|error| findings.explain(error))?;
        let name = "offsets.topic.replication.factor";
        if config.values.set_value(name).is_some()
            && config.offsets_topic_replication_factor > 1
            && !config.quorum.is_clustered()
        {
            findings.warnings.push(Warning::about(name, reasons::SINGLE_NODE));
        }
        Ok((config, findings.into_warnings()))
    }

    /// Reads the values of a file, which need not be enough to start a node.
    pub(crate) fn load_values(
        &self,
        text: &str,
    ) -> Result<(BrokerValues, Vec<Warning>), ConfigError> {
        let findings = self.check(text)?;
        Ok((findings.values.clone(), findings.into_warnings()))
    }

    fn check(&self, text: &str) -> Result<Findings, ConfigError> {
        let mut findings = Findings::default();
        let properties = self.merge(text, &mut findings.warnings)?;
        let written = properties.iter().map(|p| (p.key.clone(), p.value.clone())).collect();
        let providers = Providers::declared_in(&written, self.source)?;
        for Property { key: name, value, .. } in properties {
            if let Err(error) = self.check_property(&mut findings, &providers, name, value) {
                let error = findings.explain(error);
                findings.errors.push(error);
            }
        }
        let is_secured = findings.values.uses_security();
        for (name, unresolved) in std::mem::take(&mut findings.security) {
            match is_secured || findings.values.maps_local_users(&name) {
                true if findings.values.is_for_unknown_listener(&name) => {
                    findings.ignore(&name, reasons::UNKNOWN_LISTENER);
                }
                true => findings.errors.extend(unresolved),
                false => findings.ignore(&name, reasons::NOTHING_SECURED),
            }
        }
        findings.errors.extend(check_zookeeper(&written).err());
        ConfigError::all(std::mem::take(&mut findings.errors))?;
        let violations = rules::check_file(&findings.values).into_iter();
        ConfigError::all(violations.map(|rule| InvalidConfig::from(rule).into()).collect())?;
        findings.values.pin_min_insync_replicas();
        Ok(findings)
    }

    /// One property per key, in order of first appearance. The last value wins, as in Java.
    fn merge(&self, text: &str, warnings: &mut Vec<Warning>) -> Result<Vec<Property>, ConfigError> {
        let mut merged: Vec<Property> = Vec::new();
        let mut positions: BTreeMap<String, usize> = BTreeMap::new();
        // Parsed apart, or a backslash at the end of the file would swallow the first override.
        let overrides = self.overrides.iter().map(|pair| (pair.as_str(), false));
        for (text, is_file) in [(text, true)].into_iter().chain(overrides) {
            for mut property in parse_properties(text)? {
                property.value = trim(&property.value).to_owned();
                let position = *positions.entry(property.key.clone()).or_insert(merged.len());
                let Some(earlier) = merged.get_mut(position) else {
                    merged.push(property);
                    continue;
                };
                if is_file && earlier.value != property.value {
                    let (old, new) = (earlier.line, property.line);
                    let predicate = format!("on line {old} has no effect: line {new} overrides it");
                    warnings.push(Warning::about(&property.key, &predicate));
                }
                *earlier = property;
            }
        }
        Ok(merged)
    }

    fn check_property(
        &self,
        findings: &mut Findings,
        providers: &Providers<'_>,
        name: String,
        written: String,
    ) -> Result<(), ConfigError> {
        let Some(key) = key_without_prefix(&name) else {
            if PLUGIN_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
                if !providers.uses_key(&name) {
                    findings.ignore(&name, reasons::PLUGIN);
                }
            } else {
                let unknown = UnknownKey::new(&name);
                if unknown.is_critical || self.strict {
                    return Err(ConfigError::UnknownKey(unknown));
                }
                findings.unknown.push(unknown);
            }
            findings.values.file.insert(name, written);
            return Ok(());
        };
        let is_security = key.meaning == Meaning::Applied && is_listener_security_key(key.name);
        let ignored = match key.meaning {
            _ if is_security => None,
            Meaning::NoEffect(reason) => Some(reason),
            Meaning::Applied if broker_key(&name).is_none() => Some(reasons::PER_LISTENER),
            Meaning::Applied | Meaning::Rejected(_) => None,
        };
        if let Some(reason) = ignored {
            findings.ignore(&name, reason);
        }
        let text = match providers.resolve(key.name, &written) {
            Ok(text) => trim(&text).to_owned(),
            // A secret that nothing uses need not exist on this host.
            Err(_) if ignored.is_some() => return Ok(()),
            Err(error) if is_security => {
                findings
                    .security
                    .push((name.clone(), Some(ConfigError::Placeholder { name, error })));
                return Ok(());
            }
            Err(error) => return Err(ConfigError::Placeholder { name, error }),
        };
        if is_security {
            findings.security.push((name.clone(), None));
        }
        if text != written {
            findings.values.placeholders.insert(name.clone(), written);
        }
        let value = parse(key, &name, &text)?;
        findings.warnings.extend(working_range::warning(&name, &value));
        if ignored.is_none() {
            findings.warnings.extend(Warning::for_replication_factor(&name, &value));
        }
        findings.values.file.insert(name, text);
        Ok(())
    }
}

impl Findings {
    fn ignore(&mut self, name: &str, reason: &'static str) {
        self.ignored.entry(reason).or_default().push(name.to_owned());
    }

    /// Points out the typo behind a missing key, and replaces a resolved value by its placeholder.
    fn explain(&self, error: ConfigError) -> ConfigError {
        let (name, reason) = match &error {
            ConfigError::Missing { name, .. } => {
                let typo = self.unknown.iter().find(|key| key.is_misspelling_of(name));
                return typo.cloned().map_or(error, ConfigError::UnknownKey);
            }
            ConfigError::Invalid(InvalidConfig::Value { name, reason, .. })
            | ConfigError::Rejected { name, reason, .. } => (name.as_str(), reason),
            ConfigError::BadListener { name, reason, .. } => (*name, reason),
            _ => return error,
        };
        let Some(placeholder) = self.values.placeholder(name) else { return error };
        let (name, value) = (name.to_owned(), placeholder.to_owned());
        ConfigError::Rejected { name, value, reason: reason.clone() }
    }

    fn into_warnings(self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        if !self.unknown.is_empty() {
            let items: Vec<String> = self.unknown.iter().map(ToString::to_string).collect();
            let keys = self.unknown.into_iter().map(|key| key.name).collect();
            warnings
                .push(Warning::new(keys, format!("ignoring unknown keys: {}", items.join(", "))));
        }
        let ignored = self.ignored.into_iter();
        warnings.extend(ignored.map(|(reason, keys)| Warning::no_effect(keys, reason)));
        warnings.extend(self.warnings);
        warnings
    }
}

/// Java's `String.trim`, which Kafka applies to every value.
fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c <= ' ')
}

/// Parses the value of `name`, which is `key` with or without a listener prefix.
fn parse(key: &Key, name: &str, text: &str) -> Result<Value, ConfigError> {
    let value = Value::parse(key, text).map_err(|error| match error {
        InvalidConfig::Value { value, reason, .. } => {
            InvalidConfig::Value { name: name.to_owned(), value, reason }
        }
        other => other,
    })?;
    match key.meaning {
        Meaning::Rejected(reason) if text != key.default.unwrap_or_default() => {
            let reason = format!("{reason}; to run without it, remove `{name}`");
            Err(ConfigError::Rejected { name: name.to_owned(), value: text.to_owned(), reason })
        }
        _ => Ok(value),
    }
}

/// Nodes that rely on ZooKeeper to find each other would each start a cluster of their own.
fn check_zookeeper(file: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    const MIGRATION: &str = "zookeeper.metadata.migration.enable";
    const CONNECT: &str = "zookeeper.connect";
    let value = |name: &str| file.get(name).filter(|value| !value.is_empty());
    let has_quorum =
        value("controller.quorum.voters").or(value("controller.quorum.bootstrap.servers"));
    if value(MIGRATION).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err(ConfigError::ZooKeeper { name: MIGRATION });
    }
    match (value(CONNECT), has_quorum) {
        (Some(_), None) => Err(ConfigError::ZooKeeper { name: CONNECT }),
        _ => Ok(()),
    }
}
