//! OTLP over HTTP, `POST /v1/logs`, `/v1/metrics` and `/v1/traces`, and over gRPC.
//!
//! Each record is an export request in binary Protobuf, which the OpenTelemetry collector's Kafka
//! receiver calls `otlp_proto`. A record that the collector cannot decode may block its partition,
//! so a request is validated to its full depth first.
//!
//! No tree of the request is built, as it could take a hundred times the size of the body. One table
//! of the protocol's fields, `messages`, drives validation, conversion and splitting instead.

mod export;
pub(crate) mod grpc;
pub(crate) mod health;
mod json;
mod json_scalars;
mod loose_json;
mod messages;
mod prune;
mod schema;
mod signal;
mod split;
mod validate;
mod wire;

pub(crate) use export::{export, failure_format};
pub(crate) use signal::{SIGNALS, Signal};
