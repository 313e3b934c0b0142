//! 1,000 event streams of one topic, in a budget of 1 GiB.
//!
//! They follow small records at a fixed rate, and then one large record. Every viewer must get each
//! record once. At the end, more viewers are added until the gateway rejects one.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};

use super::node::{BUDGET_OF_1_GIB, with_gateway};
use super::sockets::Sockets;
use super::thread_times::ThreadTimes;
use crate::clock::now_ns;
use crate::load::{Recorder, Window};
use crate::results::Sample;
use crate::stage::{Settings, Stage};
use crate::systems::Place;

const VIEWERS: usize = 1_000;
/// More than a gateway has connections.
const VIEWERS_MAX: usize = 20_000;
const RATE: u64 = 5;
const GAP_NS: u64 = 1_000_000_000 / RATE;
const SMALL_BYTES: usize = 200;
const LARGE_BYTES: usize = 1_000_000;
const PARTITIONS: i32 = 4;
const TIMEOUT: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Precedes the time at which a record was due. No other text of a stream has it.
const MARK: char = '@';
const TIME_DIGITS: usize = 20;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    with_gateway(place, settings, BUDGET_OF_1_GIB, measure)
}

#[derive(Default)]
struct Viewer {
    /// The start of the status line, and later a time whose digits have not all arrived.
    unread: String,
    status: Option<u16>,
    records: u64,
}

struct Audience {
    gateway: SocketAddr,
    topic: String,
    sockets: Sockets,
    viewers: Vec<Viewer>,
    /// The records that each viewer is to get.
    written: u64,
}

fn measure(mut stage: Stage<'_>, gateway: SocketAddr) -> Result<Vec<Sample>> {
    let (topic, sockets) =
        (stage.topic("viewers", PARTITIONS)?, Sockets::new(gateway, VIEWERS_MAX)?);
    let mut audience = Audience { gateway, topic, sockets, viewers: Vec::new(), written: 0 };
    for number in 0..VIEWERS {
        ensure!(audience.add()?, "the gateway has rejected viewer {number}");
    }
    let mut measure_point = |point: &str, records: u64, bytes: usize| -> Result<Sample> {
        let (mut sample, times) = (stage.sample(point), ThreadTimes::take(&stage)?);
        sample.latencies("end-to-end", &audience.follow(records, bytes)?.end_to_end);
        times.report(&stage, &mut sample)?;
        let deliveries = records as f64 * VIEWERS as f64;
        sample.set("CPU per record and viewer", sample.usage.broker_cpu_s * 1e6 / deliveries);
        Ok(sample)
    };
    let records = (stage.settings.seconds * RATE as f64).ceil() as u64;
    let mut small = measure_point(&format!("{RATE} records/s"), records, SMALL_BYTES)?;
    stage.check_overload(&mut small)?;
    let large = measure_point("one record of 1 MB", 1, LARGE_BYTES)?;
    while audience.viewers.len() < VIEWERS_MAX && audience.add()? {}
    let admitted = audience.viewers.iter().filter(|it| it.status == Some(200));
    small.set("viewers admitted", admitted.count() as f64);
    Ok(vec![small, large])
}

impl Audience {
    /// Returns whether the gateway has admitted one more viewer.
    fn add(&mut self) -> Result<bool> {
        let (number, Audience { gateway, topic, .. }) = (self.viewers.len(), &*self);
        // Version 1.0 has no chunks, whose lengths could stand within a time.
        let request = format!("GET /topics/{topic}/events HTTP/1.0\r\nHost: {gateway}\r\n\r\n");
        self.sockets.send(number, &request)?;
        self.viewers.push(Viewer::default());
        self.receive_until(|all| all[number].status.is_some(), |_| ())?;
        Ok(self.viewers[number].status == Some(200))
    }

    /// Writes records at [`RATE`], until every viewer has them.
    fn follow(&mut self, records: u64, bytes: usize) -> Result<Recorder> {
        let (gateway, path) = (self.gateway, format!("/topics/{}/records", self.topic));
        let (start_ns, total) = (now_ns(), self.written + records);
        let write = |due_ns: u64| -> Result<()> {
            std::thread::sleep(Duration::from_nanos(due_ns.saturating_sub(now_ns())));
            let line = record(due_ns, bytes);
            let (status, text) = testkit::http::post_json(gateway, &path, &line, TIMEOUT)?;
            ensure!(status == 200, "the gateway responded {status}: {text}");
            Ok(())
        };
        let mut recorder = Recorder::new(Window { start_ns, end_ns: u64::MAX });
        std::thread::scope(|threads| {
            let writer =
                threads.spawn(|| (0..records).try_for_each(|it| write(start_ns + it * GAP_NS)));
            let mut received = Ok(());
            for count in self.written + 1..=total {
                received = received.and_then(|()| {
                    self.receive_until(
                        |all| all.iter().all(|it| it.records >= count),
                        |due_ns| recorder.end_to_end_latency(now_ns(), due_ns),
                    )
                });
            }
            writer.join().map_err(|_| anyhow!("the writer panicked"))?.and(received)
        })?;
        self.written = total;
        ensure!(self.viewers.iter().all(|it| it.records == total), "a viewer got a record twice");
        Ok(recorder)
    }

    fn receive_until(
        &mut self,
        is_done: impl Fn(&[Viewer]) -> bool,
        mut on_record: impl FnMut(u64),
    ) -> Result<()> {
        let deadline_ns = now_ns() + TIMEOUT.as_nanos() as u64;
        while !is_done(&self.viewers) {
            ensure!(now_ns() < deadline_ns, "a viewer has waited for {TIMEOUT:?}");
            self.sockets.receive(CHECK_INTERVAL, |number, bytes| {
                ensure!(!bytes.is_empty(), "the gateway has disconnected viewer {number}");
                self.viewers[number].read(std::str::from_utf8(bytes)?, &mut on_record)
            })?;
        }
        Ok(())
    }
}

/// The time comes last, so a viewer that has read it has the whole record.
fn record(due_ns: u64, bytes: usize) -> String {
    let end = format!("{MARK}{due_ns:0TIME_DIGITS$}\"}}");
    format!("{{\"text\":\"{}{end}", "x".repeat(bytes - end.len() - 9))
}

impl Viewer {
    fn read(&mut self, text: &str, mut on_record: impl FnMut(u64)) -> Result<()> {
        self.unread += text;
        if self.status.is_none() {
            let Some((line, _)) = self.unread.split_once('\r') else { return Ok(()) };
            self.status = Some(line.split(' ').nth(1).context("there is no status")?.parse()?);
        }
        let mut rest = self.unread.as_str();
        self.unread = loop {
            let Some(at) = rest.find(MARK) else { break String::new() };
            let Some((time, after)) = rest[at + 1..].split_at_checked(TIME_DIGITS) else {
                break rest[at..].to_owned();
            };
            on_record(time.parse()?);
            (self.records, rest) = (self.records + 1, after);
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_viewer_finds_each_time_wherever_its_stream_is_cut() {
        let stream = format!("HTTP/1.0 200 OK\r\n\r\ndata: [{},{}]", record(7, 50), record(89, 50));
        assert_eq!(record(7, SMALL_BYTES).len(), SMALL_BYTES);
        for cut in 0..stream.len() {
            let (mut viewer, mut times) = (Viewer::default(), Vec::new());
            for piece in [&stream[..cut], &stream[cut..]] {
                viewer.read(piece, |time| times.push(time)).unwrap();
            }
            assert_eq!((viewer.status, viewer.records, times), (Some(200), 2, vec![7, 89]));
        }
    }
}
