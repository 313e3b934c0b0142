//! Settings that are accepted but not honored as written. The broker logs each warning.

use std::fmt;

use crate::broker_keys::reasons;
use crate::key::{Key, Meaning};
use crate::value::Value;

/// The most that one record batch can hold, whatever `max.message.bytes` allows.
const BATCH_BYTES_MAX: i64 = 32 << 20;

/// Why replication factor 2 deserves a warning. In Kafka it survives a stopped broker.
pub const TWO_REPLICAS_RISK: &str = "a partition needs a majority of its replicas, so it goes offline when either of two nodes stops";

/// One log line about one or more keys. It never contains the value of a text key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    pub keys: Vec<String>,
    message: String,
}

impl Warning {
    pub(crate) fn new(keys: Vec<String>, message: String) -> Warning {
        Warning { keys, message }
    }

    /// `predicate` continues a sentence whose subject is the key.
    pub(crate) fn about(name: &str, predicate: &str) -> Warning {
        Warning::new(vec![name.to_owned()], format!("{} {predicate}", printable(name)))
    }

    pub(crate) fn no_effect(keys: Vec<String>, reason: &str) -> Warning {
        let verb = if keys.len() == 1 { "has" } else { "have" };
        let names: Vec<String> = keys.iter().map(|name| printable(name)).collect();
        let message = format!("{} {verb} no effect: {reason}", names.join(", "));
        Warning { keys, message }
    }

    /// For an override of a topic or a group. Tools copy default values, so those are not reported.
    pub(crate) fn for_override(key: &Key, text: &str) -> Option<Warning> {
        let value = Value::parse(key, text).ok()?;
        let default = key.default.and_then(|text| Value::parse(key, text).ok());
        match key.meaning {
            Meaning::NoEffect(reason) if default.as_ref() != Some(&value) => {
                Some(Warning::no_effect(vec![key.name.to_owned()], reason))
            }
            _ => Warning::for_batch_size(key.name, &value),
        }
    }

    pub(crate) fn for_replication_factor(name: &str, value: &Value) -> Option<Warning> {
        let is_two = name.ends_with(".replication.factor") && matches!(value, Value::Integer(2));
        is_two.then(|| Warning::about(name, &format!("is 2: {TWO_REPLICAS_RISK}; use 3")))
    }

    pub(crate) fn for_batch_size(name: &str, value: &Value) -> Option<Warning> {
        let is_batch_size = matches!(name, "max.message.bytes" | "message.max.bytes");
        let too_large = matches!(value, Value::Integer(bytes) if *bytes > BATCH_BYTES_MAX);
        (is_batch_size && too_large).then(|| Warning::about(name, reasons::LARGEST_BATCH))
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// A user's key name for a log line: bounded, with control and invisible characters escaped.
pub(crate) fn printable(name: &str) -> String {
    const CHARS_MAX: usize = 120;
    let escaped: String = name.chars().take(CHARS_MAX).flat_map(char::escape_debug).collect();
    if name.chars().count() > CHARS_MAX { escaped + "..." } else { escaped }
}
