//! Decodes the gauges and sums of OpenTelemetry's `MetricsData`, the payload of PushTelemetry.
//! Kafka's clients send no other kinds, and those are skipped.

use std::borrow::Cow;

use crate::protobuf::{Malformed, Value, each, fields, one};

// Field numbers of `opentelemetry/proto/metrics/v1/metrics.proto` and `common.proto`.
const RESOURCE_METRICS: u64 = 1;
const RESOURCE: u64 = 1;
const RESOURCE_ATTRIBUTES: u64 = 1;
const SCOPE_METRICS: u64 = 2;
const METRICS: u64 = 2;
const NAME: u64 = 1;
const GAUGE: u64 = 5;
const SUM: u64 = 7;
const DATA_POINTS: u64 = 1;
const TEMPORALITY: u64 = 2;
const TEMPORALITY_DELTA: u64 = 1;
const AS_DOUBLE: u64 = 4;
const AS_INT: u64 = 6;
const POINT_ATTRIBUTES: u64 = 7;
const KEY: u64 = 1;
const VALUE: u64 = 2;

/// Further attributes of a resource or a data point are ignored.
const ATTRIBUTES_MAX: usize = 16;

pub(crate) type Attribute<'a> = (Cow<'a, str>, Cow<'a, str>);

pub(crate) struct DataPoint<'a> {
    pub name: &'a str,
    pub resource: &'a [Attribute<'a>],
    pub attributes: &'a [Attribute<'a>],
    pub value: f64,
    /// The value is the change since the previous push.
    pub is_delta: bool,
}

pub(crate) fn decode(
    payload: &[u8],
    mut visit: impl FnMut(DataPoint<'_>),
) -> Result<(), Malformed> {
    each(payload, RESOURCE_METRICS, |resource_metrics| {
        let resource = attributes(one(resource_metrics, RESOURCE)?, RESOURCE_ATTRIBUTES)?;
        each(resource_metrics, SCOPE_METRICS, |scope| {
            each(scope, METRICS, |metric| decode_metric(metric, &resource, &mut visit))
        })
    })
}

fn decode_metric(
    metric: &[u8],
    resource: &[Attribute<'_>],
    visit: &mut impl FnMut(DataPoint<'_>),
) -> Result<(), Malformed> {
    let name = str::from_utf8(one(metric, NAME)?).map_err(|_| Malformed)?;
    for data in [one(metric, GAUGE)?, one(metric, SUM)?] {
        let mut is_delta = false;
        fields(data, |number, value| {
            is_delta |= matches!((number, value), (TEMPORALITY, Value::Varint(TEMPORALITY_DELTA)));
            Ok(())
        })?;
        each(data, DATA_POINTS, |point| {
            if let Some(value) = number(point)? {
                let attributes = &attributes(point, POINT_ATTRIBUTES)?;
                visit(DataPoint { name, resource, attributes, value, is_delta });
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn number(point: &[u8]) -> Result<Option<f64>, Malformed> {
    let mut found = None;
    fields(point, |number, value| {
        match (number, value) {
            (AS_DOUBLE, Value::Fixed64(bytes)) => found = Some(f64::from_le_bytes(bytes)),
            (AS_INT, Value::Fixed64(bytes)) => found = Some(i64::from_le_bytes(bytes) as f64),
            _ => {}
        }
        Ok(())
    })?;
    Ok(found)
}

/// The attributes whose `AnyValue` is a string, a boolean or an integer.
fn attributes(owner: &[u8], number: u64) -> Result<Vec<Attribute<'_>>, Malformed> {
    let mut attributes = Vec::new();
    each(owner, number, |pair| {
        let key = one(pair, KEY)?;
        fields(one(pair, VALUE)?, |kind, value| {
            let text = match (kind, value) {
                _ if attributes.len() == ATTRIBUTES_MAX => return Ok(()),
                (1, Value::Bytes(text)) => String::from_utf8_lossy(text),
                (2, Value::Varint(flag)) => (flag != 0).to_string().into(),
                (3, Value::Varint(integer)) => integer.cast_signed().to_string().into(),
                _ => return Ok(()),
            };
            attributes.push((String::from_utf8_lossy(key), text));
            Ok(())
        })
    })?;
    Ok(attributes)
}
