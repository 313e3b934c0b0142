//! The request guard's table, from Kafka's message schemas.
//!
//! It covers every version of every request that Kafka's broker listener accepts, served or not, so
//! serving another API needs no change here. `net/protocol/src/guard/schema.rs` defines the
//! notation.

use super::schemas::{KAFKA_VERSION, Schemas, text, versions};
use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Write;

const PATH: &str = "net/protocol/src/guard/requests.rs";

/// Sizes in memory of the types that `kafka-protocol` decodes into, on a 64-bit target.
const BYTES_SIZE: usize = 32;
const VEC_SIZE: usize = 24;
const UNKNOWN_TAGS_SIZE: usize = 24;
const STRUCT_ALIGNMENT: usize = 8;

/// Each fixed-size type with its notation and size.
const FIXED: [(&str, char, usize); 8] = [
    ("bool", 'b', 1),
    ("int8", '1', 1),
    ("int16", '2', 2),
    ("uint16", 'H', 2),
    ("int32", '4', 4),
    ("int64", '8', 8),
    ("float64", 'F', 8),
    ("uuid", 'U', 16),
];

/// Each length-prefixed type with its notation: plain, nullable, compact, compact and nullable.
const PREFIXED: [(&str, [char; 4]); 3] = [
    ("string", ['s', 'S', 'c', 'C']),
    ("bytes", ['y', 'Y', 'z', 'Z']),
    ("records", ['R', 'R', 'Q', 'Q']),
];

/// The table's path and content.
pub fn render(schemas: &Schemas) -> Result<(String, String)> {
    let on_broker = |schema: &&Value| {
        schema["listeners"].as_array().is_some_and(|all| all.contains(&"broker".into()))
    };
    let mut requests: Vec<&Value> = schemas.values().filter(on_broker).collect();
    requests.sort_by_key(|request| request["apiKey"].as_i64());
    let mut out = format!(
        "//! The schemas of all requests that Kafka {KAFKA_VERSION}'s broker listener accepts, one \
         row per range of\n\
         //! versions with the same layout: API key, first version, last version, fields.\n\
         //! [`super::schema`] defines the notation.\n\
         //!\n\
         //! Written by `cargo xtask generate` from Kafka's message schemas; do not edit.\n\n\
         #[rustfmt::skip]\n\
         pub(super) const REQUESTS: &[(i16, i16, i16, &str)] = &[\n"
    );
    for request in requests {
        let name = text(request, "name")?;
        writeln!(out, "    // {}", name.trim_end_matches("Request"))?;
        for (first, last, fields) in rows(request).with_context(|| format!("schema {name}"))? {
            writeln!(out, "    ({}, {first}, {last}, \"{fields}\"),", request["apiKey"])?;
        }
    }
    Ok((PATH.to_owned(), out + "];\n"))
}

/// First version, last version and notation of each layout of a request.
fn rows(request: &Value) -> Result<Vec<(i16, i16, String)>> {
    let mut rows: Vec<(i16, i16, String)> = Vec::new();
    for version in versions(request, "validVersions")? {
        let is_flexible = versions(request, "flexibleVersions")?.contains(&version);
        let fields = Layout { request, version, is_flexible }.of_struct(request)?;
        match rows.last_mut() {
            Some((_, last, previous)) if *previous == fields => *last = version,
            _ => rows.push((version, version, fields)),
        }
    }
    Ok(rows)
}

/// One version of one request.
struct Layout<'a> {
    request: &'a Value,
    version: i16,
    is_flexible: bool,
}

impl<'a> Layout<'a> {
    fn applies(&self, field: &Value, attribute: &str) -> Result<bool> {
        Ok(versions(field, attribute)?.contains(&self.version))
    }

    /// The fields of a request or of a struct field, which lists them or names a common struct.
    fn fields(&self, owner: &'a Value) -> Result<&'a Vec<Value>> {
        if let Some(fields) = owner["fields"].as_array() {
            return Ok(fields);
        }
        let name = text(owner, "type")?.trim_start_matches("[]");
        let mut common = self.request["commonStructs"].as_array().into_iter().flatten();
        let fields = common.find(|it| it["name"] == name).and_then(|it| it["fields"].as_array());
        fields.with_context(|| format!("unknown type {name}"))
    }

    fn of_struct(&self, owner: &'a Value) -> Result<String> {
        let (mut out, mut tagged) = (String::new(), BTreeMap::new());
        for field in self.fields(owner)? {
            if self.applies(field, "taggedVersions")? {
                let tag = field["tag"].as_u64().context("a tagged field has no tag")?;
                tagged.insert(tag, format!("{tag}:{}", self.of_field(field)?));
            } else if self.applies(field, "versions")? {
                out += &self.of_field(field)?;
            }
        }
        if self.is_flexible {
            write!(out, "{{{}}}", tagged.into_values().collect::<Vec<_>>().join(","))?;
        }
        Ok(out)
    }

    fn of_field(&self, field: &'a Value) -> Result<String> {
        let is_nullable = self.applies(field, "nullableVersions")?;
        let prefix = if is_nullable { "?" } else { "" };
        let kind = text(field, "type")?;
        let Some(element) = kind.strip_prefix("[]") else {
            return match self.of_primitive(kind, is_nullable) {
                Some(primitive) => Ok(primitive.into()),
                None => Ok(format!("{prefix}({})", self.of_struct(field)?)),
            };
        };
        let inside = match self.of_primitive(element, false) {
            Some(primitive) => primitive.into(),
            None => self.of_struct(field)?,
        };
        let (open, close) = if self.is_flexible { ('<', '>') } else { ('[', ']') };
        Ok(format!("{prefix}{open}{};{inside}{close}", self.size(element, field)?))
    }

    fn of_primitive(&self, kind: &str, is_nullable: bool) -> Option<char> {
        let form = 2 * usize::from(self.is_flexible) + usize::from(is_nullable);
        let fixed = FIXED.iter().find(|(name, ..)| *name == kind).map(|(_, letter, _)| *letter);
        fixed.or(PREFIXED.iter().find(|(name, _)| *name == kind).map(|(_, letters)| letters[form]))
    }

    /// The size in memory of a value of `field` with type `kind`. A struct has the fields of all
    /// versions.
    fn size(&self, kind: &str, field: &'a Value) -> Result<usize> {
        if let Some((.., size)) = FIXED.iter().find(|(name, ..)| *name == kind) {
            return Ok(*size);
        }
        if PREFIXED.iter().any(|(name, _)| *name == kind) {
            return Ok(BYTES_SIZE);
        }
        if kind.starts_with("[]") {
            return Ok(VEC_SIZE);
        }
        let sizes = self.fields(field)?.iter().map(|inner| self.size(text(inner, "type")?, inner));
        Ok((sizes.sum::<Result<usize>>()? + UNKNOWN_TAGS_SIZE).next_multiple_of(STRUCT_ALIGNMENT))
    }
}

#[cfg(test)]
mod tests {
    use super::super::schemas::parse;
    use super::rows;

    #[test]
    fn versions_with_one_layout_share_a_row() {
        let request = parse(
            r#"// A comment.
            { "validVersions": "0-3", "flexibleVersions": "3+", "fields": [
              { "type": "string", "versions": "0+", "nullableVersions": "2+" },
              { "type": "int64", "versions": "3+", "taggedVersions": "3+", "tag": 5 },
              { "type": "[]Item", "versions": "0+", "nullableVersions": "3" } ],
              "commonStructs": [ { "name": "Item", "fields": [
                { "type": "int16", "versions": "0-2" },
                { "type": "[]uuid", "versions": "3+" } ] } ] }"#,
        );
        let expected = [(0, 1, "s[56;2]"), (2, 2, "S[56;2]"), (3, 3, "C?<56;<16;U>{}>{5:8}")];
        let expected = expected.map(|(first, last, fields)| (first, last, fields.to_owned()));
        assert_eq!(rows(&request.unwrap()).unwrap(), expected);
    }

    #[test]
    fn an_unknown_type_is_an_error() {
        let request =
            r#"{ "validVersions": "0", "fields": [{ "type": "int128", "versions": "0" }] }"#;
        assert_eq!(rows(&parse(request).unwrap()).unwrap_err().to_string(), "unknown type int128");
    }
}
