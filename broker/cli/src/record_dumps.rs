//! Translates the records that `kcat -J` and `rpk topic consume` print into the form of `consume`.
//!
//! Source: kcat's `json.c` and rpk's `consume.go`. A dump that lacks a record's bytes is rejected.
//! An error completes a sentence that begins with the line's number.

use anyhow::{Result, bail};
use serde_json::{Map, Value, json};

type Fields = Map<String, Value>;

/// The fields that kcat adds when it has decoded, or failed to decode, Avro.
const KCAT_DECODED: [&str; 4] = ["key_schema_id", "value_schema_id", "key_error", "payload_error"];
/// The fields that rpk always prints.
const RPK_POSITION: [&str; 4] = ["topic", "partition", "offset", "timestamp"];

/// Translates `fields`, the content of `line`, if they are kcat's or rpk's.
pub fn translate(line: &[u8], fields: &mut Fields) -> Result<()> {
    if is_from_kcat(fields) {
        return translate_kcat(fields);
    }
    if is_from_rpk(fields) {
        if fields.contains_key("value_size") {
            bail!("has only the size of its value; run rpk without --meta-only");
        }
        if has_escaped_replacement(line) {
            bail!(
                "has \\ufffd where rpk has dropped bytes that are not UTF-8; dump the records with \
                 `millrace consume -o json` or `kcat -J`"
            );
        }
        // rpk omits the value of a tombstone.
        fields.entry("value").or_insert(Value::Null);
    }
    if let Some(Value::Array(headers)) = fields.get_mut("headers") {
        for header in headers.iter_mut().filter(|header| is_rpk_header(header)) {
            *header = json!([header["key"], header["value"]]);
        }
    }
    Ok(())
}

/// Parses a line of kcat that is not UTF-8: kcat prints binary data unchanged inside its strings.
/// Those strings become lists of bytes. `None` for any other line.
pub fn parse_binary_kcat(line: &[u8]) -> Option<Fields> {
    // In Latin-1, each byte is the character with its number.
    let latin_1: String = line.iter().copied().map(char::from).collect();
    let mut fields = serde_json::from_str(&latin_1).ok().filter(is_from_kcat)?;
    let bytes_of = |text: &str| -> Option<Vec<u8>> {
        text.chars().map(|character| u8::try_from(character).ok()).collect()
    };
    for (name, value) in &mut fields {
        let strings = match (name.as_str(), value) {
            ("key" | "payload", value) => std::slice::from_mut(value),
            ("headers", Value::Array(names_and_values)) => names_and_values.as_mut_slice(),
            ("headers", _) => return None,
            _ => continue,
        };
        for string in strings {
            let Value::String(text) = string else { continue };
            *string = match String::from_utf8(bytes_of(text)?) {
                Ok(text) => json!(text),
                Err(error) => json!(error.into_bytes()),
            };
        }
    }
    Some(fields)
}

fn is_from_kcat(fields: &Fields) -> bool {
    fields.contains_key("payload") && !fields.contains_key("value")
}

fn translate_kcat(fields: &mut Fields) -> Result<()> {
    if let Some(name) = KCAT_DECODED.iter().find(|name| fields.contains_key(**name)) {
        bail!("has `{name}`, so it lacks the record's bytes; run kcat without -s");
    }
    match fields.remove("payload") {
        Some(Value::Bool(_) | Value::Number(_) | Value::Object(_)) => {
            bail!("has a payload that is not a string or null; quote it as a string")
        }
        payload => fields.insert("value".to_owned(), payload.unwrap_or_default()),
    };

    fields.remove("broker");
    let has_time = fields.remove("tstype").is_none_or(|kind| kind != "unknown");
    if let Some(timestamp) = fields.remove("ts").filter(|_| has_time) {
        fields.entry("timestamp").or_insert(timestamp);
    }

    // Names and values alternate in one list.
    if let Some(Value::Array(headers)) = fields.get_mut("headers")
        && headers.first().is_some_and(Value::is_string)
    {
        *headers = headers.chunks(2).map(|pair| json!(pair)).collect();
    }
    Ok(())
}

/// Strict, because a missing value then means a tombstone. Unlike `consume`, rpk omits a null key
/// and an empty list of headers.
fn is_from_rpk(fields: &Fields) -> bool {
    let fits = |(name, value): (&String, &Value)| match (name.as_str(), value) {
        ("key" | "value", value) => value.is_string(),
        ("headers", Value::Array(all)) => !all.is_empty() && all.iter().all(is_rpk_header),
        (name, _) => name == "value_size" || RPK_POSITION.contains(&name),
    };
    RPK_POSITION.iter().all(|name| fields.contains_key(*name)) && fields.iter().all(fits)
}

fn is_rpk_header(header: &Value) -> bool {
    header
        .as_object()
        .is_some_and(|it| it.len() == 2 && it.contains_key("key") && it.contains_key("value"))
}

/// Go writes this escape for an invalid byte, and a replacement character in the data as itself.
fn has_escaped_replacement(line: &[u8]) -> bool {
    let mut bytes = line.iter();
    while bytes.any(|byte| *byte == b'\\') {
        if bytes.as_slice().starts_with(b"ufffd") {
            return true;
        }
        bytes.next();
    }
    false
}

#[cfg(test)]
mod tests {
    use crate::record_json::{InputRecord, read};

    const KCAT: &str =
        r#"{"topic":"t","partition":1,"offset":7,"tstype":"create","ts":9,"broker":1,"#;
    const RPK: &str = r#"{"topic":"t","timestamp":9,"partition":1,"offset":7"#;

    fn read_line(start: &str, rest: &[u8]) -> Result<InputRecord, String> {
        read(&[start.as_bytes(), rest, b"}"].concat()).map_err(|error| error.to_string())
    }

    fn record(
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&str, Option<&[u8]>)],
    ) -> Result<InputRecord, String> {
        let headers = headers.iter().map(|(name, value)| (name.to_string(), value.map(Vec::from)));
        Ok(InputRecord {
            partition: Some(1),
            timestamp_ms: Some(9),
            key: key.map(Vec::from),
            value: value.map(Vec::from),
            headers: headers.collect(),
            ..InputRecord::default()
        })
    }

    #[test]
    fn a_line_of_kcat_keeps_its_key_headers_and_time() {
        assert_eq!(
            read_line(KCAT, br#""headers":["h","1","h",null],"key":"k","payload":"v""#),
            record(Some(b"k"), Some(b"v"), &[("h", Some(b"1")), ("h", None)])
        );
        assert_eq!(read_line(KCAT, br#""key":null,"payload":null"#), record(None, None, &[]));
    }

    #[test]
    fn a_line_of_kcat_keeps_binary_data() {
        let rest = b"\"headers\":[\"\xc3\xa9\",\"\xfe\"],\"key\":\"\xc3\xa9\",\"payload\":\"\\u0000\xff\\n\"";
        let expected = record(Some("é".as_bytes()), Some(b"\0\xff\n"), &[("é", Some(b"\xfe"))]);
        assert_eq!(read_line(KCAT, rest), expected);
    }

    #[test]
    fn a_line_of_rpk_keeps_its_key_and_headers_and_may_be_a_tombstone() {
        assert_eq!(
            read_line(RPK, br#","key":"k","value":"\\ufffd","headers":[{"key":"h","value":"1"}]"#),
            record(Some(b"k"), Some(br"\ufffd"), &[("h", Some(b"1"))])
        );
        assert_eq!(read_line(RPK, br#","key":"k""#), record(Some(b"k"), None, &[]));
    }

    #[test]
    fn a_dump_without_the_bytes_of_a_record_is_rejected() {
        for (start, rest, reason) in [
            (KCAT, r#""payload":null,"payload_error":"x""#, "without -s"),
            (KCAT, r#""payload":"a","value_schema_id":1"#, "without -s"),
            (KCAT, r#""payload":{"a":1}"#, "a payload that is not"),
            (KCAT, r#""headers":["h"],"payload":"a""#, "pairs"),
            (KCAT, r#""key":"k""#, "no field `value`"),
            (RPK, r#","value_size":3"#, "--meta-only"),
            (RPK, r#","value":"a\ufffd""#, "dropped bytes"),
            (RPK, r#","vaule":"a""#, "no field `value`"),
            (RPK, r#","key":"k","headers":[]"#, "no field `value`"),
        ] {
            let error = read_line(start, rest.as_bytes()).unwrap_err();
            assert!(error.contains(reason), "{rest}: {error}");
        }
    }
}
