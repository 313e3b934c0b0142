//! The messages of `opentelemetry-proto`. The suite `http-gateway` of `tools/compat` compares this
//! table with the protocol's own descriptors.
//!
//! Field 1000 has left the protocol, but the collector still decodes it as a list of scopes.

use super::schema::Kind::{self, Bytes, Nested, Text};
use super::schema::{Message, Number, many, one, parts, variant};

const BOOL: Kind = Kind::Number(Number::Bool);
const INT32: Kind = Kind::Number(Number::Int32);
const SPAN_KIND: Kind = Kind::Number(Number::Enum(
    "SPAN_KIND_",
    &["UNSPECIFIED", "INTERNAL", "SERVER", "CLIENT", "PRODUCER", "CONSUMER"],
));
const STATUS_CODE: Kind =
    Kind::Number(Number::Enum("STATUS_CODE_", &["UNSPECIFIED", "OK", "ERROR"]));
const TEMPORALITY: Kind =
    Kind::Number(Number::Enum("AGGREGATION_TEMPORALITY_", &["UNSPECIFIED", "DELTA", "CUMULATIVE"]));
#[rustfmt::skip]
const SEVERITY: Kind = Kind::Number(Number::Enum("SEVERITY_NUMBER_", &[
    "UNSPECIFIED",
    "TRACE", "TRACE2", "TRACE3", "TRACE4", "DEBUG", "DEBUG2", "DEBUG3", "DEBUG4",
    "INFO", "INFO2", "INFO3", "INFO4", "WARN", "WARN2", "WARN3", "WARN4",
    "ERROR", "ERROR2", "ERROR3", "ERROR4", "FATAL", "FATAL2", "FATAL3", "FATAL4",
]));
const UINT32: Kind = Kind::Number(Number::Uint32);
const SINT32: Kind = Kind::Number(Number::Sint32);
const INT64: Kind = Kind::Number(Number::Int64);
const UINT64: Kind = Kind::Number(Number::Uint64);
const FIXED32: Kind = Kind::Number(Number::Fixed32);
const FIXED64: Kind = Kind::Number(Number::Fixed64);
const SFIXED64: Kind = Kind::Number(Number::Sfixed64);
const DOUBLE: Kind = Kind::Number(Number::Double);
const TRACE_ID: Kind = Kind::Id(16);
const SPAN_ID: Kind = Kind::Id(8);

pub(super) static LOGS_REQUEST: Message = Message {
    name: "ExportLogsServiceRequest",
    fields: &[parts(1, "resourceLogs", &RESOURCE_LOGS)],
};

static RESOURCE_LOGS: Message = Message {
    name: "ResourceLogs",
    fields: &[
        one(1, "resource", Nested(&RESOURCE)),
        parts(2, "scopeLogs", &SCOPE_LOGS),
        one(3, "schemaUrl", Text),
        many(1000, "deprecatedScopeLogs", Nested(&SCOPE_LOGS)),
    ],
};

static SCOPE_LOGS: Message = Message {
    name: "ScopeLogs",
    fields: &[
        one(1, "scope", Nested(&SCOPE)),
        parts(2, "logRecords", &LOG_RECORD),
        one(3, "schemaUrl", Text),
    ],
};

pub(super) static LOG_RECORD: Message = Message {
    name: "LogRecord",
    fields: &[
        one(1, "timeUnixNano", FIXED64),
        one(2, "severityNumber", SEVERITY),
        one(3, "severityText", Text),
        one(5, "body", Nested(&ANY_VALUE)),
        many(6, "attributes", Nested(&KEY_VALUE)),
        one(7, "droppedAttributesCount", UINT32),
        one(8, "flags", FIXED32),
        one(9, "traceId", TRACE_ID),
        one(10, "spanId", SPAN_ID),
        one(11, "observedTimeUnixNano", FIXED64),
        one(12, "eventName", Text),
    ],
};

pub(super) static TRACES_REQUEST: Message = Message {
    name: "ExportTraceServiceRequest",
    fields: &[parts(1, "resourceSpans", &RESOURCE_SPANS)],
};

static RESOURCE_SPANS: Message = Message {
    name: "ResourceSpans",
    fields: &[
        one(1, "resource", Nested(&RESOURCE)),
        parts(2, "scopeSpans", &SCOPE_SPANS),
        one(3, "schemaUrl", Text),
        many(1000, "deprecatedScopeSpans", Nested(&SCOPE_SPANS)),
    ],
};

static SCOPE_SPANS: Message = Message {
    name: "ScopeSpans",
    fields: &[one(1, "scope", Nested(&SCOPE)), parts(2, "spans", &SPAN), one(3, "schemaUrl", Text)],
};

pub(super) static SPAN: Message = Message {
    name: "Span",
    fields: &[
        one(1, "traceId", TRACE_ID),
        one(2, "spanId", SPAN_ID),
        one(3, "traceState", Text),
        one(4, "parentSpanId", SPAN_ID),
        one(5, "name", Text),
        one(6, "kind", SPAN_KIND),
        one(7, "startTimeUnixNano", FIXED64),
        one(8, "endTimeUnixNano", FIXED64),
        many(9, "attributes", Nested(&KEY_VALUE)),
        one(10, "droppedAttributesCount", UINT32),
        many(11, "events", Nested(&EVENT)),
        one(12, "droppedEventsCount", UINT32),
        many(13, "links", Nested(&LINK)),
        one(14, "droppedLinksCount", UINT32),
        one(15, "status", Nested(&STATUS)),
        one(16, "flags", FIXED32),
    ],
};

static EVENT: Message = Message {
    name: "Span.Event",
    fields: &[
        one(1, "timeUnixNano", FIXED64),
        one(2, "name", Text),
        many(3, "attributes", Nested(&KEY_VALUE)),
        one(4, "droppedAttributesCount", UINT32),
    ],
};

static LINK: Message = Message {
    name: "Span.Link",
    fields: &[
        one(1, "traceId", TRACE_ID),
        one(2, "spanId", SPAN_ID),
        one(3, "traceState", Text),
        many(4, "attributes", Nested(&KEY_VALUE)),
        one(5, "droppedAttributesCount", UINT32),
        one(6, "flags", FIXED32),
    ],
};

static STATUS: Message =
    Message { name: "Status", fields: &[one(2, "message", Text), one(3, "code", STATUS_CODE)] };

pub(super) static METRICS_REQUEST: Message = Message {
    name: "ExportMetricsServiceRequest",
    fields: &[parts(1, "resourceMetrics", &RESOURCE_METRICS)],
};

static RESOURCE_METRICS: Message = Message {
    name: "ResourceMetrics",
    fields: &[
        one(1, "resource", Nested(&RESOURCE)),
        parts(2, "scopeMetrics", &SCOPE_METRICS),
        one(3, "schemaUrl", Text),
        many(1000, "deprecatedScopeMetrics", Nested(&SCOPE_METRICS)),
    ],
};

static SCOPE_METRICS: Message = Message {
    name: "ScopeMetrics",
    fields: &[
        one(1, "scope", Nested(&SCOPE)),
        parts(2, "metrics", &METRIC),
        one(3, "schemaUrl", Text),
    ],
};

pub(super) static METRIC: Message = Message {
    name: "Metric",
    fields: &[
        one(1, "name", Text),
        one(2, "description", Text),
        one(3, "unit", Text),
        variant(5, "gauge", &GAUGE),
        variant(7, "sum", &SUM),
        variant(9, "histogram", &HISTOGRAM),
        variant(10, "exponentialHistogram", &EXPONENTIAL_HISTOGRAM),
        variant(11, "summary", &SUMMARY),
        many(12, "metadata", Nested(&KEY_VALUE)),
    ],
};

static GAUGE: Message = Message { name: "Gauge", fields: &[parts(1, "dataPoints", &NUMBER_POINT)] };

static SUM: Message = Message {
    name: "Sum",
    fields: &[
        parts(1, "dataPoints", &NUMBER_POINT),
        one(2, "aggregationTemporality", TEMPORALITY),
        one(3, "isMonotonic", BOOL),
    ],
};

static HISTOGRAM: Message = Message {
    name: "Histogram",
    fields: &[
        parts(1, "dataPoints", &HISTOGRAM_POINT),
        one(2, "aggregationTemporality", TEMPORALITY),
    ],
};

static EXPONENTIAL_HISTOGRAM: Message = Message {
    name: "ExponentialHistogram",
    fields: &[
        parts(1, "dataPoints", &EXPONENTIAL_POINT),
        one(2, "aggregationTemporality", TEMPORALITY),
    ],
};

static SUMMARY: Message =
    Message { name: "Summary", fields: &[parts(1, "dataPoints", &SUMMARY_POINT)] };

static NUMBER_POINT: Message = Message {
    name: "NumberDataPoint",
    fields: &[
        one(2, "startTimeUnixNano", FIXED64),
        one(3, "timeUnixNano", FIXED64),
        one(4, "asDouble", DOUBLE),
        many(5, "exemplars", Nested(&EXEMPLAR)),
        one(6, "asInt", SFIXED64),
        many(7, "attributes", Nested(&KEY_VALUE)),
        one(8, "flags", UINT32),
    ],
};

static HISTOGRAM_POINT: Message = Message {
    name: "HistogramDataPoint",
    fields: &[
        one(2, "startTimeUnixNano", FIXED64),
        one(3, "timeUnixNano", FIXED64),
        one(4, "count", FIXED64),
        one(5, "sum", DOUBLE),
        many(6, "bucketCounts", FIXED64),
        many(7, "explicitBounds", DOUBLE),
        many(8, "exemplars", Nested(&EXEMPLAR)),
        many(9, "attributes", Nested(&KEY_VALUE)),
        one(10, "flags", UINT32),
        one(11, "min", DOUBLE),
        one(12, "max", DOUBLE),
    ],
};

static EXPONENTIAL_POINT: Message = Message {
    name: "ExponentialHistogramDataPoint",
    fields: &[
        many(1, "attributes", Nested(&KEY_VALUE)),
        one(2, "startTimeUnixNano", FIXED64),
        one(3, "timeUnixNano", FIXED64),
        one(4, "count", FIXED64),
        one(5, "sum", DOUBLE),
        one(6, "scale", SINT32),
        one(7, "zeroCount", FIXED64),
        one(8, "positive", Nested(&BUCKETS)),
        one(9, "negative", Nested(&BUCKETS)),
        one(10, "flags", UINT32),
        many(11, "exemplars", Nested(&EXEMPLAR)),
        one(12, "min", DOUBLE),
        one(13, "max", DOUBLE),
        one(14, "zeroThreshold", DOUBLE),
    ],
};

static BUCKETS: Message = Message {
    name: "Buckets",
    fields: &[one(1, "offset", SINT32), many(2, "bucketCounts", UINT64)],
};

static SUMMARY_POINT: Message = Message {
    name: "SummaryDataPoint",
    fields: &[
        one(2, "startTimeUnixNano", FIXED64),
        one(3, "timeUnixNano", FIXED64),
        one(4, "count", FIXED64),
        one(5, "sum", DOUBLE),
        many(6, "quantileValues", Nested(&QUANTILE)),
        many(7, "attributes", Nested(&KEY_VALUE)),
        one(8, "flags", UINT32),
    ],
};

static QUANTILE: Message = Message {
    name: "ValueAtQuantile",
    fields: &[one(1, "quantile", DOUBLE), one(2, "value", DOUBLE)],
};

static EXEMPLAR: Message = Message {
    name: "Exemplar",
    fields: &[
        one(2, "timeUnixNano", FIXED64),
        one(3, "asDouble", DOUBLE),
        one(4, "spanId", SPAN_ID),
        one(5, "traceId", TRACE_ID),
        one(6, "asInt", SFIXED64),
        many(7, "filteredAttributes", Nested(&KEY_VALUE)),
    ],
};

static RESOURCE: Message = Message {
    name: "Resource",
    fields: &[
        many(1, "attributes", Nested(&KEY_VALUE)),
        one(2, "droppedAttributesCount", UINT32),
        many(3, "entityRefs", Nested(&ENTITY_REF)),
    ],
};

static ENTITY_REF: Message = Message {
    name: "EntityRef",
    fields: &[
        one(1, "schemaUrl", Text),
        one(2, "type", Text),
        many(3, "idKeys", Text),
        many(4, "descriptionKeys", Text),
    ],
};

static SCOPE: Message = Message {
    name: "InstrumentationScope",
    fields: &[
        one(1, "name", Text),
        one(2, "version", Text),
        many(3, "attributes", Nested(&KEY_VALUE)),
        one(4, "droppedAttributesCount", UINT32),
    ],
};

static KEY_VALUE: Message = Message {
    name: "KeyValue",
    fields: &[
        one(1, "key", Text),
        one(2, "value", Nested(&ANY_VALUE)),
        one(3, "keyStrindex", INT32),
    ],
};

static ANY_VALUE: Message = Message {
    name: "AnyValue",
    fields: &[
        one(1, "stringValue", Text),
        one(2, "boolValue", BOOL),
        one(3, "intValue", INT64),
        one(4, "doubleValue", DOUBLE),
        one(5, "arrayValue", Nested(&ARRAY_VALUE)),
        one(6, "kvlistValue", Nested(&KEY_VALUE_LIST)),
        one(7, "bytesValue", Bytes),
        one(8, "stringValueStrindex", INT32),
    ],
};

static ARRAY_VALUE: Message =
    Message { name: "ArrayValue", fields: &[many(1, "values", Nested(&ANY_VALUE))] };

static KEY_VALUE_LIST: Message =
    Message { name: "KeyValueList", fields: &[many(1, "values", Nested(&KEY_VALUE))] };
