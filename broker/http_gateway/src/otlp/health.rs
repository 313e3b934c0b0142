//! gRPC's health service, `grpc.health.v1.Health`. It reports what `GET /ready` does.
//!
//! `Check` needs no login, because probes have none. `Watch` holds a stream, so it needs one.

use std::sync::Arc;
use std::time::Duration;

use http_server::{Body, Request, Response, streamed};
use telemetry::protobuf::{Value, take_field};
use tokio::time::{sleep, timeout};

use super::grpc;
use super::signal::Signal;
use crate::call::{Call, Gateway};
use crate::content_coding::decompress;
use crate::error::{GatewayError, Result};
use crate::listener::why_not_ready;

pub(crate) const SERVICE: &str = "grpc.health.v1.Health";
pub(crate) const CHECK_PATH: &str = "/grpc.health.v1.Health/Check";
/// The limits of a request without a login. It holds only the name of a service.
const CHECK_BYTES_MAX: usize = 1 << 10;
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// The three values of a `HealthCheckResponse`.
const SERVING: &[u8] = b"\x08\x01";
const NOT_SERVING: &[u8] = b"\x08\x02";
const SERVICE_UNKNOWN: &[u8] = b"\x08\x03";

pub(crate) async fn check(gateway: &Gateway, head: &Request, body: &Body) -> Result<Response> {
    let memory = gateway.memory.budget.reservation(Vec::new());
    let read = timeout(CHECK_TIME_MAX, body.collect(&memory, CHECK_BYTES_MAX, CHECK_BYTES_MAX));
    let bytes = read.await.map_err(|_| GatewayError::invalid("the body is incomplete"))??;
    let request = match grpc::message_of(head, bytes)? {
        (Some(coding), message) => decompress(coding, &message, CHECK_BYTES_MAX, &memory)?.into(),
        (None, message) => message,
    };
    match names_known_service(&request)? {
        true => Ok(current(gateway)),
        false => Err(GatewayError::coded(404, "there is no such service")),
    }
}

/// The response to `Check` for the server as a whole.
pub(crate) fn current(gateway: &Gateway) -> Response {
    grpc::success(status_of(gateway))
}

/// Sends the status and each change of it, until the node stops.
pub(crate) async fn watch(call: &Arc<Call>) -> Result<Response> {
    if !grpc::is_grpc(&call.request) {
        return Err(GatewayError::MediaType { expected: grpc::MEDIA_TYPE });
    }
    call.load().await?;
    let is_known = names_known_service(call.body())?;
    let (call, (sender, response)) = (call.clone(), streamed());
    tokio::task::spawn_local(async move {
        let mut sent = None;
        while !sender.is_closed() {
            let is_last = call.user.is_draining() || !call.user.is_logged_in();
            let status = if is_known { status_of(&call.user.gateway) } else { SERVICE_UNKNOWN };
            if sent.replace(status) != Some(status) {
                sender.send(grpc::framed(status)).await;
            }
            if is_last {
                return;
            }
            sleep(WATCH_INTERVAL).await;
        }
    });
    Ok(grpc::with_status_ok(response))
}

fn status_of(gateway: &Gateway) -> &'static [u8] {
    why_not_ready(&gateway.broker).map_or(SERVING, |_| NOT_SERVING)
}

/// The empty name stands for the server.
fn names_known_service(mut request: &[u8]) -> Result<bool> {
    let mut name = &b""[..];
    while !request.is_empty() {
        match take_field(&mut request) {
            Ok((1, Value::Bytes(service))) => name = service,
            Ok(_) => {}
            Err(_) => return Err(GatewayError::invalid("the request is not valid Protobuf")),
        }
    }
    let name = String::from_utf8_lossy(name);
    Ok(name.is_empty() || name == SERVICE || Signal::at(&[&name, "Export"]).is_some())
}
