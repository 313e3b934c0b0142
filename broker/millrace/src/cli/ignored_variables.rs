//! `--env`: stops the start if a variable about security or retention would be ignored.
//!
//! The node would otherwise be open, or delete records, against its operator's intent. An
//! environment also holds the variables of other programs, so a name that does not begin with
//! `KAFKA` or `MILLRACE` counts only if it ends with a broker key.

use std::collections::BTreeMap;

use config::{broker_key, key_without_prefix, parse_properties};
use sasl::Mechanism;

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

/// A broker key is also about security if it ends with one of these.
const CRITICAL_KEY_ENDS: [&str; 5] =
    ["listener.name", "masked.fields", "oidc.client.id", "read.only", "secrets.key"];

const LISTENER_PREFIX: &str = "listener.name.";

/// Keys with these words configure components that a node does not have, or config providers.
const OTHER_COMPONENTS: [&str; 8] =
    ["encoder", "exporter", "jmx", "providers", "reporter", "rlmm", "rsm", "zookeeper"];

/// The variables of the client commands, which may run in the node's container.
const OF_COMMANDS: [&str; 4] =
    ["MILLRACE_CA_PASSWORD", "MILLRACE_SASL_PASSWORD", "MILLRACE_SASL_TOKEN", "MILLRACE_SASL_USER"];

/// Checks the variables that set no key. `sources` has all of the node's settings, in properties
/// syntax: the file, then the overrides.
///
/// # Errors
/// One line for each variable that stops the start. Values may be secret, and are left out.
pub(super) fn check(ignored: &BTreeMap<String, String>, sources: &[&str]) -> Result<(), String> {
    let properties = sources.iter().flat_map(|text| parse_properties(text).unwrap_or_default());
    let settings: BTreeMap<String, String> = properties.map(|it| (it.key, it.value)).collect();

    let mut errors = misspelled_listeners(&settings, sources.get(1..).unwrap_or_default());
    for (name, value) in ignored {
        if value.is_empty() || settings.iter().any(|(key, it)| is_used_in(key, it, name, value)) {
            continue;
        }

        let spelled = key_of(name);
        let meant = key_at_end(&spelled).filter(|key| is_critical_setting(key, value));
        let is_for_broker = (spelled.starts_with("kafka") || spelled.starts_with("millrace"))
            && !OF_COMMANDS.contains(&name.as_str());
        let name = name.escape_debug();
        match meant {
            _ if words(&spelled).any(|word| OTHER_COMPONENTS.contains(&word)) => {}
            _ if spelled.contains("confluent.metadata.server.") => {}
            Some(key) if settings.get(key) == Some(value) => {}
            // The key at the end would apply to all listeners.
            Some(key) if spelled.contains(LISTENER_PREFIX) && !key.starts_with(LISTENER_PREFIX) => {
                errors.push(format!(
                    "{name} would be ignored, but is about security; in the names of the listener \
                     and the mechanism, write __ for _ and ___ for -"
                ));
            }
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

/// Whether a setting has the variable's placeholder, or is a login module with its value.
fn is_used_in(key: &str, setting: &str, name: &str, value: &str) -> bool {
    let is_expanded = key.ends_with("sasl.jaas.config") && is_expanded_in(setting, name, value);
    is_expanded || setting.contains(&format!(":{name}}}"))
}

/// Whether a login module has the variable's value: Kubernetes expands `$(NAME)` in other variables
/// before the node sees them. `true`, `false` and names such as `admin` also match by chance, so the
/// option must fit the variable if its name tells which option that is.
fn is_expanded_in(module: &str, name: &str, value: &str) -> bool {
    if value.eq_ignore_ascii_case("true") || value.eq_ignore_ascii_case("false") {
        return false;
    }

    let spelled = key_of(name);
    let expected = match key_at_end(&spelled) {
        Some(key) => format!("{key}=\"{value}\""),
        None if words(&spelled).any(|word| word == "users") => format!("user_{value}="),
        None => format!("\"{value}\""),
    };
    module.contains(&expected)
}

/// One error for each critical override whose listener has a dot in place of `_` or `-`, which makes
/// it a key that no listener reads.
fn misspelled_listeners(settings: &BTreeMap<String, String>, overrides: &[&str]) -> Vec<String> {
    let endpoints = settings.get("listeners").into_iter().flat_map(|list| list.split(','));
    let names = endpoints.filter_map(|it| Some(it.split_once("://")?.0.trim().to_lowercase()));
    let listeners = Vec::from_iter(names);

    let mut errors = Vec::new();
    let properties = overrides.iter().flat_map(|text| parse_properties(text).unwrap_or_default());
    for key in properties.map(|it| it.key).filter(|key| is_critical(key)) {
        let Some(rest) = key.strip_prefix(LISTENER_PREFIX) else { continue };
        let after = |listener: &str| rest.strip_prefix(listener)?.strip_prefix('.');
        if listeners.iter().any(|listener| after(listener).is_some_and(is_listener_setting)) {
            continue;
        }

        let meant = listeners.iter().filter(|it| it.contains(['_', '-'])).find_map(|listener| {
            let suffix = after(&listener.replace(['_', '-'], "."))?;
            Some((listener, suffix))
        });
        let Some((listener, suffix)) = meant else { continue };

        // In EXTERNAL_SSL_CLIENT_AUTH, one word ends the listener's name and begins the key.
        let suffix = match key_without_prefix(&key) {
            Some(known) if !is_listener_setting(suffix) => known.name,
            _ => suffix,
        };
        let variable = variable_of(&format!("{LISTENER_PREFIX}{listener}.{suffix}"));
        errors.push(format!(
            "{} would be ignored, but is about security; set it as {variable}",
            key.escape_debug()
        ));
    }
    errors
}

/// Whether `suffix` may follow a listener's name: it is a key, or begins with a SASL mechanism.
fn is_listener_setting(suffix: &str) -> bool {
    let first_word = suffix.split('.').next().unwrap_or_default();
    broker_key(suffix).is_some() || Mechanism::from_name(&first_word.to_uppercase()).is_some()
}

fn is_critical_setting(key: &str, value: &str) -> bool {
    let secures_listener = key == "listeners" && (value.contains("SSL") || value.contains("SASL"));
    is_critical(key) || secures_listener || CRITICAL_KEY_ENDS.iter().any(|end| key.ends_with(end))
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
            "CONFLUENT_METRICS_REPORTER_SSL_TRUSTSTORE_LOCATION",
            "KAFKA_CONFLUENT_METADATA_SERVER_SSL_KEYSTORE_LOCATION",
            "BROKER_LISTENERS",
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
        let expanded = "sasl.jaas.config=M required password=\"a\";";
        assert_eq!(check_variable("KAFKA_ADMIN_PASSWORD", "a", expanded), Ok(()));
    }

    #[test]
    fn an_ignored_variable_that_would_secure_a_port_stops_the_start() {
        for (name, value) in [
            ("BROKER_LISTENERS", "SSL://:9093"),
            ("MILLRACE_CONSOLE_MASKED_FIELDS", "card"),
            ("MILLRACE_CONSOLE_READ_ONLY", "true"),
            ("MILLRACE_HTTP_LISTENER_NAME", "EXTERNAL"),
        ] {
            assert!(check_variable(name, value, "").unwrap_err().contains("rename it to KAFKA_"));
        }
    }

    #[test]
    fn a_listener_whose_underscore_became_a_dot_stops_the_start() {
        let check_with = |listeners: &str| {
            let key = "listener.name.external.ssl.ssl.client.auth=required";
            check(&BTreeMap::new(), &[&format!("listeners={listeners}"), key])
        };
        let error = check_with("A://:1,EXTERNAL_SSL://:2").unwrap_err();
        assert!(error.ends_with("KAFKA_LISTENER_NAME_EXTERNAL__SSL_SSL_CLIENT_AUTH"), "{error}");
        assert_eq!(check_with("A://:1"), Ok(()));

        let name = "KAFKA_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG";
        assert!(check_variable(name, "a", "").unwrap_err().contains("write __ for _"));
    }

    fn check_override(listeners: &str, key: &str) -> Result<(), String> {
        let overrides = format!("listener.name.{key}=a");
        check(&BTreeMap::new(), &[&format!("listeners={listeners}"), &overrides])
    }

    #[test]
    fn a_misspelled_listener_stops_the_start_although_its_first_word_is_another_listener() {
        let listeners = "EXTERNAL://:1,EXTERNAL_SSL://:2,EXTERNAL_PLAIN://:3";
        let error = check_override(listeners, "external.ssl.ssl.client.auth").unwrap_err();
        assert!(error.ends_with("KAFKA_LISTENER_NAME_EXTERNAL__SSL_SSL_CLIENT_AUTH"), "{error}");

        for key in [
            "external.ssl.client.auth",
            "external.plain.sasl.jaas.config",
            "external_ssl.ssl.client.auth",
        ] {
            assert_eq!(check_override(listeners, key), Ok(()));
        }
    }

    #[test]
    fn the_advice_names_a_key_if_the_listener_ends_with_the_first_word_of_that_key() {
        let error = check_override("EXTERNAL_SSL://:1", "external.ssl.client.auth").unwrap_err();
        assert!(error.ends_with("KAFKA_LISTENER_NAME_EXTERNAL__SSL_SSL_CLIENT_AUTH"), "{error}");
    }

    #[test]
    fn an_ignored_switch_stops_the_start_although_a_login_module_has_the_same_value() {
        let file = "sasl.jaas.config=M required useKeyTab=\"true\";";
        assert!(check_variable("MILLRACE_CONSOLE_READ_ONLY", "true", file).is_err());
    }

    #[test]
    fn a_variable_with_users_stops_the_start_unless_a_login_module_defines_its_user() {
        let check_with = |file| check_variable("KAFKA_CLIENT_USERS", "admin", file);
        assert!(check_with(r#"sasl.jaas.config=M required username="admin";"#).is_err());
        assert!(check_with(r#"sasl.jaas.config=M required user_admin2="admin";"#).is_err());

        let defined = r#"sasl.jaas.config=M required username="admin" user_admin="a";"#;
        assert_eq!(check_with(defined), Ok(()));
    }

    #[test]
    fn a_quoted_value_outside_a_login_module_does_not_hide_an_ignored_variable() {
        assert!(check_variable("KAFKA_ADMIN_PASSWORD", "a", r#"broker.rack="a""#).is_err());
    }

    #[test]
    fn a_login_module_hides_an_ignored_key_only_if_it_has_that_key_as_an_option() {
        let file = r#"sasl.jaas.config=M required user_a="a" ssl.truststore.password="b";"#;
        assert!(check_variable("MILLRACE_SUPER_USERS", "a", file).is_err());
        assert!(check_variable("MY_SSL_TRUSTSTORE_PASSWORD", "a", file).is_err());
        assert_eq!(check_variable("MY_SSL_TRUSTSTORE_PASSWORD", "b", file), Ok(()));
    }
}
