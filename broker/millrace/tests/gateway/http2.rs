//! HTTP/2, and OTLP over gRPC.

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::consumers::fixture::start;
use super::http::{NDJSON, gzip, padded, stored};
use super::otlp::{logs, nested};
use crate::node::Node;
use crate::node::records::create;

const EXPORT: &str = "POST /opentelemetry.proto.collector.logs.v1.LogsService/Export";
const GRPC: (&str, &str) = ("content-type", "application/grpc");

/// One connection.
struct Http2 {
    executor: tokio::runtime::Runtime,
    sender: SendRequest<Full<Bytes>>,
    url: String,
}

impl Http2 {
    fn connect(node: &Node) -> Http2 {
        let executor = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let url = node.http_url("gateway");
        let sender = executor.block_on(async {
            let socket = tokio::net::TcpStream::connect(url.replace("http://", "")).await.unwrap();
            let (sender, connection) =
                handshake(TokioExecutor::new(), TokioIo::new(socket)).await.unwrap();
            tokio::spawn(connection);
            sender
        });
        Http2 { executor, sender, url }
    }

    fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        let timeout = std::time::Duration::from_secs(30);
        self.executor.block_on(async { tokio::time::timeout(timeout, future).await }).unwrap()
    }

    fn send(&self, request: &str, headers: &[(&str, &str)], body: Vec<u8>) -> Response<Incoming> {
        let (method, path) = request.split_once(' ').unwrap();
        let builder = Request::builder().method(method).uri(format!("{}{path}", self.url));
        let builder = headers.iter().fold(builder, |it, (name, value)| it.header(*name, *value));
        self.wait(self.sender.clone().send_request(builder.body(body.into()).unwrap())).unwrap()
    }

    /// The headers with the trailers, and the body.
    fn call(&self, request: &str, headers: &[(&str, &str)], body: Vec<u8>) -> (HeaderMap, Bytes) {
        let (mut head, body) = self.send(request, headers, body).into_parts();
        assert_eq!(head.status, 200);
        let body = self.wait(body.collect()).unwrap();
        head.headers.extend(body.trailers().cloned().unwrap_or_default());
        (head.headers, body.to_bytes())
    }
}

fn framed(is_compressed: bool, message: &[u8]) -> Vec<u8> {
    [&[u8::from(is_compressed)][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

#[test]
fn one_connection_carries_many_event_streams_beside_its_writes() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[]);
    let http = Http2::connect(&node);
    let streams: Vec<_> = (0..20).map(|_| http.send("GET /topics/t/events", &[], vec![])).collect();
    let line = padded(r#"{"seen":1}"#, 1_000_000);
    http.call("POST /topics/t/records", &[("content-type", NDJSON)], line.into());
    for mut stream in streams {
        let mut text = String::new();
        while !text.contains(r#"{"seen":1}"#) {
            let frame = http.wait(stream.body_mut().frame()).unwrap().unwrap();
            text += std::str::from_utf8(frame.data_ref().unwrap()).unwrap();
        }
    }
    let foreign = Http2 { url: "http://rebound.example".to_owned(), ..http };
    assert_eq!(foreign.send("GET /topics", &[], vec![]).status(), 403);
}

#[test]
fn grpc_stores_an_export_and_reports_what_it_has_left_out() {
    let (_data, node) = start(&[]);
    create(&node, "otlp_logs", 1, &[("max.message.bytes", "2000")]);
    let (http, small) = (Http2::connect(&node), logs(&["small".to_owned()]));
    let zipped = [GRPC, ("grpc-encoding", "gzip")];
    for body in [framed(false, &small), framed(true, &gzip(&small))] {
        let (headers, response) = http.call(EXPORT, &zipped, body);
        assert!(headers["grpc-status"] == "0" && response == framed(false, b""), "{headers:?}");
    }
    let mixed = logs(&["small".to_owned(), "x".repeat(2000)]);
    let (headers, response) = http.call(EXPORT, &[GRPC], framed(false, &mixed));
    let partial = [&b"\x08\x01"[..], &nested(&[2], &response[11..])].concat();
    assert!(headers["grpc-status"] == "0" && response == framed(false, &nested(&[1], &partial)));
    let records = stored(node.client(), "otlp_logs");
    assert_eq!(records.into_iter().map(|it| it.value.unwrap()).collect::<Vec<_>>(), vec![small; 3]);
}

#[test]
fn grpc_errors_have_the_codes_by_which_an_sdk_decides_to_retry() {
    let (_data, node) = start(&["millrace.disk.reserve.bytes=999999999999999"]);
    create(&node, "otlp_logs", 1, &[("max.message.bytes", "2000")]);
    let (http, valid) = (Http2::connect(&node), framed(false, &logs(&["a".to_owned()])));
    for (request, body, code) in [
        (EXPORT, valid[..valid.len() - 1].to_vec(), "3"),
        (EXPORT, valid.repeat(2), "3"),
        (EXPORT, framed(true, b""), "3"),
        (EXPORT, framed(false, b"\xff"), "3"),
        (EXPORT, framed(false, &logs(&["x".repeat(2000)])), "8"),
        ("POST /other.Service/Export", valid.clone(), "12"),
        (EXPORT, valid.clone(), "14"),
    ] {
        let (headers, _) = http.call(request, &[GRPC], body);
        assert!(
            headers["grpc-status"] == code && headers.contains_key("grpc-message"),
            "{headers:?}"
        );
        let details = headers.get("grpc-status-details-bin");
        assert_eq!(details.is_some(), code == "14");
        if let Some(details) = details {
            let status = BASE64_STANDARD_NO_PAD.decode(details).unwrap();
            let type_url = nested(&[1], b"type.googleapis.com/google.rpc.RetryInfo");
            let one_second = nested(&[3], &[type_url, nested(&[2, 1], b"\x08\x01")].concat());
            assert!(status.starts_with(b"\x08\x0e") && status.ends_with(&one_second));
        }
    }
}

#[test]
fn the_health_service_knows_its_services_and_tells_a_watcher_that_the_node_stops() {
    let (_data, node) = start(&["millrace.stop.timeout.ms=3600000"]);
    let (http, _idle) = (Http2::connect(&node), Http2::connect(&node));
    let naming = |service: &str| framed(false, &nested(&[1], service.as_bytes()));
    let check = |service| http.call("POST /grpc.health.v1.Health/Check", &[GRPC], naming(service));
    let [serving, not_serving] = [1, 2].map(|status| framed(false, &[8, status]));
    assert_eq!(check("").1, serving);
    assert_eq!(check("opentelemetry.proto.collector.logs.v1.LogsService").1, serving);
    assert_eq!(check("other").0["grpc-status"], "5");
    let mut watch = http.send("POST /grpc.health.v1.Health/Watch", &[GRPC], naming("")).into_body();
    assert_eq!(http.wait(watch.frame()).unwrap().unwrap().into_data().unwrap(), serving);
    node.terminate();
    assert_eq!(http.wait(watch.collect()).unwrap().to_bytes(), not_serving);
    assert!(node.wait().success());
}
