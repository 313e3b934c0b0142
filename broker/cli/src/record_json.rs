//! The JSON form of a record, which `consume` writes and `produce` reads.
//!
//! Bytes are a string if they are valid UTF-8, otherwise a list of numbers, so nothing is lost.
//! A key or value in hex or base64 has a field that names the encoding.

use crate::encoding::{Encoding, Field, Transcoder};
use crate::{record_dumps, time_grammar};
use anyhow::{Context, Result, anyhow, bail};
use clap::ValueEnum;
use client::ReadRecord;
use serde_json::{Value, json};

/// A record as the user gave it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct InputRecord {
    pub partition: Option<i32>,
    pub timestamp_ms: Option<i64>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    pub key_encoding: Option<Encoding>,
    pub value_encoding: Option<Encoding>,
}

impl InputRecord {
    /// Describes a timestamp that seems to be in another unit than milliseconds. In seconds it is a
    /// time in 1970, and retention would delete the record at once.
    pub fn doubtful_timestamp(&self) -> Option<String> {
        let given = self.timestamp_ms?;
        let (unit, ms) = time_grammar::in_other_unit(given)?;
        let unit = match unit {
            "s" => "seconds",
            "us" => "microseconds",
            _ => "nanoseconds",
        };
        Some(format!(
            "the timestamp {given}, which seems to be in {unit}; timestamps are in milliseconds, so \
             write {ms} for {}",
            time_grammar::show(ms)
        ))
    }
}

pub fn write(topic: &str, record: &ReadRecord) -> Value {
    let headers = record.headers.iter().map(|(name, value)| json!([name, write_bytes(value)]));
    json!({
        "topic": topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp": record.timestamp_ms,
        "key": write_bytes(&record.key),
        "value": write_bytes(&record.value),
        "headers": headers.collect::<Vec<_>>(),
    })
}

/// Adds the encodings that `transcoder` applied to the key and value of a written record.
pub fn name_encodings(record: &mut Value, transcoder: &Transcoder) {
    for (name, field) in [("key_encoding", Field::Key), ("value_encoding", Field::Value)] {
        if let Some(encoding) = transcoder.name(field) {
            record[name] = json!(encoding);
        }
    }
}

fn write_bytes(bytes: &Option<Vec<u8>>) -> Value {
    match bytes.as_deref().map(std::str::from_utf8) {
        Some(Ok(text)) => json!(text),
        _ => json!(bytes),
    }
}

/// An error completes a sentence that begins with the line's number.
pub fn read(line: &[u8]) -> Result<InputRecord> {
    const REMEDY: &str = "write one object on each line, as `jq -c` does";
    let mut fields = match serde_json::from_slice(line) {
        Ok(Value::Object(fields)) => fields,
        _ if line.trim_ascii_start().starts_with(b"[") => bail!(
            "is not a JSON object, but begins an array; write one object on each line, as \
             `jq -c '.[]'` does"
        ),
        Ok(_) => bail!("is not a JSON object; {REMEDY}"),
        Err(_) if str::from_utf8(line).is_err() => record_dumps::parse_binary_kcat(line)
            .context("is not UTF-8; save the input as UTF-8")?,
        Err(error) => bail!("is not valid JSON from column {}; {REMEDY}", error.column()),
    };
    record_dumps::translate(line, &mut fields)?;

    // A missing or misspelt field must not become a tombstone.
    if !fields.contains_key("value") {
        bail!("has no field `value`; write \"value\": null for a tombstone");
    }
    // A record that `consume` has printed is copied as it is.
    let is_copy = fields.contains_key("offset");
    let mut record = InputRecord::default();
    for (name, value) in fields {
        match name.as_str() {
            "topic" | "offset" => {}
            "key" => record.key = read_bytes(&name, value)?,
            "value" => record.value = read_bytes(&name, value)?,
            "key_encoding" => record.key_encoding = Some(read_encoding(&name, &value)?),
            "value_encoding" => record.value_encoding = Some(read_encoding(&name, &value)?),
            "headers" => record.headers = read_headers(value)?,
            "partition" => record.partition = read_number(&name, &value)?,
            // Kafka writes -1 for a record without a timestamp.
            "timestamp" if value == -1 => {}
            "timestamp" => record.timestamp_ms = read_number(&name, &value)?,
            _ => bail!(
                "has the unknown field `{name}`; the fields are key, value, headers, timestamp, \
                 partition, key_encoding, value_encoding, topic and offset"
            ),
        }
    }
    // Smaller units give a time in the future, which loses nothing and which the topic may allow.
    let unit = record.timestamp_ms.and_then(time_grammar::in_other_unit);
    let is_rejected = matches!(unit, Some(("s", _))) && !is_copy;
    if let Some(doubt) = record.doubtful_timestamp().filter(|_| is_rejected) {
        bail!("has {doubt}");
    }
    Ok(record)
}

fn read_encoding(name: &str, value: &Value) -> Result<Encoding> {
    let encoding = value.as_str().and_then(|text| Encoding::from_str(text, false).ok());
    encoding.with_context(|| format!("has a {name} that is not raw, hex or base64: {value}"))
}

fn read_number<T: TryFrom<u64>>(name: &str, value: &Value) -> Result<Option<T>> {
    let number = value.as_u64().and_then(|number| T::try_from(number).ok());
    if number.is_none() && !value.is_null() {
        bail!("has a {name} that is not a whole number from 0: {value}");
    }
    Ok(number)
}

fn read_bytes(name: &str, value: Value) -> Result<Option<Vec<u8>>> {
    let byte = |number: &Value| u8::try_from(number.as_u64()?).ok();
    let bytes = match value {
        Value::Null => return Ok(None),
        Value::String(text) => Some(text.into_bytes()),
        Value::Array(numbers) => numbers.iter().map(byte).collect(),
        // Serializing other JSON again would reorder its keys and round its numbers.
        _ => None,
    };
    bytes.map(Some).with_context(|| {
        format!("has a {name} that is not a string, a list of bytes or null; quote it as a string")
    })
}

fn read_headers(headers: Value) -> Result<Vec<(String, Option<Vec<u8>>)>> {
    let invalid = || anyhow!("has headers that are not [name, value] pairs or an object");
    let pair = |pair: Value| serde_json::from_value(pair).map_err(|_| invalid());
    let pairs: Vec<(String, Value)> = match headers {
        Value::Null => Vec::new(),
        Value::Object(fields) => fields.into_iter().collect(),
        Value::Array(pairs) => pairs.into_iter().map(pair).collect::<Result<_>>()?,
        _ => return Err(invalid()),
    };
    pairs.into_iter().map(|(name, value)| Ok((name, read_bytes("header", value)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_record_is_read_back_with_all_its_bytes() {
        let headers = vec![("h".to_owned(), Some(vec![0xff])), ("h".to_owned(), None)];
        for value in [None, Some(Vec::new()), Some(b"a\0\n".to_vec()), Some((0..=255).collect())] {
            let record = ReadRecord {
                partition: 1,
                offset: i64::MAX,
                timestamp_ms: 7,
                key: None,
                value: value.clone(),
                headers: headers.clone(),
            };
            let json = write("t", &record);
            assert_eq!(
                (&json["offset"], &json["headers"][0][1]),
                (&json!(i64::MAX), &json!([255]))
            );
            let (partition, timestamp_ms, headers) = (Some(1), Some(7), headers.clone());
            let expected =
                InputRecord { partition, timestamp_ms, value, headers, ..Default::default() };
            assert_eq!(read(json.to_string().as_bytes()).unwrap(), expected);
        }
    }

    #[test]
    fn a_timestamp_in_a_smaller_unit_is_accepted_with_a_doubt() {
        let doubt = |timestamp: i64| {
            let line = json!({"value": "a", "timestamp": timestamp}).to_string();
            read(line.as_bytes()).unwrap().doubtful_timestamp()
        };
        assert_eq!([doubt(7), doubt(1_767_225_600_000)], [None, None]);
        assert!(doubt(1_767_225_600_000_000).unwrap().contains("in microseconds"));
    }

    #[test]
    fn an_invalid_record_is_rejected_with_the_reason() {
        for (line, reason) in [
            ("{", "jq -c"),
            ("7", "not a JSON object"),
            ("[", "begins an array"),
            (r#" [{"value":"a"}]"#, "jq -c '.[]'"),
            (r#"{"value":"a","timestamp":1767225600}"#, "write 1767225600000 for 2026-01-01T"),
            (r#"{"body":"a"}"#, "no field `value`"),
            (r#"{"value":"a","Key":"b"}"#, "unknown field `Key`"),
            (r#"{"value":[256]}"#, "list of bytes"),
            (r#"{"value":{"a":1}}"#, "quote it"),
            (r#"{"value":"a","partition":-1}"#, "whole number"),
            (r#"{"value":"a","headers":[["a"]]}"#, "pairs"),
        ] {
            let error = read(line.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }
}
