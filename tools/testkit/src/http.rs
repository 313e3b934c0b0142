//! Requests to a node's HTTP port.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};

/// Status code and body of a GET request. `timeout` applies to connecting and to each read.
pub fn get(address: SocketAddr, path: &str, timeout: Duration) -> Result<(u16, String)> {
    exchange(address, &format!("GET {path} HTTP/1.0\r\n\r\n"), timeout)
}

/// Like [`get`], for a POST of JSON.
pub fn post_json(
    address: SocketAddr,
    path: &str,
    body: &str,
    timeout: Duration,
) -> Result<(u16, String)> {
    post(address, path, "application/json", body, timeout)
}

/// Like [`get`], for a POST of any text.
pub fn post(
    address: SocketAddr,
    path: &str,
    media_type: &str,
    body: &str,
    timeout: Duration,
) -> Result<(u16, String)> {
    let length = body.len();
    let head = format!("Host: {address}\r\nContent-Type: {media_type}\r\nContent-Length: {length}");
    exchange(address, &format!("POST {path} HTTP/1.0\r\n{head}\r\n\r\n{body}"), timeout)
}

fn exchange(address: SocketAddr, request: &str, timeout: Duration) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok((status.context("the response has no status code")?, body.to_owned()))
}

/// The sum of all samples of a metric in the text of `/metrics`.
pub fn metric_sum(metrics: &str, name: &str) -> f64 {
    let samples = metrics.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
}

/// The bytes that a node has written only once since its start, as a leader or as a follower.
pub fn extent_bytes(metrics: &str) -> u64 {
    let names = ["millrace_produce_extent_bytes_total", "millrace_follower_extent_bytes_total"];
    names.iter().map(|name| metric_sum(metrics, name) as u64).sum()
}

/// Whether `/ready` responds 200 within half a second.
pub fn is_ready(address: SocketAddr) -> bool {
    matches!(get(address, "/ready", Duration::from_millis(500)), Ok((200, _)))
}
