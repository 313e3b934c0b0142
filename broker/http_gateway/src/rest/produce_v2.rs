//! `POST /topics/{topic}` and `POST /topics/{topic}/partitions/{partition}`.

use std::borrow::Cow;
use std::sync::Arc;

use http_server::Response;
use registry::Selector;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;

use super::formats::{Datum, Encoding, Format, Plain};
use super::routes::V2_JSON;
use super::sink::{self, Draft, Produced, SIDES, Sink};
use super::writer_schemas::subject_of_topic;
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::json::{self, Integer};
use crate::on_invalid::OnInvalid;
use crate::produce::Outcome;
use crate::response;

const MEDIA_TYPES: &str = "application/vnd.kafka.FORMAT.v2+json, where FORMAT is json, binary, \
                           avro, protobuf or jsonschema";
/// About the size of one element of `offsets`.
const RESULT_BYTES: usize = 96;
/// Further failed records get a short message, so that the response stays within its reservation.
const MESSAGES_MAX: usize = 100;
/// For a key and for a value that come without a schema.
const NO_SCHEMA_CODES: [u16; 2] = [42201, 42202];

/// An unknown field is an error: a misspelled `value` would otherwise write a tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<'a> {
    #[serde(borrow)]
    records: Option<&'a RawValue>,
    key_schema: Option<String>,
    key_schema_id: Option<Integer>,
    value_schema: Option<String>,
    value_schema_id: Option<Integer>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'a> {
    partition: Option<Integer>,
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
}

/// What the path and the headers of a request say.
struct Target {
    topic: String,
    /// For the records that name none.
    partition: Option<i32>,
    format: Format,
}

/// Of keys and of values. `None` if the format needs a schema and the body names none.
type Encodings = [Option<Encoding>; 2];

pub(super) async fn produce(
    call: &Arc<Call>,
    topic: &str,
    partition: Option<i32>,
) -> Result<Response> {
    let format = format_of(&call.media_type());
    let format = format.ok_or(GatewayError::MediaType { expected: MEDIA_TYPES })?;
    let target = Target { topic: topic.to_owned(), partition, format };
    let produced =
        sink::produce(call, topic, RESULT_BYTES, OnInvalid::of(call)?, move |text, sink| {
            target.read(text, sink)
        })
        .await?;
    call.blocking(move |_| Ok(respond(&produced))).await
}

fn format_of(media_type: &str) -> Option<Format> {
    let name = media_type.strip_prefix("application/vnd.kafka.")?.strip_suffix(".v2+json")?;
    Format::from_name(name).filter(|format| *format != Format::Plain(Plain::String))
}

impl Target {
    fn read<'a>(&self, text: &'a str, sink: &mut Sink<'a, '_>) -> Result<Encodings> {
        let empty = || GatewayError::coded(422, "the body must have at least one of `records`");
        if text.trim_ascii().is_empty() {
            return Err(empty());
        }
        let body: Body<'a> = json::object(json::document(text)?)?;
        let mut records = json::elements("records", body.records)?.peekable();
        records.peek().ok_or_else(empty)?;
        let encodings = [
            self.encoding(sink, "key", body.key_schema, body.key_schema_id)?,
            self.encoding(sink, "value", body.value_schema, body.value_schema_id)?,
        ];
        let timestamp_ms = runtime::time::wall_clock_ms();
        for record in records {
            let checked = sink.text.check(record.get());
            sink.add(checked.and_then(|()| self.draft(record, encodings, timestamp_ms)))?;
        }
        Ok(encodings)
    }

    fn encoding(
        &self,
        sink: &mut Sink<'_, '_>,
        side: &str,
        text: Option<String>,
        id: Option<Integer>,
    ) -> Result<Option<Encoding>> {
        let schema_type = match self.format {
            Format::Plain(plain) => return Ok(Some(Encoding::Plain(plain))),
            Format::Schema(schema_type) => schema_type,
        };
        let selector = match (text, id) {
            (None, None) => return Ok(None),
            (Some(text), None) => Selector::Text(schema_type, text),
            (None, Some(id)) => Selector::Id(id.0),
            (Some(_), Some(_)) => {
                let message = format!("send {side}_schema or {side}_schema_id, not both");
                return Err(GatewayError::Invalid(message));
            }
        };
        let subject = subject_of_topic(&self.topic, side);
        Ok(Some(Encoding::Schema(sink.schemas.find(subject, selector, Some(schema_type))?)))
    }

    fn draft<'a>(
        &self,
        record: &'a RawValue,
        encodings: Encodings,
        timestamp_ms: i64,
    ) -> Result<Draft<'a>> {
        let Record { partition, key, value } = json::object(record)?;
        let datum = |side: usize, data: Option<&'a RawValue>| match (encodings[side], SIDES[side]) {
            (Some(it), name) => Datum::of(it, data).map_err(|error| json::within(name, error)),
            (None, _) if data.is_none() => Ok(Datum::Null),
            (None, name) => Err(GatewayError::coded(
                NO_SCHEMA_CODES[side],
                format!("Request includes {name}s but does not include {name} schema"),
            )),
        };
        Ok(Draft {
            partition: partition.map(|it| it.0).or(self.partition),
            timestamp_ms,
            data: [datum(0, key)?, datum(1, value)?],
            headers: Vec::new(),
        })
    }
}

#[derive(Serialize)]
struct Results<'a> {
    /// With `message`, for clients that read every failure as an error object.
    #[serde(skip_serializing_if = "Option::is_none")]
    error_code: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    #[serde(serialize_with = "offsets")]
    offsets: &'a Outcome,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Default, Serialize)]
struct Offset {
    partition: Option<i32>,
    offset: Option<i64>,
    error_code: Option<u16>,
    error: Option<Cow<'static, str>>,
}

fn respond(produced: &Produced<Encodings>) -> Response {
    let failure = produced.outcome.all_stored().err();
    let [key_schema_id, value_schema_id] = produced.read.map(|encoding| match encoding? {
        Encoding::Schema(index) => Some(produced.schemas[index].id),
        Encoding::Plain(_) => None,
    });
    let results = Results {
        error_code: failure.as_ref().map(GatewayError::code),
        message: failure.as_ref().map(GatewayError::to_string),
        offsets: &produced.outcome,
        key_schema_id,
        value_schema_id,
    };
    produced.outcome.report(response::of_json(V2_JSON, &results))
}

fn offsets<S: Serializer>(outcome: &&Outcome, to: S) -> Result<S::Ok, S::Error> {
    let mut failed = 0;
    to.collect_seq(outcome.records().map(|result| match result {
        Ok(it) => {
            Offset { partition: Some(it.partition), offset: Some(it.offset), ..Offset::default() }
        }
        Err(error) => {
            failed += 1;
            let message = match failed > MESSAGES_MAX {
                true => Cow::Borrowed("not acknowledged"),
                false => Cow::Owned(error.to_string()),
            };
            Offset { error_code: Some(code_of(error)), error: Some(message), ..Offset::default() }
        }
    }))
}

/// The proxy has three codes for a record: denied, retriable, and any other error of Kafka.
fn code_of(error: &GatewayError) -> u16 {
    match error.status().as_u16() {
        403 => 40301,
        503 | 504 => 50003,
        _ => 50002,
    }
}
