//! Looks up the settings of one listener with Kafka's precedence, including its JAAS modules.

use std::collections::BTreeMap;
use std::str::FromStr;

use config::BrokerValues;
use sasl::Mechanism;
use sasl::jaas::{self, Module};
use tls::{Setting, SettingError};

const JAAS_CONFIG: &str = "sasl.jaas.config";
const JAAS_FILE: &str = "millrace.jaas.file";
const JAAS_PROPERTY: &str = "java.security.auth.login.config";

/// The settings as one listener sees them.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub values: &'a BrokerValues,
    pub listener: &'a str,
}

fn setting((key, value): (String, &str)) -> Setting {
    Setting { key, value: value.to_owned() }
}

/// The Java system properties that Kafka would get from `KAFKA_OPTS`. The last definition wins.
fn system_properties() -> BTreeMap<String, String> {
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let definitions = options.split_whitespace().filter_map(|option| option.strip_prefix("-D"));
    let pairs = definitions.map(|text| text.split_once('=').unwrap_or((text, "")));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

impl Scope<'_> {
    /// The listener's own key, else the node's, else the default.
    pub fn get(&self, name: &str) -> Option<Setting> {
        self.prefixed(name).or_else(|| Some(setting((name.to_owned(), self.values.get(name)?))))
    }

    /// Only the listener's own key. Millrace's keys apply to the whole node.
    pub fn prefixed(&self, name: &str) -> Option<Setting> {
        let value = self.values.prefixed_value(self.listener, name);
        value.filter(|_| !name.contains("millrace.")).map(setting)
    }

    /// Like [`Self::get`], but a key for the listener's `mechanism` comes first. Never empty.
    pub fn of_mechanism(&self, mechanism: Mechanism, name: &str) -> Option<Setting> {
        let own = self.prefixed(&format!("{}.{name}", mechanism.name().to_lowercase()));
        own.or_else(|| self.get(name)).filter(|setting| !setting.value.is_empty())
    }

    /// The value of a numeric key, which the configuration has validated; 0 if it is out of range.
    pub fn number<T: FromStr + Default>(setting: Option<Setting>) -> T {
        setting.and_then(|setting| setting.value.parse().ok()).unwrap_or_default()
    }

    /// The key that holds the listener's JAAS module for `mechanism`.
    pub fn jaas_key(&self, mechanism: Mechanism) -> String {
        format!("listener.name.{}.{}.{JAAS_CONFIG}", self.listener, mechanism.name()).to_lowercase()
    }

    /// The JAAS file, from our key or from the Java property in Kafka's `KAFKA_OPTS`.
    pub fn jaas_file(&self) -> Option<Setting> {
        self.get(JAAS_FILE).filter(|setting| !setting.value.is_empty()).or_else(|| {
            let path = system_properties().remove(JAAS_PROPERTY)?;
            Some(Setting { key: format!("KAFKA_OPTS -D{JAAS_PROPERTY}"), value: path })
        })
    }

    /// The login module of `mechanism`: from its own key, else from the JAAS file. Kafka ignores a
    /// `sasl.jaas.config` without the mechanism's prefix; here it applies if the file has no
    /// module for the mechanism.
    pub fn module(&self, mechanism: Mechanism) -> Result<Option<Module>, SettingError> {
        let find = |modules: Vec<Module>| modules.into_iter().find(|it| it.is_for(mechanism));
        let parse = |key: &Setting| jaas::parse_modules(&key.value).map_err(|e| key.error(e));
        let key = self.of_mechanism(mechanism, JAAS_CONFIG);
        // A key for this mechanism applies whatever class it names, as in Kafka.
        if let Some(own) = key.as_ref().filter(|it| it.key == self.jaas_key(mechanism)) {
            return Ok(parse(own)?.pop());
        }
        let Some((file, modules)) = self.jaas_context()? else {
            return Ok(key.as_ref().map(parse).transpose()?.and_then(find));
        };
        let Some(module) = find(modules) else {
            // Kafka starts with any text in a key that it ignores.
            return Ok(key.as_ref().and_then(|key| parse(key).ok()).and_then(find));
        };
        let expanded = module.expand(&system_properties()).map(Some);
        expanded.map_err(|error| file.file_error(format!("{error}; set it with -D in KAFKA_OPTS")))
    }

    /// The JAAS file with the modules of its context `<listener>.KafkaServer` or `KafkaServer`.
    fn jaas_context(&self) -> Result<Option<(Setting, Vec<Module>)>, SettingError> {
        let Some(file) = self.jaas_file() else { return Ok(None) };
        // A comment ends at a line feed only.
        let text = config::decode_properties(&file.read_file()?).replace("\r\n", "\n");
        let contexts = jaas::parse_file(&text.replace('\r', "\n"));
        let mut contexts = contexts.map_err(|error| file.file_error(error))?;
        let own = contexts.remove(&format!("{}.KafkaServer", self.listener.to_lowercase()));
        Ok(own.or_else(|| contexts.remove("KafkaServer")).map(|modules| (file, modules)))
    }

    /// Logs a `sasl.jaas.config` without a mechanism's prefix that the JAAS file may override.
    pub fn warn_about_ignored_jaas_key(&self) {
        if let Some(Setting { key, .. }) = self.get(JAAS_CONFIG).filter(|it| !it.value.is_empty())
            && let Ok(Some(_)) = self.jaas_context()
        {
            tracing::warn!(
                listener = self.listener,
                "{key} has no effect beside a JAAS file with a module for the same mechanism; give \
                 it the prefix listener.name.<listener>.<mechanism>"
            );
        }
    }

    /// Fails if a key names a Java class other than Kafka's own: its checks would not run.
    pub fn reject_custom_class(setting: Option<Setting>) -> Result<(), SettingError> {
        const PACKAGE: &str = "org.apache.kafka.common.security.";
        match setting.filter(|it| !it.value.is_empty() && !it.value.starts_with(PACKAGE)) {
            Some(setting) => {
                Err(setting.error("Millrace does not load Java classes; remove the key"))
            }
            None => Ok(()),
        }
    }
}
