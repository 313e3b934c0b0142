//! `--env`: broker keys from `KAFKA_*` variables, by the rules of the apache/kafka image, and from
//! the `KAFKA_CFG_*` variables of Bitnami's image.
//!
//! Source: `KafkaDockerWrapper.getServerConfigsFromEnv`, the image's `configure` script, and
//! Bitnami's `libkafka.sh`. The images append `key=value` lines to a file, so backslash escapes in a
//! value apply. Unlike there, a line break in a value stays part of it and never begins another key.

use std::collections::{BTreeMap, BTreeSet};

use config::{key_without_prefix, parse_properties};

const PREFIX: &str = "KAFKA_";
/// Follows [`PREFIX`] in the variables of Bitnami's image.
const BITNAMI_PREFIX: &str = "CFG_";

/// Variables that configure the JVM or the image's scripts, without the prefix.
const NOT_KEYS: [&str; 12] = [
    "GC_LOG_OPTS",
    "HEAP_OPTS",
    "JMX_HOSTNAME",
    "JMX_OPTS",
    "JMX_PORT",
    "JVM_PERFORMANCE_OPTS",
    "LOG4J_LOGGERS",
    "LOG4J_OPTS",
    "LOG4J_ROOT_LOGLEVEL",
    "OPTS",
    "TOOLS_LOG4J_LOGLEVEL",
    "VERSION",
];

/// Where the image's users mount key stores and the files with their passwords.
const SECRETS: &str = "/etc/kafka/secrets";

/// Keys whose value names a file in [`SECRETS`], each with the key that the file provides.
const SECRET_FILES: [(&str, &str); 5] = [
    ("ssl.keystore.filename", "ssl.keystore.location"),
    ("ssl.truststore.filename", "ssl.truststore.location"),
    ("ssl.key.credentials", "ssl.key.password"),
    ("ssl.keystore.credentials", "ssl.keystore.password"),
    ("ssl.truststore.credentials", "ssl.truststore.password"),
];

/// Variables that a user sets for an effect which they do not have here, with the reason.
const WITHOUT_EFFECT: [(&str, &str); 2] = [
    ("CLUSTER_ID", "a new cluster generates its own id"),
    ("KAFKA_LOG4J_LOGGERS", "put a filter into KAFKA_MILLRACE_LOG_LEVEL"),
];

/// What the environment contributes to a node's configuration.
#[derive(Debug, Default)]
pub(super) struct Settings {
    /// `KEY=VALUE` in properties syntax; they take precedence over the file.
    pub overrides: Vec<String>,
    pub warnings: Vec<String>,
    /// The variables that set no key, with their values.
    pub ignored: BTreeMap<String, String>,
}

/// The settings in `variables`. Keys in `set_elsewhere` get no default.
///
/// # Errors
/// One sentence that names a variable with an invalid escape, or two that contradict each other.
pub(super) fn settings(
    variables: &BTreeMap<String, String>,
    set_elsewhere: &BTreeSet<String>,
) -> Result<Settings, String> {
    let mut keys = BTreeMap::new();
    let mut names_by_key = BTreeMap::new();
    let mut ignored = BTreeMap::new();
    for (name, value) in variables.iter().filter(|(name, _)| !is_service_link(name, variables)) {
        let key = key_of_variable(name);
        if !key.as_deref().is_some_and(is_known) {
            ignored.insert(name.clone(), value.clone());
        }
        let Some(key) = key else { continue };

        let value = escape_line_breaks(value);
        if parse_properties(&format!("key={value}")).is_err() {
            return Err(format!(
                "{}: \\u must be followed by four hexadecimal digits; write a backslash as \\\\",
                name.escape_debug()
            ));
        }
        if let Some(other) = names_by_key.insert(key.clone(), name)
            && keys.get(&key) != Some(&value)
        {
            let [other, name] = [other, name].map(|it| it.escape_debug());
            return Err(format!("{other} and {name} give one key different values; remove one"));
        }
        keys.insert(key, value);
    }
    for (shorthand, key) in SECRET_FILES {
        let Some(file) = keys.remove(shorthand) else { continue };
        let value = match key.ends_with(".location") {
            true => format!("{SECRETS}/{file}"),
            false => format!("${{directory:{SECRETS}:{file}}}"),
        };
        keys.insert(key.to_owned(), value);
    }
    let non_empty = |name: &str| variables.get(name).filter(|value| !value.is_empty());
    if let Some(level) = non_empty("KAFKA_LOG4J_ROOT_LOGLEVEL") {
        keys.entry("millrace.log.level".to_owned()).or_insert_with(|| log_level(level));
    }
    add_defaults(&mut keys, set_elsewhere);
    let without_effect = WITHOUT_EFFECT.iter().filter(|(name, _)| non_empty(name).is_some());
    let warnings = without_effect.map(|(name, reason)| format!("{name} has no effect: {reason}"));
    Ok(Settings {
        overrides: keys.iter().map(|(key, value)| format!("{}={value}", escape_key(key))).collect(),
        warnings: warnings.collect(),
        ignored,
    })
}

/// The key that a variable's name spells, which may be unknown.
fn key_of_variable(name: &str) -> Option<String> {
    let suffix = name.strip_prefix(PREFIX).filter(|suffix| !NOT_KEYS.contains(suffix))?;
    let Some(suffix) = suffix.strip_prefix(BITNAMI_PREFIX) else { return Some(key_of(suffix)) };

    // Bitnami's image spells the listeners SASL_SSL and SASL_PLAINTEXT with one underscore.
    let key = key_of(suffix);
    let of_listener = key.replacen("listener.name.sasl.", "listener.name.sasl_", 1);
    let is_of_listener = ["listener.name.sasl_ssl.", "listener.name.sasl_plaintext."]
        .iter()
        .any(|prefix| of_listener.starts_with(prefix));
    Some(if is_of_listener && is_known(&of_listener) { of_listener } else { key })
}

fn is_known(key: &str) -> bool {
    key_without_prefix(key).is_some() || SECRET_FILES.iter().any(|(short, _)| *short == key)
}

/// One underscore stands for `.`, two for `_` and three for `-`.
pub(super) fn key_of(suffix: &str) -> String {
    suffix.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

/// Kubernetes describes every Service in variables, such as `KAFKA_PORT` for one named `kafka`.
fn is_service_link(name: &str, variables: &BTreeMap<String, String>) -> bool {
    let parts = name.match_indices("_SERVICE_").chain(name.match_indices("_PORT"));
    let mut services = parts.map(|(at, _)| &name[..at]);
    services.any(|service| variables.contains_key(&format!("{service}_SERVICE_HOST")))
}

/// Keeps a value on one logical line. A backslash before a line break still continues the line.
fn escape_line_breaks(value: &str) -> String {
    let (mut escaped, mut follows_backslash) = (String::new(), false);
    for character in value.replace("\r\n", "\n").chars() {
        match character {
            '\n' | '\r' if !follows_backslash => escaped.push_str("\\n"),
            other => escaped.push(other),
        }
        follows_backslash = character == '\\' && !follows_backslash;
    }
    escaped
}

fn escape_key(key: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_alphanumeric() || b"._-".contains(&byte) => {
            char::from(byte).to_string()
        }
        _ => format!("\\u{unit:04x}"),
    };
    key.encode_utf16().map(escape).collect()
}

fn log_level(log4j_level: &str) -> String {
    match log4j_level.to_lowercase().as_str() {
        "fatal" => "error".to_owned(),
        "all" => "trace".to_owned(),
        other => escape_line_breaks(other),
    }
}

/// Without any setting, the image runs a single node for clients on `localhost`.
fn add_defaults(keys: &mut BTreeMap<String, String>, set_elsewhere: &BTreeSet<String>) {
    const ADVERTISED: &str = "advertised.listeners";
    const IDENTITY: [&str; 4] =
        ["node.id", "broker.id", "controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    keys.retain(|key, value| !(value.is_empty() && ["listeners", ADVERTISED].contains(&&**key)));
    let is_set = |key: &str| keys.contains_key(key) || set_elsewhere.contains(key);
    let mut defaults = Vec::new();
    if !IDENTITY.into_iter().any(is_set) {
        defaults.push(("node.id", "1".to_owned()));
    }
    match keys.get(ADVERTISED) {
        _ if is_set("listeners") => {}
        Some(advertised) => defaults.push(("listeners", on_every_interface(advertised))),
        None if is_set(ADVERTISED) => {}
        None => defaults.push((ADVERTISED, "PLAINTEXT://localhost:9092".to_owned())),
    }
    keys.extend(defaults.into_iter().map(|(key, value)| (key.to_owned(), value)));
}

/// The listeners with the names and ports of the advertised ones.
fn on_every_interface(advertised: &str) -> String {
    let without_host = |listener: &str| {
        let (name, address) = listener.split_once("://").filter(|it| !it.1.starts_with('/'))?;
        Some(format!("{name}://:{}", address.rsplit_once(':')?.1))
    };
    let listeners = advertised.split(',').map(|it| without_host(it).unwrap_or(it.to_owned()));
    listeners.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)], set_elsewhere: &[&str]) -> Result<Settings, String> {
        let variables = variables.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        settings(&variables.collect(), &set_elsewhere.iter().map(ToString::to_string).collect())
    }

    /// The keys and values as the loader parses them.
    fn parsed(variables: &[(&str, &str)], set_elsewhere: &[&str]) -> Vec<String> {
        let overrides = read(variables, set_elsewhere).unwrap().overrides;
        let properties = overrides.iter().flat_map(|pair| parse_properties(pair).unwrap());
        properties.map(|property| format!("{} -> {}", property.key, property.value)).collect()
    }

    fn without_defaults(variables: &[(&str, &str)]) -> Vec<String> {
        parsed(variables, &["node.id", "listeners"])
    }

    #[test]
    fn underscores_stand_for_dots_underscores_and_dashes() {
        let name = "KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___512_SASL_JAAS_CONFIG";
        assert_eq!(
            without_defaults(&[(name, "a=b"), ("KAFKA_MILLRACE_SHARDS", "2"), ("PATH", "/bin")]),
            [
                "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config -> a=b",
                "millrace.shards -> 2"
            ]
        );
    }

    #[test]
    fn variables_of_bitnamis_image_set_keys() {
        for (name, key) in [
            ("LOG_RETENTION_HOURS", "log.retention.hours"),
            ("SASL_ENABLED_MECHANISMS", "sasl.enabled.mechanisms"),
            ("LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "listener.name.sasl_ssl.ssl.client.auth"),
            ("LISTENER_NAME_SASL_SSL_CLIENT_AUTH", "listener.name.sasl.ssl.client.auth"),
            (
                "LISTENER_NAME_SASL_PLAINTEXT_SCRAM-SHA-256_SASL_JAAS_CONFIG",
                "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config",
            ),
        ] {
            let name = format!("KAFKA_CFG_{name}");
            assert_eq!(without_defaults(&[(&name, "1")]), [format!("{key} -> 1")]);
        }
    }

    #[test]
    fn two_variables_for_one_key_must_agree() {
        let both = |value| [("KAFKA_CFG_NODE_ID", "1"), ("KAFKA_NODE_ID", value)];
        assert_eq!(without_defaults(&both("1")), ["node.id -> 1"]);
        let error = read(&both("2"), &[]).unwrap_err();
        assert!(error.starts_with("KAFKA_CFG_NODE_ID and KAFKA_NODE_ID "), "{error}");
    }

    #[test]
    fn variables_of_the_jvm_and_of_kubernetes_services_are_not_keys() {
        let variables = [
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_MILLRACE_SERVICE_HOST", "10.0.0.1"),
            ("KAFKA_MILLRACE_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_MILLRACE_PORT_9092_TCP_PORT", "9092"),
            ("KAFKA_SASL_KERBEROS_SERVICE_NAME", "kafka"),
        ];
        assert_eq!(without_defaults(&variables), ["sasl.kerberos.service.name -> kafka"]);
    }

    #[test]
    fn a_value_has_the_escapes_of_a_file_and_cannot_set_another_key() {
        for (value, expected) in [
            ("a\nsuper.users=User:x", "a\nsuper.users=User:x"),
            ("a \\\r\n  b", "a b"),
            ("a\\\\\rb", "a\\\nb"),
            ("a\\nb", "a\nb"),
        ] {
            assert_eq!(without_defaults(&[("KAFKA_A", value)]), [format!("a -> {expected}")]);
        }
        assert_eq!(without_defaults(&[("KAFKA_A\nB:", "1")]), ["a\nb: -> 1"]);
        assert!(read(&[("KAFKA_A", "\\user")], &[]).unwrap_err().starts_with("KAFKA_A: "));
    }

    #[test]
    fn stores_and_their_passwords_are_files_in_the_secrets_directory() {
        let variables =
            [("KAFKA_SSL_KEYSTORE_FILENAME", "k.jks"), ("KAFKA_SSL_KEY_CREDENTIALS", "key")];
        assert_eq!(
            without_defaults(&variables),
            [
                "ssl.key.password -> ${directory:/etc/kafka/secrets:key}",
                "ssl.keystore.location -> /etc/kafka/secrets/k.jks"
            ]
        );
    }

    #[test]
    fn the_root_log_level_applies_unless_the_native_key_is_set() {
        let (root, native) = ("KAFKA_LOG4J_ROOT_LOGLEVEL", "KAFKA_MILLRACE_LOG_LEVEL");
        assert_eq!(without_defaults(&[(root, "FATAL")]), ["millrace.log.level -> error"]);
        let both = without_defaults(&[(root, "WARN"), (native, "debug")]);
        assert_eq!(both, ["millrace.log.level -> debug"]);
    }

    #[test]
    fn defaults_make_a_single_node_and_never_replace_a_setting() {
        let single = ["advertised.listeners -> PLAINTEXT://localhost:9092", "node.id -> 1"];
        assert_eq!(parsed(&[("KAFKA_LISTENERS", "")], &[]), single);
        assert!(parsed(&[], &["controller.quorum.voters", "advertised.listeners"]).is_empty());
        let advertised = [("KAFKA_ADVERTISED_LISTENERS", "A://h:1,B://[::1]:2")];
        assert_eq!(parsed(&advertised, &["node.id"])[1], "listeners -> A://:1,B://:2");
        assert_eq!(without_defaults(&advertised).len(), 1);
    }
}
