//! JSON that clients choose, kept as text. A parsed value can take 100 times the size of its text.
//!
//! `serde_json`'s `RawValue` would do this, but its feature makes every `Value` in the workspace
//! parse the string under a magic key as JSON, which defeats the limits on size and depth.

use std::fmt;
use std::sync::Arc;

use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// Text that would take more than this is never parsed. Only earlier releases could store it.
const PARSED_BYTES_MAX: usize = 16 << 20;
/// The memory of a value with its key, and that of the first node of an object's tree.
const VALUE_BYTES: usize = 96;
const OBJECT_BYTES: usize = 640;

/// An estimate of the memory that the arrays and objects of a JSON text take once it is parsed.
pub fn parsed_bytes(json: &[u8]) -> usize {
    let (mut bytes, mut is_quoted, mut is_escaped) = (0, false, false);
    for byte in json {
        is_quoted ^= *byte == b'"' && !is_escaped;
        is_escaped = is_quoted && *byte == b'\\' && !is_escaped;
        bytes += match byte {
            _ if is_quoted => 0,
            b',' => VALUE_BYTES,
            b'[' => 2 * VALUE_BYTES,
            b'{' => OBJECT_BYTES,
            _ => 0,
        };
    }
    bytes
}

/// A JSON value. Equal values have equal texts, unless they are too large to parse.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JsonText(Arc<str>);

impl JsonText {
    pub fn of(value: &Value) -> JsonText {
        JsonText(value.to_string().into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The value, or null if it is too large to parse.
    pub fn value(&self) -> Value {
        parse(&self.0).unwrap_or_default()
    }
}

fn parse(text: &str) -> Option<Value> {
    let is_small = parsed_bytes(text.as_bytes()) <= PARSED_BYTES_MAX;
    is_small.then(|| serde_json::from_str(text).ok()).flatten()
}

impl<'de> Deserialize<'de> for JsonText {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<JsonText, D::Error> {
        let mut text = String::new();
        Printer { out: &mut text, prefix: "" }.deserialize(from)?;
        // Parsing sorts the keys.
        Ok(parse(&text).map_or_else(|| JsonText(text.into()), |value| JsonText::of(&value)))
    }
}

/// Prints a value while it is being read.
struct Printer<'a> {
    out: &'a mut String,
    /// The separator before the value, if there is one.
    prefix: &'static str,
}

impl Printer<'_> {
    fn print<E>(self, value: impl Into<Value>) -> Result<(), E> {
        let value: Value = value.into();
        self.out.push_str(&value.to_string());
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Printer<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        self.out.push_str(self.prefix);
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Printer<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.print(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.print(value)
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.print(value)
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.print(value)
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.print(value)
    }

    fn visit_str<E>(self, value: &str) -> Result<(), E> {
        self.print(value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let (out, mut prefix) = (self.out, "");
        out.push('[');
        while items.next_element_seed(Printer { out: &mut *out, prefix })?.is_some() {
            prefix = ",";
        }
        out.push(']');
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let (out, mut prefix) = (self.out, "");
        out.push('{');
        while members.next_key_seed(Printer { out: &mut *out, prefix })?.is_some() {
            members.next_value_seed(Printer { out: &mut *out, prefix: ":" })?;
            prefix = ",";
        }
        out.push('}');
        Ok(())
    }
}

/// Prints a JSON object in which some values are [`JsonText`]s.
#[derive(Default)]
pub struct ObjectWriter(String);

impl ObjectWriter {
    pub fn field(&mut self, name: &str, value: &impl Serialize) {
        self.add(name, &serde_json::to_string(value).expect("all map keys are strings"));
    }

    /// Adds nothing for `None`.
    pub fn text(&mut self, name: &str, value: Option<&JsonText>) {
        if let Some(value) = value {
            self.add(name, value.as_str());
        }
    }

    pub fn finish(self) -> String {
        if self.0.is_empty() { "{}".to_owned() } else { self.0 + "}" }
    }

    fn add(&mut self, name: &str, json: &str) {
        let separator = if self.0.is_empty() { "{" } else { "," };
        self.0.extend([separator, Value::from(name).to_string().as_str(), ":", json]);
    }
}
