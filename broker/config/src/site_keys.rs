//! Separates the keys that define a cluster's behaviour from those that describe a site or a host.
//! A restore compares the former with the lost cluster's, and expects the latter to differ.

use crate::broker_keys::broker_key;
use crate::broker_values::BrokerValues;
use crate::key::Meaning;

/// The beginnings of the keys for identities, addresses, files, the object store and hardware.
#[rustfmt::skip]
const SITE_PREFIXES: &[&str] = &[
    "node.id", "broker.id", "broker.rack", "process.roles", "controller.", "millrace.quorum.",
    "millrace.format.", "config.providers", "listener", "advertised.", "inter.broker.",
    "security.inter.broker.", "millrace.peer.", "millrace.http.", "millrace.gateway.advertised.",
    "millrace.console.cluster.name", "millrace.console.hosts", "log.dir", "cordoned.", "metadata.",
    "millrace.log.", "ssl.keystore.", "ssl.truststore.", "millrace.remote.", "millrace.shard",
    "millrace.io.", "millrace.cpu.", "millrace.memory.", "millrace.wal.", "millrace.disk.",
];
const SITE_SUFFIXES: [&str; 4] = [".listen", ".path", ".file", ".cache.bytes"];

/// Whether a broker key has an effect, is no secret, and means the same at another site.
pub fn is_portable_key(name: &str) -> bool {
    broker_key(name).is_some_and(|key| key.meaning == Meaning::Applied && !key.is_sensitive())
        && !SITE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        && !SITE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

impl BrokerValues {
    /// The file's values of the [portable keys](is_portable_key), except those from a config provider.
    pub fn portable_file_values(&self) -> Vec<(String, String)> {
        let is_kept = |name: &str| is_portable_key(name) && self.placeholder(name).is_none();
        self.file.clone().into_iter().filter(|(name, _)| is_kept(name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_hardware_and_secrets_are_not_portable() {
        let file = [
            ("node.id", "1"),
            ("millrace.console.listen", "a:1"),
            ("millrace.memory.bytes", "5"),
            ("millrace.backup.secrets.key", "k"),
            ("plugin.password", "p"),
            ("super.users", "User:provided"),
            ("num.partitions", "6"),
        ];
        let values = BrokerValues {
            file: file.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            placeholders: [("super.users".to_owned(), "${env:USERS}".to_owned())].into(),
            ..BrokerValues::default()
        };
        assert_eq!(values.portable_file_values(), [("num.partitions".to_owned(), "6".to_owned())]);
    }
}
