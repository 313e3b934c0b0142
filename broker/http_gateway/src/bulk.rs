//! `POST /topics/{topic}/records`: one record per line of newline-delimited JSON, or per event of
//! plain JSON.
//!
//! A line or event is validated and stored as it is, so numbers and the order of fields do not change.

use std::borrow::Cow;
use std::fmt;
use std::io::BufRead;
use std::sync::Arc;

use client::BorrowedRecord;
use http_server::{Response, without_byte_order_mark};
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::loose_events::LooseEvents;
use crate::on_invalid::{self, OnInvalid};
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
    call.allow_query(&["key", "partition", on_invalid::PARAMETER])?;
    let on_invalid = OnInvalid::of(call)?;
    let ((), outcome) =
        produce::produce(call, topic, move |call, to| fill(call, has_lines, on_invalid, to))
            .await?;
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
    let mut list = json!({ "records": records, "offsets": offsets });
    if on_invalid == OnInvalid::Skip {
        list["skipped"] = outcome.skipped.count().into();
        list["errors"] = outcome.skipped.first_errors().iter().map(ToString::to_string).collect();
    }
    Ok(outcome.report(response::of_json(response::JSON, &list)))
}

fn fill(
    call: &Call,
    has_lines: bool,
    on_invalid: OnInvalid,
    batches: &mut Batches<'_>,
) -> Result<()> {
    let partition = call.query("partition").map(str::parse).transpose();
    let partition = partition.map_err(|_| GatewayError::invalid("partition must be a number"))?;
    let key_path = call.query("key");
    if key_path.is_some_and(|path| path.split('.').count() > KEY_DEPTH_MAX) {
        return Err(GatewayError::Invalid(format!("key may name {KEY_DEPTH_MAX} nested fields")));
    }
    let timestamp_ms = runtime::time::wall_clock_ms();
    read_records(call.body(), has_lines, on_invalid, key_path, |record| {
        let (key, value) = match record {
            Ok(record) => record,
            Err(error) => return batches.skip(&on_invalid.tolerate(error)?),
        };
        let (key, value) = (key.as_deref().map(str::as_bytes), Some(value.as_bytes()));
        match batches.push(&BorrowedRecord { partition, timestamp_ms, key, value, headers: &[] }) {
            // Any other error is one of the URL, and would skip every record.
            Err(error @ GatewayError::TooLarge(_)) => batches.skip(&on_invalid.tolerate(error)?),
            pushed => pushed,
        }
    })
}

/// A key and a value.
pub(crate) type Record<'a> = (Option<Cow<'a, str>>, &'a str);

/// Passes each record in `body` to `push`, or the error of the line or event in its place.
pub(crate) fn read_records<'a>(
    body: &'a [u8],
    has_lines: bool,
    on_invalid: OnInvalid,
    key_path: Option<&str>,
    mut push: impl FnMut(Result<Record<'a>>) -> Result<()>,
) -> Result<()> {
    let noun = if has_lines { "line" } else { "event" };
    let mut add = |number: usize, record: Result<Record<'a>, String>| {
        push(record.map_err(|reason| GatewayError::Invalid(format!("{noun} {number}: {reason}"))))
    };
    if has_lines {
        return lines(body).try_for_each(|(number, line)| add(number, record_of(line, key_path)));
    }
    if on_invalid == OnInvalid::Skip {
        let mut events = (1..).zip(LooseEvents::of(without_byte_order_mark(body)));
        return events.try_for_each(|(number, event)| add(number, record_of(event, key_path)));
    }
    let mut number = 0;
    let mut add_event = |event: &'a RawValue| {
        number += 1;
        let key = key_path.map(|path| key_of(event.get(), path)).transpose();
        add(number, key.map(|key| (key, event.get())))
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
fn lines(body: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut rest = without_byte_order_mark(body);
    // `skip_until` searches many bytes at a time, which `split` does not.
    let lines = std::iter::from_fn(move || {
        let (line, length) = (rest, rest.skip_until(b'\n').ok()?);
        (length > 0).then(|| line[..length].trim_ascii())
    });
    (1..).zip(lines).filter(|(_, line)| !line.is_empty())
}

/// Validates a line or an event.
fn record_of<'a>(item: &'a [u8], key_path: Option<&str>) -> Result<Record<'a>, String> {
    let text = std::str::from_utf8(item)
        .map_err(|error| format!("the text is not UTF-8 at column {}", error.valid_up_to() + 1))?;
    match key_path {
        Some(path) => Ok((Some(key_of(text, path)?), text)),
        None => serde_json::from_str::<IgnoredAny>(text).map(|_| (None, text)).map_err(describe),
    }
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
        let found: Vec<_> = lines(b"\xef\xbb\xbf1\r\n\r\n  \n\"a\"").collect();
        assert_eq!(found, [(1, &b"1"[..]), (4, b"\"a\"")]);
        let error = read_records(b"1\n22\xff", true, OnInvalid::Reject, None, |it| it.map(drop))
            .unwrap_err();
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
