//! `POST /topics/{topic}/records`: one record per line of newline-delimited JSON, or per event of
//! plain JSON.
//!
//! A line or event is validated and stored as it is, so numbers and the order of fields do not change.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use client::BorrowedRecord;
use http_server::Response;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::produce::{self, Batches};
use crate::{json, response, text};

const EXPECTED: &str = "application/x-ndjson for one record per line, or application/json for an \
                        array or a sequence of values";
const LINES_MEDIA_TYPES: [&str; 4] =
    ["application/x-ndjson", "application/ndjson", "application/jsonl", "application/x-jsonlines"];
/// Each level of a key's path parses a part of the line again.
const KEY_DEPTH_MAX: usize = 8;

pub(crate) async fn produce(call: &Arc<Call>, topic: &str) -> Result<Response> {
    let has_lines = match call.media_type().as_str() {
        response::JSON => false,
        other if LINES_MEDIA_TYPES.contains(&other) => true,
        _ => return Err(GatewayError::MediaType { expected: EXPECTED }),
    };
    call.allow_query(&["key", "partition"])?;
    let ((), outcome) =
        produce::produce(call, topic, move |call, to| fill(call, has_lines, to)).await?;
    outcome.all_stored()?;
    let (mut records, mut offsets) = (0, Vec::<Value>::new());
    for (partition, batch) in outcome.batches() {
        records += batch.records;
        offsets.push(json!({
            "partition": partition,
            "offset": batch.base_offset,
            "records": batch.records,
        }));
    }
    let list = json!({ "records": records, "offsets": offsets });
    Ok(outcome.report(response::of_json(response::JSON, &list)))
}

fn fill(call: &Call, has_lines: bool, batches: &mut Batches<'_>) -> Result<()> {
    let partition = call.query("partition").map(str::parse).transpose();
    let partition = partition.map_err(|_| GatewayError::invalid("partition must be a number"))?;
    let key_path = call.query("key");
    if key_path.is_some_and(|path| path.split('.').count() > KEY_DEPTH_MAX) {
        return Err(GatewayError::Invalid(format!("key may name {KEY_DEPTH_MAX} nested fields")));
    }
    let timestamp_ms = runtime::time::wall_clock_ms();
    read_records(call.body(), has_lines, key_path, |key, value| {
        let (key, value) = (key.map(str::as_bytes), Some(value.as_bytes()));
        batches.push(&BorrowedRecord { partition, timestamp_ms, key, value, headers: &[] })
    })
}

/// Passes the key and the value of each record in `body` to `push`.
pub(crate) fn read_records(
    body: &[u8],
    has_lines: bool,
    key_path: Option<&str>,
    mut push: impl FnMut(Option<&str>, &str) -> Result<()>,
) -> Result<()> {
    let mut add = |number: usize, text: &str| {
        let key = match key_path {
            Some(path) => key_of(text, path).map(Some),
            None if has_lines => {
                serde_json::from_str::<IgnoredAny>(text).map(|_| None).map_err(describe)
            }
            None => Ok(None),
        };
        let noun = if has_lines { "line" } else { "event" };
        let key = key.map_err(|reason| GatewayError::Invalid(format!("{noun} {number}: {reason}")));
        push(key?.as_deref(), text)
    };
    if has_lines {
        return lines(body)?.try_for_each(|(number, line)| add(number, line));
    }
    let mut number = 0;
    let mut add_event = |event: &RawValue| {
        number += 1;
        add(number, event.get())
    };
    for value in json::documents(text::of_body(body)?) {
        match value? {
            array if array.get().starts_with('[') => {
                json::elements("the body", Some(array))?.try_for_each(&mut add_event)?;
            }
            event => add_event(event)?,
        }
    }
    Ok(())
}

/// The lines that are not blank, with their numbers.
fn lines(body: &[u8]) -> Result<impl Iterator<Item = (usize, &str)>> {
    let lines = text::of_body(body)?.split('\n').map(str::trim_ascii);
    Ok((1..).zip(lines).filter(|(_, line)| !line.is_empty()))
}

/// The text of the string, number or boolean at a dotted path. Validates the whole line.
fn key_of<'a>(line: &'a str, path: &str) -> Result<Cow<'a, str>, String> {
    let missing = || format!("there is no string, number or boolean at {path:?} for the key");
    let (mut json, mut rest) = (line, path);
    loop {
        let (first, after) = rest.split_once('.').unwrap_or((rest, ""));
        let mut parser = serde_json::Deserializer::from_str(json);
        let found = parser.deserialize_map(Fields([rest, first]));
        let [whole, nested] = found
            .and_then(|values| parser.end().map(|()| values))
            .map_err(|error| if error.is_data() { missing() } else { describe(error) })?;
        // A name with dots, as in OpenTelemetry's attributes, goes before a nested field.
        if let Some(value) = whole {
            return match value.as_bytes()[0] {
                b'"' => serde_json::from_str::<Text<'a>>(value).map(|it| it.0).map_err(describe),
                b'{' | b'[' | b'n' => Err(missing()),
                _ => Ok(Cow::Borrowed(value)),
            };
        }
        (json, rest) = (nested.ok_or_else(missing)?, after);
    }
}

/// Finds the last value of each of these names. A map of all fields would take ten times the line.
struct Fields<'n>([&'n str; 2]);

impl<'de> Visitor<'de> for Fields<'_> {
    type Value = [Option<&'de str>; 2];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut values = [None; 2];
        while let Some((Text(name), value)) = map.next_entry::<Text<'de>, &'de RawValue>()? {
            for (found, _) in values.iter_mut().zip(self.0).filter(|it| it.1 == name) {
                *found = Some(value.get());
            }
        }
        Ok(values)
    }
}

/// A JSON string, which is copied only if it has escapes.
#[derive(serde::Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// serde's message without its line number, which is always 1.
fn describe(error: serde_json::Error) -> String {
    error.to_string().replace(" at line 1 column ", " at column ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_as_people_save_them_have_the_same_lines() {
        let found: Vec<_> = lines(b"\xef\xbb\xbf1\r\n\r\n  \n\"a\"").unwrap().collect();
        assert_eq!(found, [(1, "1"), (4, "\"a\"")]);
        let error = lines(b"1\n22\xff").err().unwrap();
        assert_eq!(error.to_string(), "line 2: the text is not UTF-8 at column 3");
    }

    #[test]
    fn a_key_is_the_exact_text_of_a_scalar() {
        let line =
            r#"{"s":"A\u0042","n":12345678901234567890.10,"o":{"p":true},"a.b":"c","z":null}"#;
        for (path, key) in
            [("s", "AB"), ("n", "12345678901234567890.10"), ("o.p", "true"), ("a.b", "c")]
        {
            assert_eq!(key_of(line, path).unwrap(), key);
        }
        for path in ["", "o", "z", "x", "s.t", "o.q"] {
            assert!(key_of(line, path).unwrap_err().starts_with("there is no"), "{path}");
        }
        assert_eq!(key_of(r#"{"k":1,"\u006b":2}"#, "k").unwrap(), "2");
        assert!(key_of(r#"{"s":"a"} x"#, "s").unwrap_err().contains("trailing"));
    }
}
