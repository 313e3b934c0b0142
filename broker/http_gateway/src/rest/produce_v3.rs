//! `POST /v3/clusters/{cluster}/topics/{topic}/records` and `records:batch`, and their results.

use std::sync::Arc;

use http_server::{Response, StatusCode};
use jiff::Timestamp;
use serde::Serialize;

use super::decoder::Decoder;
use super::formats::{Encoding, Format};
use super::records_v3::{Receipt, read_batch, read_stream};
use super::sink::{self, Produced};
use super::{cluster, stream_v3};
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::on_invalid::OnInvalid;
use crate::response;

/// About the size of a record's result, without the topic's name, which it has up to three times.
const RESULT_BYTES: usize = 512;
/// Follows each result outside a batch, as in Confluent's streaming mode.
const SEPARATOR: &[u8] = b"\r\n";

/// A body without a length is in Confluent's streaming mode.
pub(super) async fn produce(call: &Arc<Call>, cluster: &str, topic: &str) -> Result<Response> {
    let (coding, has_length) = (call.coding()?, call.upload.length().is_some());
    let bytes_max = call.user.gateway.memory.body_bytes_max;
    let decoder = coding.filter(|_| !has_length).and_then(|it| Decoder::new(it, bytes_max));
    let is_stream = !has_length && (coding.is_none() || decoder.is_some());
    if is_stream {
        call.upload.abandon();
    }
    check(call, cluster)?;
    match is_stream {
        true => stream_v3::produce(call, cluster, topic, decoder).await,
        false => produce_whole(call, cluster, topic, OnInvalid::of(call)?).await,
    }
}

fn check(call: &Call, cluster: &str) -> Result<()> {
    cluster::check_id(call, cluster)?;
    match call.media_type() == response::JSON {
        true => Ok(()),
        false => Err(GatewayError::MediaType { expected: response::JSON }),
    }
}

/// The result of a record that was not sent.
pub(super) fn failure_line(error: &GatewayError) -> Vec<u8> {
    [&response::of_error(error).body()[..], SEPARATOR].concat()
}

/// Responds with one line for each record. An error means that none was sent.
pub(super) async fn produce_whole(
    call: &Arc<Call>,
    cluster: &str,
    topic: &str,
    on_invalid: OnInvalid,
) -> Result<Response> {
    let report = Report::of(call, cluster, topic, on_invalid, false).await?;
    call.blocking(move |_| {
        let mut body = Vec::new();
        for result in report.results() {
            let written = match result {
                Ok(success) => serde_json::to_writer(&mut body, &success),
                Err(failure) => serde_json::to_writer(&mut body, &failure),
            };
            written.expect("a result has only string keys");
            body.extend(SEPARATOR);
        }
        Ok(report.with_status(StatusCode::OK, response::of_bytes(response::JSON, body)))
    })
    .await
}

pub(super) async fn produce_batch(
    call: &Arc<Call>,
    cluster: &str,
    topic: &str,
) -> Result<Response> {
    check(call, cluster)?;
    let report = Report::of(call, cluster, topic, OnInvalid::of(call)?, true).await?;
    call.blocking(move |_| {
        let mut results = BatchResults::default();
        for result in report.results() {
            match result {
                Ok(success) => results.successes.push(success),
                Err(failure) => results.failures.push(failure),
            }
        }
        let response = response::of_json(response::JSON, &results);
        Ok(report.with_status(StatusCode::MULTI_STATUS, response))
    })
    .await
}

/// What has become of the records of a request.
struct Report {
    cluster: String,
    topic: String,
    produced: Produced<Vec<Receipt>>,
}

#[derive(Default, Serialize)]
struct BatchResults<'a> {
    successes: Vec<Success<'a>>,
    failures: Vec<Failure<'a>>,
}

/// In a batch it has an `id`, and otherwise the `error_code` 200.
#[derive(Serialize)]
struct Success<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_code: Option<u16>,
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: i32,
    offset: i64,
    timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<PartView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<PartView<'a>>,
}

#[derive(Serialize)]
struct Failure<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    error_code: u16,
    message: String,
}

#[derive(Default, Serialize)]
struct PartView<'a> {
    #[serde(rename = "type")]
    format: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
    size: i32,
}

impl Report {
    /// Writes the records of the request.
    async fn of(
        call: &Arc<Call>,
        cluster: &str,
        topic: &str,
        on_invalid: OnInvalid,
        is_batch: bool,
    ) -> Result<Report> {
        let (name, result_bytes) = (topic.to_owned(), RESULT_BYTES + 3 * topic.len());
        let produced =
            sink::produce(
                call,
                topic,
                result_bytes,
                on_invalid,
                move |text, sink| match is_batch {
                    true => read_batch(&name, text, sink),
                    false => read_stream(&name, text, sink),
                },
            )
            .await?;
        Ok(Report { cluster: cluster.to_owned(), topic: topic.to_owned(), produced })
    }

    /// In the order of the request.
    fn results(&self) -> impl Iterator<Item = Result<Success<'_>, Failure<'_>>> {
        let Produced { read: receipts, sizes, outcome, .. } = &self.produced;
        receipts.iter().zip(sizes).zip(outcome.records()).map(|((receipt, sizes), result)| {
            let id = receipt.id.as_deref();
            let stored = result.map_err(|error| Failure {
                id,
                error_code: error.code(),
                message: error.to_string(),
            })?;
            let [key, value] =
                [0, 1].map(|side| receipt.encodings[side].map(|it| self.view(it, sizes[side])));
            Ok(Success {
                id,
                error_code: id.is_none().then_some(StatusCode::OK.as_u16()),
                cluster_id: &self.cluster,
                topic_name: &self.topic,
                partition_id: stored.partition,
                offset: stored.offset,
                timestamp: instant(stored.log_append_time_ms.unwrap_or(receipt.timestamp_ms)),
                key,
                value,
            })
        })
    }

    fn view(&self, encoding: Encoding, size: i32) -> PartView<'_> {
        match encoding {
            Encoding::Plain(plain) => {
                PartView { format: Format::Plain(plain).name(), size, ..PartView::default() }
            }
            Encoding::Schema(index) => {
                let schema = &self.produced.schemas[index];
                PartView {
                    format: schema.format.name(),
                    subject: Some(&schema.subject),
                    schema_id: Some(schema.id),
                    schema_version: Some(schema.version),
                    size,
                }
            }
        }
    }

    /// Gives `response` the status `success` only if every record is acknowledged.
    fn with_status(&self, success: StatusCode, mut response: Response) -> Response {
        *response.status_mut() = success;
        self.produced.outcome.report(response)
    }
}

/// As Java prints an `Instant`.
fn instant(time_ms: i64) -> Option<String> {
    let time = Timestamp::from_millisecond(time_ms).ok()?;
    Some(if time_ms % 1000 == 0 { time.to_string() } else { format!("{time:.3}") })
}
