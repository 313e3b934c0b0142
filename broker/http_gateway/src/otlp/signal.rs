//! The three signals: their routes, their topics, and how a request of each becomes records.

use http_server::{Request, header_text};

use super::schema::Message;
use super::split::{self, Dropped};
use super::{json, loose_json, messages, prune, validate};
use crate::error::Result;

pub(crate) struct Signal {
    /// The last segment of the route.
    name: &'static str,
    /// The gRPC service, whose one method is `Export`.
    service: &'static str,
    /// The default of the collector's Kafka receiver.
    topic: &'static str,
    /// Names another topic. Each signal has its own header, because an SDK sends the same headers
    /// with all of them, and a topic must hold only one.
    pub(super) topic_header: &'static str,
    /// The count in a partial success, in JSON.
    pub(super) rejected_field: &'static str,
    request: &'static Message,
    item: &'static Message,
}

pub(crate) static SIGNALS: [Signal; 3] = [
    Signal {
        name: "logs",
        service: "opentelemetry.proto.collector.logs.v1.LogsService",
        topic: "otlp_logs",
        topic_header: "millrace-logs-topic",
        rejected_field: "rejectedLogRecords",
        request: &messages::LOGS_REQUEST,
        item: &messages::LOG_RECORD,
    },
    Signal {
        name: "metrics",
        service: "opentelemetry.proto.collector.metrics.v1.MetricsService",
        topic: "otlp_metrics",
        topic_header: "millrace-metrics-topic",
        rejected_field: "rejectedDataPoints",
        request: &messages::METRICS_REQUEST,
        item: &messages::METRIC,
    },
    Signal {
        name: "traces",
        service: "opentelemetry.proto.collector.trace.v1.TraceService",
        topic: "otlp_spans",
        topic_header: "millrace-traces-topic",
        rejected_field: "rejectedSpans",
        request: &messages::TRACES_REQUEST,
        item: &messages::SPAN,
    },
];

impl Signal {
    pub fn at(path: &[&str]) -> Option<&'static Signal> {
        SIGNALS.iter().find(|it| path == ["v1", it.name] || path == [it.service, "Export"])
    }

    pub fn topic_of<'a>(&self, request: &'a Request) -> &'a str {
        header_text(request, self.topic_header).unwrap_or(self.topic)
    }

    pub fn to_protobuf(&self, json: &[u8]) -> Result<Vec<u8>> {
        json::to_protobuf(json, self.request)
    }

    /// Like [`Signal::to_protobuf`], with an invalid field for each invalid member.
    pub fn to_loose_protobuf(&self, json: &[u8]) -> Result<Vec<u8>> {
        loose_json::to_protobuf(json, self.request)
    }

    /// A binary request without its invalid parts.
    pub fn prune(&self, request: &[u8]) -> Result<(Vec<u8>, Option<Dropped>)> {
        prune::prune(request, self.request)
    }

    /// Validates a binary request, and passes it to `emit` in pieces of at most `bytes_max`.
    pub fn read(
        &self,
        request: &[u8],
        bytes_max: usize,
        emit: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<Option<Dropped>> {
        match validate::count_items(request, self.request, self.item)? {
            0 => Ok(None),
            _ => split::split(request, self.request, bytes_max, emit),
        }
    }
}
