//! `--env`: stops the start if a variable about security or retention would be ignored.
//!
//! The node would otherwise be open, or delete records, against its operator's intent. An
//! environment also holds the variables of other programs, so a name that does not begin with
//! `KAFKA` or `MILLRACE` counts only if it ends with a broker key.

use std::collections::BTreeMap;

use config::{key_without_prefix, parse_properties};

use super::environment::key_of;

/// A name is about security or retention if one of its words begins with one of these.
const CRITICAL_WORDS: [&str; 20] = [
    "acl",
    "auth",
    "certificate",
    "cleanup",
    "delegation",
    "everyone",
    "jaas",
    "kerberos",
    "keystore",
    "oauth",
    "password",
    "principal",
    "retention",
    "sasl",
    "scram",
    "security",
    "ssl",
    "tls",
    "truststore",
    "users",
];

/// Keys with these words configure components that a node does not have, or config providers.
const OTHER_COMPONENTS: [&str; 6] = ["encoder", "jmx", "providers", "rlmm", "rsm", "zookeeper"];

/// The variables of the client commands, which may run in the node's container.
const OF_COMMANDS: [&str; 4] =
    ["MILLRACE_CA_PASSWORD", "MILLRACE_SASL_PASSWORD", "MILLRACE_SASL_TOKEN", "MILLRACE_SASL_USER"];

/// Checks the variables that set no key. `sources` has all of the node's settings, in properties
/// syntax.
///
/// # Errors
/// One line for each variable that stops the start. Values may be secret, and are left out.
pub(super) fn check(ignored: &BTreeMap<String, String>, sources: &[&str]) -> Result<(), String> {
    let properties = sources.iter().flat_map(|text| parse_properties(text).unwrap_or_default());
    let settings: BTreeMap<String, String> = properties.map(|it| (it.key, it.value)).collect();

    let mut errors = Vec::new();
    for (name, value) in ignored {
        let placeholder_end = format!(":{name}}}");
        if value.is_empty() || settings.values().any(|it| it.contains(&placeholder_end)) {
            continue;
        }

        let spelled = key_of(name);
        let meant = key_at_end(&spelled).filter(|key| is_critical(key));
        let is_for_broker = (spelled.starts_with("kafka") || spelled.starts_with("millrace"))
            && !OF_COMMANDS.contains(&name.as_str());
        let name = name.escape_debug();
        match meant {
            _ if words(&spelled).any(|word| OTHER_COMPONENTS.contains(&word)) => {}
            Some(key) if settings.get(key) == Some(value) => {}
            Some(key) => errors.push(format!(
                "{name} would be ignored, but is about security or retention; rename it to {}, or \
                 unset it",
                variable_of(key)
            )),
            None if is_for_broker && is_critical(&spelled) => errors.push(format!(
                "{name} would be ignored, but is about security or retention; set the broker key \
                 that has its effect, and unset it"
            )),
            None => {}
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}

fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(['.', '_', '-'])
}

fn is_critical(name: &str) -> bool {
    words(name).any(|word| CRITICAL_WORDS.iter().any(|critical| word.starts_with(critical)))
}

/// The longest broker key that consists of the last words of `name`.
fn key_at_end(name: &str) -> Option<&str> {
    let after_separators = name.match_indices(['.', '_', '-']).map(|(at, _)| &name[at + 1..]);
    std::iter::once(name).chain(after_separators).find(|key| key_without_prefix(key).is_some())
}

fn variable_of(key: &str) -> String {
    let suffix = key.replace('_', "__").replace('-', "___").replace('.', "_");
    format!("KAFKA_{}", suffix.to_uppercase().escape_debug())
}

#[cfg(test)]
mod tests {
    use super::super::environment::settings;
    use super::*;

    fn check_variable(name: &str, value: &str, file: &str) -> Result<(), String> {
        let variables = BTreeMap::from([(name.to_owned(), value.to_owned())]);
        check(&settings(&variables, &Default::default()).unwrap().ignored, &[file])
    }

    #[test]
    fn a_critical_key_with_another_prefix_stops_the_start_and_its_variable_is_named() {
        for prefix in ["", "MILLRACE_", "KAFKA_CONFIG_", "KAFKACFG_", "kafka_", "BROKER__"] {
            for key in ["AUTHORIZER_CLASS_NAME", "LOG_RETENTION_HOURS", "SUPER_USERS"] {
                let error = check_variable(&format!("{prefix}{key}"), "secret", "").unwrap_err();
                assert!(error.starts_with(&format!("{prefix}{key} ")), "{error}");
                assert!(error.contains(&format!("rename it to KAFKA_{key},")), "{error}");
                assert!(!error.contains("secret"), "{error}");
            }
        }
    }

    #[test]
    fn a_critical_variable_for_the_broker_that_is_no_key_stops_the_start() {
        for name in [
            "KAFKA_CLIENT_USERS",
            "KAFKA_TLS_CLIENT_AUTH",
            "KAFKA_INTER_BROKER_PASSWORD",
            "KAFKA_CFG_RETENTION_MS",
            "MILLRACE_LOG_RETENTION_DAYS",
            "KAFKA_CFG_SASL_ENABLED_MECHANISMS_FILE",
        ] {
            assert!(check_variable(name, "1", "").unwrap_err().starts_with(name));
            assert_eq!(check_variable(name, "", ""), Ok(()));
        }
    }

    #[test]
    fn applied_variables_and_those_of_other_programs_do_not_stop_the_start() {
        for name in [
            "KAFKA_CFG_LOG_RETENTION_HOURS",
            "KAFKA_SSL_KEYSTORE_FILENAME",
            "KAFKA_CFG_ZOOKEEPER_SSL_CLIENT_ENABLE",
            "KAFKA_ENABLE_KRAFT",
            "MILLRACE_SASL_PASSWORD",
            "SSL_CERT_FILE",
            "SSH_AUTH_SOCK",
            "LOG_DIR",
        ] {
            assert_eq!(check_variable(name, "1", ""), Ok(()));
        }
    }

    #[test]
    fn a_variable_whose_value_reaches_its_key_does_not_stop_the_start() {
        let check_with = |file| check_variable("MY_SSL_KEY_PASSWORD", "a", file);
        assert_eq!(check_with("ssl.key.password=${env:MY_SSL_KEY_PASSWORD}"), Ok(()));
        assert_eq!(check_with("ssl.key.password=a"), Ok(()));
        assert!(check_with("ssl.key.password=b").is_err());
    }
}
