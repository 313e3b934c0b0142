//! JSON as text: parsing with a depth limit, and removing white space.

use serde_json::Value;

use crate::error::{RecordError, SchemaError};
use crate::limits::JSON_DEPTH_MAX;

pub(crate) fn parse_schema(text: &str) -> Result<Value, SchemaError> {
    SchemaError::check("the nesting depth", depth(text), JSON_DEPTH_MAX)?;
    serde_json::from_str(text).map_err(|e| SchemaError::invalid(format!("not valid JSON: {e}")))
}

pub(crate) fn parse_record(text: &str) -> Result<Value, RecordError> {
    if depth(text) > JSON_DEPTH_MAX {
        return Err(too_deep());
    }
    serde_json::from_str(text).map_err(|e| RecordError::NotJson { reason: e.to_string() })
}

pub(crate) fn too_deep() -> RecordError {
    RecordError::Limit { what: "the nesting depth", max: JSON_DEPTH_MAX }
}

/// Unlike parsing and printing, this keeps the order of keys and the digits of numbers.
pub(crate) fn minify(text: &str) -> String {
    let kept = characters(text).filter(|(c, is_quoted)| *is_quoted || !c.is_ascii_whitespace());
    kept.map(|(c, _)| c).collect()
}

pub(crate) fn quote(text: &str) -> String {
    Value::from(text).to_string()
}

fn depth(text: &str) -> usize {
    let (mut depth, mut deepest) = (0usize, 0);
    for character in characters(text) {
        match character {
            ('{' | '[', false) => depth += 1,
            ('}' | ']', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

/// Each character, and whether it is inside a string.
fn characters(text: &str) -> impl Iterator<Item = (char, bool)> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.chars().map(move |c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = is_quoted && c == '\\' && !is_escaped;
        (c, is_quoted)
    })
}
