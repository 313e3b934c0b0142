//! The schema registry's lookup latency, and the time to load its schemas.
//!
//! The schemas are Avro records of ten fields, each in its own subject and registered through the
//! REST API. One connection sends one request at a time.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hdrhistogram::Histogram;
use serde_json::json;

use super::node::with_listener;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Durability, Place, System};

const SCHEMAS: i32 = 10_000;
const SCHEMAS_QUICK: i32 = 200;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let count = if settings.quick { SCHEMAS_QUICK } else { SCHEMAS };
    let count = settings.partitions.first().copied().unwrap_or(count);
    let (cluster, address) = with_listener(place, "millrace.registry.listen", "")?;
    let sample = |what: &str| {
        Sample::new(&format!("{count} schemas, {what}"), System::Millrace, Durability::Synced)
    };

    let (mut http, began, mut written) =
        (Http::open(address)?, Instant::now(), sample("register, load"));
    for number in 1..=count {
        http.call("POST", &format!("/subjects/s{number}/versions"), &body(number))?;
    }
    written.set("requests/s", f64::from(count) / began.elapsed().as_secs_f64());
    cluster.kill()?;

    cluster.start()?;

    let (mut http, began) = (Http::open(address)?, Instant::now());
    http.call("GET", &format!("/schemas/ids/{count}"), "")?;
    written.set("schemas loaded", began.elapsed().as_secs_f64() * 1e3);

    let mut samples = vec![written];
    for (what, path) in [("by id", "/schemas/ids/N"), ("latest", "/subjects/sN/versions/latest")] {
        let mut histogram = Histogram::new(3)?;
        let end = Instant::now() + Duration::from_secs_f64(settings.seconds);
        for number in (1..=count).cycle().take_while(|_| Instant::now() < end) {
            let (path, began) = (path.replace('N', &number.to_string()), Instant::now());
            http.call("GET", &path, "")?;
            histogram.record(began.elapsed().as_nanos() as u64)?;
        }
        let mut lookups = Sample { window_seconds: settings.seconds, ..sample(what) };
        lookups.latencies("lookup", &histogram);
        samples.push(lookups);
    }
    Ok(samples)
}

fn body(number: i32) -> String {
    let field =
        |n| json!({"name": format!("field_{n}"), "type": ["null", "string"], "default": null});
    let fields: Vec<_> = (0..10).map(field).collect();
    let schema = json!({"type": "record", "name": format!("Record{number}"), "fields": fields});
    json!({"schema": schema.to_string()}).to_string()
}

/// A keep-alive connection.
struct Http(BufReader<TcpStream>);

impl Http {
    fn open(address: SocketAddr) -> Result<Http> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Http(BufReader::new(stream)))
    }

    fn call(&mut self, method: &str, path: &str, body: &str) -> Result<()> {
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: bench\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        self.0.get_mut().write_all(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(self.0.read_line(&mut head)? > 0, "the registry closed the connection");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut response = vec![0; length.context("the response has no length")?.parse()?];
        self.0.read_exact(&mut response)?;
        ensure!(head.starts_with("HTTP/1.1 200"), "{path}: {}", String::from_utf8_lossy(&response));
        Ok(())
    }
}
