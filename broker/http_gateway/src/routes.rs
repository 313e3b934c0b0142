//! Which handler serves which path.

use std::sync::Arc;

use http_server::{Method, Request, Response, path_segments};

use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::{bulk, consumers, events, otlp, response, rest};

pub(crate) async fn route(call: &Arc<Call>) -> Result<Response> {
    let segments = path_segments(call.request.uri().path())?;
    let path: Vec<&str> = segments.iter().map(String::as_str).collect();
    let only = |method: Method| match call.request.method() == method {
        true => Ok(call),
        false => Err(GatewayError::Method),
    };
    match path[..] {
        ["topics", topic, "records"] => bulk::produce(only(Method::POST)?, topic).await,
        ["topics", topic, "events"] => events::stream(only(Method::GET)?, topic).await,
        ["topics", ref rest @ ..] => rest::route_v2(call, rest).await,
        ["v3", ref rest @ ..] => rest::route_v3(call, rest).await,
        ["consumers", ref rest @ ..] => consumers::route(call, rest).await,
        [otlp::health::SERVICE, "Watch"] => otlp::health::watch(only(Method::POST)?).await,
        [] | ["brokers"] => rest::route_root(only(Method::GET)?, &path),
        _ => match otlp::Signal::at(&path) {
            Some(signal) => otlp::export(only(Method::POST)?, signal).await,
            None => Err(GatewayError::NoRoute),
        },
    }
}

/// The topic that a request is about.
pub(crate) fn topic_of<'a>(request: &'a Request, path: &[&'a str]) -> Option<&'a str> {
    match *path {
        ["topics", topic, ..] | ["v3", "clusters", _, "topics", topic, ..] => Some(topic),
        _ => Some(otlp::Signal::at(path)?.topic_of(request)),
    }
}

/// How the clients of a route expect its errors.
pub(crate) fn failure_format(request: &Request) -> fn(&GatewayError) -> Response {
    match request.uri().path().starts_with("/v1/") {
        _ if otlp::grpc::is_grpc(request) => otlp::grpc::failure,
        true => otlp::failure_format(request),
        false if events::is_reconnection(request) => events::reconnection_failure,
        false => response::of_error,
    }
}
