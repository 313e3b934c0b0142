//! A JSON value that keeps the digits of its numbers and the order of its keys.
//!
//! `serde_json` does neither, and it misreads the last bit of some doubles. Its features that
//! change this would apply to every crate of the workspace.

use indexmap::IndexMap;
use serde_json::Value;

use crate::json_text::quote;
use crate::number::Exact;

pub(crate) type Object = IndexMap<String, Json>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Json {
    Null,
    Bool(bool),
    /// As written.
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Box<Object>),
}

/// How [`Json::print`] writes a value.
#[derive(Clone, Copy)]
pub(crate) struct Style {
    pub sort_keys: bool,
    pub number: fn(&str) -> String,
}

impl Style {
    /// The form of stored schemas. A node of an earlier release compares texts, so numbers are
    /// spelled as by `serde_json` unless that would change them.
    pub(crate) const STORED: Style = Style { sort_keys: true, number: stored_number };
}

impl Json {
    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    /// A number that is written without a fraction or an exponent, and fits `T`.
    pub(crate) fn as_integer<T: std::str::FromStr>(&self) -> Option<T> {
        if let Json::Number(text) = self { text.parse().ok() } else { None }
    }

    pub(crate) fn print(&self, style: Style, out: &mut String) {
        match self {
            Json::Null => *out += "null",
            Json::Bool(value) => *out += if *value { "true" } else { "false" },
            Json::Number(text) => *out += &(style.number)(text),
            Json::String(text) => *out += &quote(text),
            Json::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    *out += if index > 0 { "," } else { "" };
                    item.print(style, out);
                }
                out.push(']');
            }
            Json::Object(object) => {
                let members =
                    if style.sort_keys { sorted(object) } else { object.iter().collect() };
                out.push('{');
                for (index, (key, value)) in members.into_iter().enumerate() {
                    *out += &format!("{}{}:", if index > 0 { "," } else { "" }, quote(key));
                    value.print(style, out);
                }
                out.push('}');
            }
        }
    }

    pub(crate) fn to_text(&self, style: Style) -> String {
        let mut text = String::new();
        self.print(style, &mut text);
        text
    }

    /// The value for a library. A whole number of 64 bits is exact however it is written, and any
    /// other is the nearest double. `None` if a number exceeds every double.
    pub(crate) fn to_value(&self) -> Option<Value> {
        Some(match self {
            Json::Null => Value::Null,
            Json::Bool(value) => (*value).into(),
            Json::Number(text) => to_number(text)?.into(),
            Json::String(text) => text.as_str().into(),
            Json::Array(items) => items.iter().map(Json::to_value).collect::<Option<_>>()?,
            Json::Object(object) => {
                let members = object.iter().map(|(key, it)| Some((key.clone(), it.to_value()?)));
                Value::Object(members.collect::<Option<_>>()?)
            }
        })
    }
}

pub(crate) fn sorted(object: &Object) -> Vec<(&String, &Json)> {
    let mut members: Vec<_> = object.iter().collect();
    members.sort_unstable_by_key(|(key, _)| *key);
    members
}

/// One spelling for each value, however many digits it has.
pub(crate) fn by_value(number: &str) -> String {
    Exact::parse(number).map_or_else(|| number.to_owned(), |exact| exact.to_string())
}

pub(crate) fn is_integer(number: &str) -> bool {
    !number.contains(['.', 'e', 'E'])
}

fn stored_number(text: &str) -> String {
    let nearest = text.parse().ok().and_then(serde_json::Number::from_f64);
    let respelled = nearest.filter(|_| !is_integer(text)).map(|it| it.to_string());
    respelled.filter(|it| Exact::parse(it) == Exact::parse(text)).unwrap_or_else(|| text.to_owned())
}

fn to_number(text: &str) -> Option<serde_json::Number> {
    let nearest: f64 = text.parse().ok()?;
    let is_negative_zero = nearest == 0.0 && nearest.is_sign_negative();
    let whole = Exact::parse(text).and_then(|it| it.to_integer()).filter(|_| !is_negative_zero);
    whole.and_then(serde_json::Number::from_i128).or(serde_json::Number::from_f64(nearest))
}
