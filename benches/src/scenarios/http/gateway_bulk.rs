//! Newline-delimited JSON through the HTTP gateway, as fast as it goes, and at a fixed
//! rate beside a Kafka producer whose latency is measured. As a control, the same senders write the
//! same records over Kafka's protocol, which shows how much of the cost is the load's own.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use record::BatchBuilder;

use super::node::with_gateway;
use crate::results::Sample;
use crate::stage::{Paced, Settings, Stage};
use crate::systems::Place;
use crate::wire::Admin;

const KAFKA_RATE: u32 = 5_000;
const HTTP_RATE: u32 = 200_000;
const RECORD_BYTES: usize = 200;
const RECORDS_PER_REQUEST: u32 = 1_000;
const SENDERS: u32 = 4;
const PARTITIONS: i32 = 4;
const TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    with_gateway(place, settings, "", measure)
}

fn measure(mut stage: Stage<'_>, gateway: SocketAddr) -> Result<Vec<Sample>> {
    let topic = stage.topic("http", PARTITIONS)?;
    let load = Load::Http { gateway, path: format!("/topics/{topic}/records"), body: body() };
    let control = Load::Kafka { node: stage.cluster.address(), topic, batch: batch()? };
    let mut paced = stage.sample(&format!("{HTTP_RATE}/s"));
    let mut flat_out = stage.sample("unlimited");
    let window = Duration::from_secs_f64(stage.settings.seconds);
    let mut latencies = || Paced::small(KAFKA_RATE).measure(&mut stage, 1);
    // A new node is still creating its WAL files.
    latencies()?;
    let (quiet, (beside_kafka, _)) =
        (latencies()?, control.beside(Some(HTTP_RATE), &mut latencies)?);
    let (beside_http, rate) = load.beside(Some(HTTP_RATE), latencies)?;
    paced.take_latencies(&quiet, "");
    paced.take_latencies(&beside_kafka, ", beside Kafka");
    paced.take_latencies(&beside_http, ", beside HTTP");
    paced.set("records/s over HTTP", rate);
    let wait = || {
        std::thread::sleep(window);
        Ok(())
    };
    flat_out.set("records/s over HTTP", load.beside(None, wait)?.1);
    Ok(vec![paced, flat_out])
}

/// Quotes with several fields, each line of the same length.
fn body() -> String {
    let line = |number: u32| {
        let (bid, size) = (100_000 + number * 7, 100 + number % 900);
        let fields = format!(
            r#"{{"symbol":"S{number:04}","time":1767000000{number:09},"bid":{bid}.25,"ask":{bid}.75,"bid_size":{size},"ask_size":{size},"venue":"XNAS","flags":[1,2,3],"note":""#
        );
        format!("{fields:x<width$}\"}}\n", width = RECORD_BYTES - 2)
    };
    (0..RECORDS_PER_REQUEST).map(line).collect()
}

/// The lines of [`body`] as one batch.
fn batch() -> Result<Bytes> {
    let (mut batch, now_ms) = (BatchBuilder::new(), crate::clock::wall_ms());
    for line in body().lines() {
        batch.push(now_ms, None, Some(line.as_bytes()), &[])?;
    }
    Ok(Bytes::copy_from_slice(batch.finish()?))
}

/// Requests of [`RECORDS_PER_REQUEST`] records, each on a new connection and to one partition.
enum Load {
    Http { gateway: SocketAddr, path: String, body: String },
    Kafka { node: SocketAddr, topic: String, batch: Bytes },
}

impl Load {
    /// Sends while `work` runs. Returns its result and the acknowledged records per second.
    fn beside<T>(&self, rate: Option<u32>, work: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
        let interval =
            rate.map_or(Duration::ZERO, |it| Duration::from_secs(RECORDS_PER_REQUEST.into()) / it);
        let (is_done, began) = (&AtomicBool::new(false), Instant::now());
        std::thread::scope(|threads| {
            let send = |at| {
                threads.spawn(move || self.send(began + interval * at, interval * SENDERS, is_done))
            };
            let senders: Vec<_> = (0..SENDERS).map(send).collect();
            let result = work();
            is_done.store(true, Ordering::Relaxed);
            let mut requests = 0;
            for sender in senders {
                requests += sender.join().map_err(|_| anyhow!("a sender panicked"))??;
            }
            let records = f64::from(requests) * f64::from(RECORDS_PER_REQUEST);
            Ok((result?, records / began.elapsed().as_secs_f64()))
        })
    }

    /// Returns the number of requests, all of which have succeeded.
    fn send(&self, first: Instant, interval: Duration, is_done: &AtomicBool) -> Result<u32> {
        let mut requests = 0;
        while !is_done.load(Ordering::Relaxed) {
            std::thread::sleep(
                (first + interval * requests).saturating_duration_since(Instant::now()),
            );
            self.request(requests)?;
            requests += 1;
        }
        Ok(requests)
    }

    fn request(&self, number: u32) -> Result<()> {
        match self {
            Load::Http { gateway, path, body } => {
                let (status, text) =
                    testkit::http::post(*gateway, path, "application/x-ndjson", body, TIMEOUT)?;
                ensure!(status == 200, "the gateway responded {status}: {text}");
            }
            Load::Kafka { node, topic, batch } => {
                let partition = number as i32 % PARTITIONS;
                let mut admin = Admin::connect_within(*node, TIMEOUT)?;
                let errors = admin.produce_to_all(topic, partition..partition + 1, batch)?;
                ensure!(errors.is_empty(), "the node responded with errors {errors:?}");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_is_json_of_the_stated_size() {
        for line in body().lines() {
            assert_eq!(line.len(), RECORD_BYTES);
            serde_json::from_str::<serde_json::Value>(line).unwrap();
        }
    }
}
