//! The settings of a link, parsed and validated.
//!
//! Certificates and keys are text in the settings. No key names a file, because a client could then
//! make nodes read their own files, and every node would need a copy.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use metadata::{LinkSettings, SCHEMAS_TOPIC};
use sasl::Mechanism;
use sasl::client::Credentials;
use sasl::scram::Hash;

use crate::patterns::Patterns;

pub(crate) const BOOTSTRAP: &str = "bootstrap.servers";
const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const TOPICS: &str = "topics";
const GROUPS: &str = "groups";
pub(crate) const PREFIX: &str = "topic.prefix";
const REPLICAS: &str = "replication.factor";
const INTERVAL: &str = "sync.interval.ms";
/// Needs format version 9.
pub(crate) const COPY: &str = "copy";
/// Present if a reversal has created the link. Needs format version 12.
pub(crate) const REVERSED: &str = "reversed";

/// The keys that describe the connection. They change together, or a new address would be sent
/// the old password.
pub(crate) const CONNECTION_KEYS: [&str; 13] = [
    BOOTSTRAP,
    PROTOCOL,
    MECHANISM,
    "sasl.username",
    "sasl.password",
    "sasl.tokenauth",
    "sasl.oauthbearer.token",
    "ssl.truststore.certificates",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "ssl.endpoint.identification.algorithm",
];
/// The keys whose values may be shown.
pub(crate) const PUBLIC_KEYS: [&str; 9] =
    [BOOTSTRAP, PROTOCOL, MECHANISM, TOPICS, GROUPS, PREFIX, REPLICAS, INTERVAL, COPY];

const BOOTSTRAP_ADDRESSES_MAX: usize = 32;
const INTERVAL_MS: RangeInclusive<u64> = 100..=3_600_000;
const INTERVAL_MS_DEFAULT: u64 = 5_000;

/// A host and a port.
pub(crate) type Address = (String, u16);

/// The typed form of [`LinkSettings`].
#[derive(Clone)]
pub(crate) struct Settings {
    pub bootstrap: Vec<Address>,
    pub tls: Option<tls::Settings>,
    pub credentials: Option<Credentials>,
    pub topics: Patterns,
    pub groups: Patterns,
    /// Precedes the source's name in the name of each mirror topic.
    pub prefix: String,
    pub replication_factor: Option<u64>,
    pub sync_interval: Duration,
    pub copies: Copies,
}

/// What a link copies besides its topics and group offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Copies {
    pub acls: bool,
    pub roles: bool,
    pub quotas: bool,
    pub schemas: bool,
}

impl Copies {
    pub(crate) fn parse(list: &str) -> Result<Copies, String> {
        let mut copies = Copies::default();
        for word in list.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            match word {
                "acls" => copies.acls = true,
                "roles" => copies.roles = true,
                "quotas" => copies.quotas = true,
                "schemas" => copies.schemas = true,
                _ => return Err(format!("{COPY}: choose among acls, roles, quotas and schemas")),
            }
        }
        Ok(copies)
    }

    pub(crate) fn has_access(self) -> bool {
        self.acls || self.roles || self.quotas
    }
}

impl Settings {
    /// The error names the key, and never has the value of a secret one.
    pub(crate) fn parse(LinkSettings(values): &LinkSettings) -> Result<Settings, String> {
        let is_known = |key: &str| {
            CONNECTION_KEYS.contains(&key) || PUBLIC_KEYS.contains(&key) || key == REVERSED
        };
        if let Some(key) = values.keys().find(|key| !is_known(key)) {
            return Err(format!("{} is not a setting of a link", context::excerpt(key)));
        }
        let get = |key: &str| values.get(key).map(String::as_str);
        let (has_tls, has_sasl) = match get(PROTOCOL) {
            None | Some("PLAINTEXT") => (false, false),
            Some("SSL") => (true, false),
            Some("SASL_PLAINTEXT") => (false, true),
            Some("SASL_SSL") => (true, true),
            _ => return Err(format!("{PROTOCOL}: use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")),
        };
        let patterns = |key, default| {
            Patterns::parse(get(key).unwrap_or(default)).map_err(|why| format!("{key}: {why}"))
        };
        let copies = Copies::parse(get(COPY).unwrap_or_default())?;
        let mut topics = patterns(TOPICS, "")?;
        if copies.schemas {
            topics.include(SCHEMAS_TOPIC);
            if !topics.matches(SCHEMAS_TOPIC) {
                return Err(format!(
                    "{TOPICS}: it excludes {SCHEMAS_TOPIC}, which has the schemas"
                ));
            }
        }
        if topics.is_empty() && !copies.has_access() {
            return Err(format!("{TOPICS}: name at least one topic or pattern"));
        }
        let setting =
            |key: &str| Some(tls::Setting { key: key.to_owned(), value: get(key)?.to_owned() });
        let interval_ms = number(values, INTERVAL, INTERVAL_MS)?.unwrap_or(INTERVAL_MS_DEFAULT);
        Ok(Settings {
            bootstrap: addresses(get(BOOTSTRAP).unwrap_or_default())?,
            tls: has_tls.then(|| tls::Settings::collect(setting)),
            credentials: has_sasl.then(|| credentials(values)).transpose()?,
            topics,
            groups: patterns(GROUPS, "*")?,
            prefix: get(PREFIX).unwrap_or_default().to_owned(),
            replication_factor: number(values, REPLICAS, 1..=i16::MAX as u64)?,
            sync_interval: Duration::from_millis(interval_ms),
            copies,
        })
    }

    /// The name of a source topic's mirror. The registry reads only one name.
    pub(crate) fn mirror_name(&self, topic: &str) -> String {
        match self.copies.schemas && topic == SCHEMAS_TOPIC {
            true => topic.to_owned(),
            false => format!("{}{topic}", self.prefix),
        }
    }

    /// Whether a source topic is to be mirrored. Wildcards skip names that begin with `_`, which
    /// by convention hold the state of a cluster's own services.
    pub(crate) fn selects(&self, topic: &str) -> bool {
        self.topics.matches(topic) && (!topic.starts_with('_') || self.topics.has_name(topic))
    }
}

fn number(
    values: &BTreeMap<String, String>,
    key: &str,
    range: RangeInclusive<u64>,
) -> Result<Option<u64>, String> {
    let invalid = || format!("{key}: use a number from {} to {}", range.start(), range.end());
    let parse = |text: &String| text.parse().ok().filter(|it| range.contains(it));
    values.get(key).map(|text| parse(text).ok_or_else(invalid)).transpose()
}

fn addresses(list: &str) -> Result<Vec<Address>, String> {
    let parse = |address: &str| {
        let address = address.trim();
        let address = address.split_once("://").map_or(address, |(_, rest)| rest);
        let (host, port) = address.rsplit_once(':')?;
        let is_host = |c: char| c.is_ascii_alphanumeric() || "._-[]:".contains(c);
        let is_valid = !host.is_empty() && host.chars().all(is_host);
        is_valid.then_some((host.to_owned(), port.parse().ok()?))
    };
    let all: Option<Vec<Address>> = list.split(',').map(parse).collect();
    all.filter(|all| all.len() <= BOOTSTRAP_ADDRESSES_MAX).ok_or_else(|| {
        format!("{BOOTSTRAP}: give 1 to {BOOTSTRAP_ADDRESSES_MAX} addresses as HOST:PORT,HOST:PORT")
    })
}

fn credentials(values: &BTreeMap<String, String>) -> Result<Credentials, String> {
    let required = |key: &str| values.get(key).cloned().ok_or_else(|| format!("{key} is missing"));
    let hash = match Mechanism::from_name(&required(MECHANISM)?) {
        Some(Mechanism::Plain) => None,
        Some(Mechanism::ScramSha256) => Some(Hash::Sha256),
        Some(Mechanism::ScramSha512) => Some(Hash::Sha512),
        Some(Mechanism::OAuthBearer) => {
            return Ok(Credentials::Bearer { token: required("sasl.oauthbearer.token")? });
        }
        Some(Mechanism::Gssapi) | None => {
            let supported = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";
            return Err(format!("{MECHANISM}: use {supported}"));
        }
    };
    let (user, password) = (required("sasl.username")?, required("sasl.password")?);
    let is_token = values.get("sasl.tokenauth").is_some_and(|it| it == "true");
    Ok(match hash {
        Some(hash) => Credentials::Scram { hash, user, password, is_token },
        None => Credentials::Plain { user, password },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(extra: &[(&str, &str)]) -> Result<Settings, String> {
        let base = [(BOOTSTRAP, "a:1, SSL://[::1]:2"), (TOPICS, "*,_schemas")];
        let pairs =
            base.iter().chain(extra).map(|(key, value)| (key.to_string(), value.to_string()));
        Settings::parse(&LinkSettings(pairs.collect()))
    }

    #[test]
    fn wildcards_skip_the_topics_of_services() {
        let settings = parse(&[]).unwrap();
        assert_eq!(settings.bootstrap, [("a".to_owned(), 1), ("[::1]".to_owned(), 2)]);
        assert_eq!(["a", "_schemas", "_b"].map(|it| settings.selects(it)), [true, true, false]);
    }

    #[test]
    fn copying_schemas_selects_their_topic_under_its_own_name() {
        let settings = parse(&[(TOPICS, "a"), (PREFIX, "p."), (COPY, "schemas")]).unwrap();
        assert!(settings.selects("_schemas"));
        assert_eq!(["a", "_schemas"].map(|it| settings.mirror_name(it)), ["p.a", "_schemas"]);
        assert!(parse(&[(TOPICS, "*,!_*"), (COPY, "schemas")]).is_err());
    }

    #[test]
    fn an_invalid_setting_is_named_without_its_value() {
        for (key, value) in [
            ("ssl.truststore.location", "secret"),
            (BOOTSTRAP, "user:secret@host:1"),
            (PROTOCOL, "secret"),
            (TOPICS, "!secret"),
            (INTERVAL, "99"),
            (REPLICAS, "0"),
            (COPY, "acls,secret"),
        ] {
            let error = parse(&[(key, value)]).err().unwrap();
            assert!(error.starts_with(key) && !error.contains("secret"), "{error}");
        }
        let error = parse(&[(PROTOCOL, "SASL_SSL"), (MECHANISM, "PLAIN")]).err();
        assert_eq!(error.as_deref(), Some("sasl.username is missing"));
    }
}
