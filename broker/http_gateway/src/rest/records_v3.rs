//! Reads the records of version 3, in which each key and value states its own format and schema.

use std::collections::BTreeSet;

use jiff::Timestamp;
use registry::{Selector, Subject};
use schemas::SchemaType;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::formats::{self, Datum, Encoding, Format};
use super::sink::{Draft, Header, Sink};
use super::writer_schemas::subject_of_topic;
use crate::error::{GatewayError, Result};
use crate::json::{self, Integer};

/// The result of a record can be fifty times as long as the record.
pub(super) const RECORDS_MAX: usize = 10_000;
/// A parsed header takes many times its text.
const HEADERS_MAX: usize = 1_000;
const ID_BYTES_MAX: usize = 80;
const EMPTY_BODY: &str = "Request body is empty. Data is required.";

/// What the result of a record repeats of its request.
pub(super) struct Receipt {
    /// Only in a batch.
    pub id: Option<String>,
    pub timestamp_ms: i64,
    /// Of the key and the value, if the record has them.
    pub encodings: [Option<Encoding>; 2],
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch<'a> {
    #[serde(borrow)]
    entries: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'a> {
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    partition_id: Option<Integer>,
    #[serde(borrow)]
    headers: Option<&'a RawValue>,
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    #[serde(borrow)]
    timestamp: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NamedValue<'a> {
    name: String,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
}

/// A record of a batch, whatever its other fields are.
#[derive(Deserialize)]
struct Entry<'a> {
    #[serde(borrow)]
    id: Option<&'a RawValue>,
}

/// A key or a value.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part<'a> {
    #[serde(rename = "type")]
    format: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<Integer>,
    schema_version: Option<Integer>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

/// Reads a body of one object per record.
pub(super) fn read_stream<'a>(
    topic: &str,
    text: &'a str,
    sink: &mut Sink<'a, '_>,
) -> Result<Vec<Receipt>> {
    let add = |record: Result<&'a RawValue>| add(topic, record?, false, sink);
    let receipts = json::documents(text).map(add).collect::<Result<Vec<_>>>()?;
    match receipts.is_empty() {
        true => Err(GatewayError::coded(42206, format!("Payload error. {EMPTY_BODY}"))),
        false => Ok(receipts),
    }
}

/// Reads a body that lists its records as `entries`, each with an id.
pub(super) fn read_batch<'a>(
    topic: &str,
    text: &'a str,
    sink: &mut Sink<'a, '_>,
) -> Result<Vec<Receipt>> {
    if text.trim_ascii().is_empty() {
        return Err(invalid_batch(EMPTY_BODY));
    }
    let batch: Batch<'a> = json::object(json::document(text)?)?;
    let entries = json::elements("entries", batch.entries)?;
    let receipts = entries.map(|it| add(topic, it, true, sink)).collect::<Result<Vec<_>>>()?;
    let distinct = receipts.iter().map(|it| &it.id).collect::<BTreeSet<_>>().len();
    match receipts.len() {
        0 => Err(invalid_batch("Empty batch.")),
        count if distinct < count => Err(invalid_batch("Batch entry IDs are not distinct.")),
        _ => Ok(receipts),
    }
}

fn add<'a>(
    topic: &str,
    record: &'a RawValue,
    has_id: bool,
    sink: &mut Sink<'a, '_>,
) -> Result<Receipt> {
    let number = sink.count() + 1;
    if number > RECORDS_MAX {
        return Err(GatewayError::TooLarge(format!("a request may have {RECORDS_MAX} records")));
    }
    match sink.text.check(record.get()).and_then(|()| parse(topic, record, has_id, sink)) {
        Ok((draft, receipt)) => sink.add(Ok(draft)).map(|()| receipt),
        Err(error) => {
            sink.add(Err(error))?;
            // Without its id, a skipped entry could not be reported.
            let id = has_id.then(|| entry_id(json::object::<Entry<'_>>(record)?.id)).transpose()?;
            Ok(Receipt { id, timestamp_ms: 0, encodings: [None; 2] })
        }
    }
}

fn parse<'a>(
    topic: &str,
    record: &'a RawValue,
    has_id: bool,
    sink: &mut Sink<'a, '_>,
) -> Result<(Draft<'a>, Receipt)> {
    let record: Record<'a> = json::object(record)?;
    let id = match (has_id, record.id) {
        (true, id) => Some(entry_id(id)?),
        (false, None) => None,
        (false, Some(_)) => return Err(GatewayError::invalid("only records:batch takes an id")),
    };
    let timestamp_ms = match record.timestamp {
        Some(given) => timestamp_ms(given)?,
        None => runtime::time::wall_clock_ms(),
    };
    let headers = headers(record.headers).map_err(|error| json::within("headers", error))?;
    let mut side = |name: &str, given: Option<&'a RawValue>| {
        part(topic, name, given, sink).map_err(|error| json::within(name, error))
    };
    let (key, value) = (side("key", record.key)?, side("value", record.value)?);
    let partition = record.partition_id.map(|it| it.0);
    let draft = Draft { partition, timestamp_ms, data: [key.1, value.1], headers };
    Ok((draft, Receipt { id, timestamp_ms, encodings: [key.0, value.0] }))
}

fn entry_id(id: Option<&RawValue>) -> Result<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let text = id.and_then(|id| serde_json::from_str::<String>(id.get()).ok());
    let valid =
        text.filter(|it| (1..=ID_BYTES_MAX).contains(&it.len()) && it.bytes().all(is_allowed));
    valid.ok_or_else(|| invalid_batch("Batch entry identifier is not a valid string."))
}

fn invalid_batch(message: &str) -> GatewayError {
    GatewayError::coded(42208, message)
}

fn timestamp_ms(given: &RawValue) -> Result<i64> {
    let text = serde_json::from_str::<String>(given.get()).ok();
    let time = text.and_then(|text| text.parse::<Timestamp>().ok());
    time.filter(|it| *it >= Timestamp::UNIX_EPOCH).map(Timestamp::as_millisecond).ok_or_else(|| {
        GatewayError::invalid("timestamp must be a time since 1970, as in \"2026-02-05T19:14:42Z\"")
    })
}

fn headers(array: Option<&RawValue>) -> Result<Vec<Header>> {
    let mut headers = Vec::new();
    for header in json::elements("the field", array)? {
        if headers.len() == HEADERS_MAX {
            return Err(GatewayError::TooLarge(format!("a record may have {HEADERS_MAX} headers")));
        }
        let NamedValue { name, value } = json::object(header)?;
        headers.push((name, value.map(formats::binary).transpose()?));
    }
    Ok(headers)
}

fn part<'a>(
    topic: &str,
    side: &str,
    given: Option<&'a RawValue>,
    sink: &mut Sink<'a, '_>,
) -> Result<(Option<Encoding>, Datum<'a>)> {
    let Some(given) = given else { return Ok((None, Datum::Null)) };
    let mut part: Part<'a> = json::object(given)?;
    let encoding = match part.format()? {
        Some(Format::Plain(_)) if part.names_schema() => {
            return Err(GatewayError::invalid("this type takes no schema and no subject"));
        }
        Some(Format::Plain(plain)) => Encoding::Plain(plain),
        Some(Format::Schema(schema_type)) => part.schema(topic, side, Some(schema_type), sink)?,
        None => part.schema(topic, side, None, sink)?,
    };
    Ok((Some(encoding), Datum::of(encoding, part.data)?))
}

impl Part<'_> {
    fn format(&self) -> Result<Option<Format>> {
        let unknown = || {
            GatewayError::invalid("type must be BINARY, JSON, STRING, AVRO, PROTOBUF or JSONSCHEMA")
        };
        self.format.as_deref().map(|name| Format::from_name(name).ok_or_else(unknown)).transpose()
    }

    fn names_schema(&self) -> bool {
        [&self.subject, &self.subject_name_strategy, &self.schema].iter().any(|it| it.is_some())
            || self.schema_id.or(self.schema_version).is_some()
    }

    fn schema(
        &mut self,
        topic: &str,
        side: &str,
        schema_type: Option<SchemaType>,
        sink: &mut Sink<'_, '_>,
    ) -> Result<Encoding> {
        let invalid = |message: &str| Err(GatewayError::invalid(message));
        let subject = match (self.subject.take(), self.subject_name_strategy.as_deref()) {
            (Some(name), None) => Subject::Named(name),
            (Some(_), Some(_)) => {
                return invalid("send subject or subject_name_strategy, not both");
            }
            (None, None | Some("TOPIC_NAME")) => subject_of_topic(topic, side),
            (None, Some("RECORD_NAME")) => Subject::RecordName { prefix: String::new() },
            (None, Some("TOPIC_RECORD_NAME")) => {
                Subject::RecordName { prefix: format!("{topic}-") }
            }
            (None, Some(_)) => {
                return invalid(
                    "subject_name_strategy must be TOPIC_NAME, RECORD_NAME or TOPIC_RECORD_NAME",
                );
            }
        };
        let selector = match (self.schema_id, self.schema_version, self.schema.take()) {
            (None, None, None) => Selector::Latest,
            (Some(id), None, None) => Selector::Id(id.0),
            (None, Some(version), None) => Selector::Version(version.0),
            (None, None, Some(text)) => match schema_type {
                Some(schema_type) => Selector::Text(schema_type, text),
                None => return invalid("a schema needs a type: AVRO, PROTOBUF or JSONSCHEMA"),
            },
            _ => return invalid("send only one of schema_id, schema_version and schema"),
        };
        sink.schemas.find(subject, selector, schema_type).map(Encoding::Schema)
    }
}
