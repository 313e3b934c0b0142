//! 10,000 devices that each post one reading every 10 s, in a budget of 1 GiB.
//!
//! A device keeps its connection until the gateway closes it, and never repeats a request. Latency
//! counts from the time at which a reading is due, and so includes a new connection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::node::{BUDGET_OF_1_GIB, with_gateway};
use super::sockets::Sockets;
use super::thread_times::ThreadTimes;
use crate::clock::now_ns;
use crate::load::Recorder;
use crate::results::Sample;
use crate::stage::{Settings, Stage};
use crate::systems::Place;
use crate::wire::scan;

const DEVICES: usize = 10_000;
const PERIOD_NS: u64 = 10_000_000_000;
const GAP_NS: u64 = PERIOD_NS / DEVICES as u64;
const RECORD_BYTES: usize = 200;
const PARTITIONS: i32 = 4;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    with_gateway(place, settings, BUDGET_OF_1_GIB, measure)
}

/// A reading without a whole response.
struct Pending {
    due_ns: u64,
    response: Vec<u8>,
}

struct Fleet {
    sockets: Sockets,
    head: String,
    sent: usize,
    pending: BTreeMap<usize, Pending>,
    /// The times at which the acknowledged readings were due.
    acknowledged: BTreeSet<u64>,
    recorder: Recorder,
}

fn measure(mut stage: Stage<'_>, gateway: SocketAddr) -> Result<Vec<Sample>> {
    let topic = stage.topic("devices", PARTITIONS)?;
    let head = format!(
        "POST /topics/{topic}/records?key=device HTTP/1.1\r\nHost: {gateway}\r\n\
         Content-Type: application/json\r\nContent-Length: {RECORD_BYTES}\r\n\r\n"
    );
    // Every device has posted once before the window opens.
    let (mut window, began_ns) = (stage.window(stage.settings.seconds), now_ns());
    (window.start_ns, window.end_ns) = (window.start_ns + PERIOD_NS, window.end_ns + PERIOD_NS);
    let mut fleet = Fleet {
        sockets: Sockets::new(gateway, DEVICES)?,
        head,
        sent: 0,
        pending: BTreeMap::new(),
        acknowledged: BTreeSet::new(),
        recorder: Recorder::new(window),
    };
    let mut sample = stage.sample(&format!("{DEVICES} devices"));
    fleet.run_until(began_ns, window.start_ns)?;
    let times = ThreadTimes::take(&stage)?;
    fleet.run_until(began_ns, window.end_ns)?;
    times.report(&stage, &mut sample)?;
    let deadline_ns = now_ns() + PERIOD_NS;
    while !fleet.pending.is_empty() && now_ns() < deadline_ns {
        fleet.receive(Duration::from_nanos(GAP_NS))?;
    }
    sample.latencies("produce", &fleet.recorder.produce);
    stage.check_overload(&mut sample)?;
    let requests = fleet.recorder.produce.len() as f64;
    sample.set("requests/s", requests / sample.usage.seconds);
    sample.set("CPU per request", sample.usage.broker_cpu_s * 1e6 / requests);
    sample.set("requests failed", (fleet.sent - fleet.acknowledged.len()) as f64);
    scan(stage.cluster.address(), &topic, 0..PARTITIONS, |record| {
        let reading = serde_json::from_slice::<serde_json::Value>(record.value.unwrap_or_default());
        if let Some(due_ns) = reading.ok().and_then(|it| it["due"].as_u64()) {
            fleet.acknowledged.remove(&due_ns);
        }
    })?;
    ensure!(fleet.acknowledged.is_empty(), "{} readings are lost", fleet.acknowledged.len());
    Ok(vec![sample])
}

impl Fleet {
    fn run_until(&mut self, began_ns: u64, end_ns: u64) -> Result<()> {
        loop {
            let (device, due_ns) = (self.sent % DEVICES, began_ns + self.sent as u64 * GAP_NS);
            if due_ns >= end_ns {
                return Ok(());
            }
            self.receive(Duration::from_nanos(due_ns.saturating_sub(now_ns())))?;
            if now_ns() < due_ns {
                continue;
            }
            self.sent += 1;
            let reading = format!(r#"{{"device":{device},"due":{due_ns},"note":""#);
            let request = format!("{}{reading:x<width$}\"}}", self.head, width = RECORD_BYTES - 2);
            // A device that still waits for its last response loses this reading.
            if !self.pending.contains_key(&device) && self.sockets.send(device, &request).is_ok() {
                self.pending.insert(device, Pending { due_ns, response: Vec::new() });
            }
        }
    }

    fn receive(&mut self, wait: Duration) -> Result<()> {
        self.sockets.receive(wait, |device, bytes| {
            let Some(pending) = self.pending.get_mut(&device) else { return Ok(()) };
            pending.response.extend_from_slice(bytes);
            // The body of every response is a JSON object.
            let is_whole = pending.response.ends_with(b"}");
            if is_whole && pending.response.starts_with(b"HTTP/1.1 200 ") {
                self.recorder.produce_latency(now_ns(), pending.due_ns);
                self.acknowledged.insert(pending.due_ns);
            }
            if is_whole || bytes.is_empty() {
                self.pending.remove(&device);
            }
            Ok(())
        })
    }
}
