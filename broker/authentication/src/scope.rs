//! Looks up the settings of one listener with Kafka's precedence, including its JAAS modules.

use std::str::FromStr;

use config::BrokerValues;
use sasl::Mechanism;
use sasl::jaas::{self, Module};
use tls::{Setting, SettingError};

const JAAS_CONFIG: &str = "sasl.jaas.config";
const JAAS_FILE: &str = "millrace.jaas.file";
const JAAS_PROPERTY: &str = "-Djava.security.auth.login.config=";

/// The settings as one listener sees them.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub values: &'a BrokerValues,
    pub listener: &'a str,
}

fn setting((key, value): (String, &str)) -> Setting {
    Setting { key, value: value.to_owned() }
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
            let options = std::env::var("KAFKA_OPTS").ok()?;
            let path = options.split_whitespace().find_map(|it| it.strip_prefix(JAAS_PROPERTY))?;
            Some(setting((format!("KAFKA_OPTS {}", JAAS_PROPERTY.trim_end_matches('=')), path)))
        })
    }

    /// The login module of `mechanism`: from `sasl.jaas.config`, else from the JAAS file's context
    /// `<listener>.KafkaServer` or `KafkaServer`.
    pub fn module(&self, mechanism: Mechanism) -> Result<Option<Module>, SettingError> {
        let find = |modules: Vec<Module>| modules.into_iter().find(|it| it.is_for(mechanism));
        if let Some(setting) = self.of_mechanism(mechanism, JAAS_CONFIG) {
            let mut modules = jaas::parse_modules(&setting.value).map_err(|e| setting.error(e))?;
            // A key for this mechanism applies whatever class it names, as in Kafka.
            if setting.key == self.jaas_key(mechanism) {
                return Ok(modules.pop());
            }
            if let Some(module) = find(modules) {
                return Ok(Some(module));
            }
        }
        let Some(file) = self.jaas_file() else { return Ok(None) };
        let contexts = jaas::parse_file(&String::from_utf8_lossy(&file.read_file()?));
        let mut contexts = contexts.map_err(|error| file.file_error(error))?;
        let own = contexts.remove(&format!("{}.KafkaServer", self.listener.to_lowercase()));
        Ok(own.or_else(|| contexts.remove("KafkaServer")).and_then(find))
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
