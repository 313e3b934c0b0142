//! Requests to scripted servers on loopback.
#![allow(clippy::disallowed_methods, reason = "the servers are plain threads")]

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread::JoinHandle;
use std::time::Duration;

use http_client::{Request, Response};
use rustls::{ServerConnection, StreamOwned};
use tls::{Authority, Context, Setting, Settings};

fn get(url: &str) -> Request<'_> {
    Request {
        method: "GET",
        url,
        headers: &[],
        body: None,
        tls: None,
        connect_timeout: Duration::from_secs(60),
        timeout: Duration::from_secs(60),
        response_bytes_max: 8,
    }
}

/// Serves one connection. The thread returns the lines of the request's head.
fn serve<S: Read + Write>(
    response: &'static str,
    wrap: impl FnOnce(TcpStream) -> S + Send + 'static,
) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let thread = std::thread::spawn(move || {
        let mut stream = wrap(listener.accept().unwrap().0);
        let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let _ = stream.write_all(response.as_bytes()).and_then(|()| stream.flush());
        head
    });
    (address, thread)
}

fn fetch(response: &'static str) -> std::io::Result<Response> {
    get(&format!("http://{}/", serve(response, |socket| socket).0)).send()
}

#[test]
fn a_body_ends_with_its_length_its_last_chunk_or_the_connection() {
    for response in [
        "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n",
        "HTTP/1.0 200 OK\r\n\r\nabc",
    ] {
        assert_eq!(fetch(response).unwrap(), Response { status: 200, body: b"abc".to_vec() });
    }
}

#[test]
fn a_truncated_oversized_or_foreign_response_is_an_error() {
    for response in [
        "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nabc",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n",
        "HTTP/1.0 200 OK\r\n\r\n123456789",
        "\x15\x03\x03",
    ] {
        assert!(fetch(response).is_err(), "{response}");
    }
}

#[test]
fn a_redirect_is_returned_and_not_followed() {
    assert_eq!(fetch("HTTP/1.0 302 Found\r\nLocation: /other\r\n\r\n").unwrap().status, 302);
}

#[test]
fn the_path_and_the_headers_arrive_as_given() {
    let (address, server) = serve("HTTP/1.0 204 No Content\r\n\r\n", |socket| socket);
    let url = format!("http://{address}/./%2E%2e/../a%2Fb?permanent=true");
    let headers = [("Authorization", "Bearer x")];
    Request { method: "DELETE", headers: &headers, ..get(&url) }.send().unwrap();
    let head = server.join().unwrap();
    assert_eq!(head[0], "DELETE /./%2E%2e/../a%2Fb?permanent=true HTTP/1.1");
    assert!(head.contains(&"Authorization: Bearer x".to_owned()), "{head:?}");
    assert!(head.contains(&format!("Host: {address}")), "{head:?}");
}

#[test]
fn a_silent_server_times_out() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let request = Request { timeout: Duration::from_millis(1), ..get(&url) };
    assert_eq!(request.send().unwrap_err().kind(), ErrorKind::TimedOut);
}

#[test]
fn an_unusable_url_is_rejected_without_being_quoted() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    for start in ["http://a:secret@", "https://", "ftp://", ""] {
        let error = get(&format!("{start}{address}/secret")).send().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{start}");
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}

fn context() -> Context {
    let authority = Authority::new("ca", 0..4_000_000_000);
    let issued = authority.issue("node", &["127.0.0.1"], 0..4_000_000_000);
    let setting = |key: &str| {
        let value = match key {
            "ssl.keystore.key" => issued.key.clone(),
            "ssl.keystore.certificate.chain" => issued.certificate.clone(),
            "ssl.truststore.certificates" => authority.certificate().to_owned(),
            _ => return None,
        };
        Some(Setting { key: key.to_owned(), value })
    };
    Settings::collect(setting).load().unwrap()
}

#[test]
fn https_needs_a_trusted_certificate_but_no_close_notify() {
    let ours = context();
    let fetch = |client: &Context| {
        let connection = ServerConnection::new(ours.server().unwrap()).unwrap();
        let secure = move |socket: TcpStream| StreamOwned::new(connection, socket);
        let url = format!("https://{}/", serve("HTTP/1.0 200 OK\r\n\r\nabc", secure).0);
        let config = client.client().unwrap();
        Request { tls: Some(&*config), ..get(&url) }.send()
    };
    assert_eq!(fetch(&ours).unwrap().body, b"abc");
    let error = fetch(&context()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidData);
    assert!(error.to_string().contains("invalid peer certificate"), "{error}");
}
