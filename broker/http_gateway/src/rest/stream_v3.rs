//! Version 3's streaming mode: records are stored and acknowledged while their request goes on.
//!
//! The records that have arrived together form a group, which is written like a request of its own.
//! The first group decides the status, so a short body without a length is treated as one with.
//! After that, each record gets one result, in order, and a bad one costs only itself.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, select};
use http_server::header::HeaderValue;
use http_server::{Arrival, BodySender, Bytes, Response, streamed};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep};

use super::decoder::Decoder;
use super::object_ends::ObjectEnds;
use super::produce_v3::{failure_line, produce_whole};
use super::records_v3::RECORDS_MAX;
use super::stream_body::StreamBody;
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::gauge::Counted;
use crate::memory::Access;
use crate::on_invalid::OnInvalid;
use crate::rejections::Rejection;

/// How long the first group, and each later one, waits for more records or for the body's end.
const FIRST_LINGER: Duration = Duration::from_millis(50);
const LINGER: Duration = Duration::from_millis(1);
/// A group waits for nothing more once it has this much. It also bounds one scan for ends.
const GROUP_BYTES: usize = 256 << 10;
/// How often a stream that waits checks whether the node stops.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A longer throttle time would outlast the connection.
const THROTTLE_MAX: Duration = Duration::from_secs(60);
/// The results of groups that may be unread. Many clients read only after they have sent everything.
const UNREAD_GROUPS_MAX: usize = 10_000;
/// What unread results take besides their text.
const UNREAD_GROUP_BYTES: usize = 512;
/// How long a stream that the gateway ends is still read. A reset could destroy unread results.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) async fn produce(
    call: &Arc<Call>,
    cluster: &str,
    topic: &str,
    decoder: Option<Decoder>,
) -> Result<Response> {
    let reader = StreamBody::new(call, decoder, call.user.reservation(Access::Write(topic)));
    let mut stream = Stream {
        call: call.clone(),
        cluster: cluster.to_owned(),
        topic: topic.to_owned(),
        reader,
        objects: ObjectEnds::default(),
        has_ended: false,
        draining_since: None,
        evicted: Arc::default(),
    };
    let first = stream.next_group(FIRST_LINGER).await?;
    let response = stream.write(first.bytes).await?;
    if stream.is_done() || !response.status().is_success() {
        return Ok(response);
    }
    let (sender, mut open) = streamed();
    *open.headers_mut() = response.headers().clone();
    // nginx would otherwise hold results back.
    open.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    tokio::task::spawn_local(stream.run(sender, response.into_body()));
    Ok(open)
}

struct Group {
    bytes: Bytes,
    /// The offset after each record.
    ends: Vec<usize>,
}

struct Stream {
    call: Arc<Call>,
    cluster: String,
    topic: String,
    reader: StreamBody,
    objects: ObjectEnds,
    /// Nothing more will be read.
    has_ended: bool,
    draining_since: Option<Instant>,
    /// Notified if unread results have lost their memory.
    evicted: Arc<Notify>,
}

impl Stream {
    async fn run(mut self, sender: BodySender, first_results: Bytes) {
        let _counted = Counted::new(&self.call.user.gateway, |it| &it.requests);
        let ((results, mut unread), evicted) =
            (mpsc::channel(UNREAD_GROUPS_MAX), self.evicted.clone());
        let storing = async move {
            if let Err(error) = self.store_all(&results, first_results).await {
                self.call.user.record_rejection(&self.topic, &error);
                let _ = results.send(failure_line(&error).into()).await;
                self.discard_rest().await;
            }
        };
        let sending = async {
            while let Some(lines) = unread.recv().await {
                if !sender.send(lines).await {
                    unread.close();
                }
            }
        };
        select(pin!(evicted.notified()), pin!(join(storing, sending))).await;
    }

    /// An error ends the stream. Records without a result before it were not stored.
    async fn store_all(&mut self, results: &mpsc::Sender<Bytes>, first: Bytes) -> Result<()> {
        self.report(results, first).await?;
        while !self.is_done() && !results.is_closed() {
            self.check_drain()?;
            let Group { bytes, ends } = self.next_group(LINGER).await?;
            let starts = [&[0], &ends[..]].concat();
            // A rejected part is halved until the bad records stand alone.
            let mut parts = Vec::from_iter((!ends.is_empty()).then_some((0, ends.len())));
            while let Some((from, to)) = parts.pop() {
                let lines = match self.write_in_time(bytes.slice(starts[from]..starts[to])).await {
                    Ok(mut response) => {
                        if let Some(Rejection(error)) = response.extensions_mut().remove() {
                            self.call.user.record_rejection(&self.topic, &error);
                        }
                        response.into_body()
                    }
                    Err(error) if !is_of_a_record(&error) => return Err(error),
                    Err(_) if to - from > 1 => {
                        let middle = from.midpoint(to);
                        parts.extend([(middle, to), (from, middle)]);
                        continue;
                    }
                    Err(error) => {
                        self.call.user.record_rejection(&self.topic, &error);
                        failure_line(&error).into()
                    }
                };
                self.report(results, lines).await?;
            }
        }
        if self.objects.is_malformed {
            self.discard_rest().await;
        }
        Ok(())
    }

    /// While the node stops, a stream ends at its first pause. One without a pause may be an upload
    /// that is about to end, so it gets half of the time.
    fn check_drain(&mut self) -> Result<()> {
        let user = &self.call.user;
        let time_max = user.gateway.broker.node().config.stop_timeout / 2;
        let since =
            user.is_draining().then(|| *self.draining_since.get_or_insert_with(Instant::now));
        match since.is_some_and(|since| since.elapsed() >= time_max) {
            true => Err(GatewayError::stopping()),
            false => Ok(()),
        }
    }

    fn is_done(&self) -> bool {
        self.has_ended && self.reader.bytes().is_empty()
    }

    /// Waits for a record, and then for `linger`. At the body's end the group may be empty.
    async fn next_group(&mut self, linger: Duration) -> Result<Group> {
        let mut due = None;
        while !self.has_ended {
            if !self.objects.ends.is_empty() {
                let due = *due.get_or_insert_with(|| Instant::now() + linger);
                if self.reader.bytes().len() >= GROUP_BYTES || Instant::now() >= due {
                    break;
                }
            }
            let until = due.unwrap_or_else(|| Instant::now() + CHECK_INTERVAL);
            let arrival = self.reader.read(until).await?;
            if arrival == Arrival::Pause && due.is_none() && self.call.user.is_draining() {
                return Err(GatewayError::stopping());
            }
            self.objects.scan(self.reader.bytes());
            self.has_ended = arrival == Arrival::End || self.objects.is_malformed;
            if self.objects.is_blank() {
                self.take(self.reader.bytes().len());
            }
        }
        let (ends, all) = (&self.objects.ends, self.reader.bytes());
        let mut count = ends.get(RECORDS_MAX - 1).or(ends.back()).copied().unwrap_or(0);
        if !self.has_ended || ends.len() >= RECORDS_MAX {
            return Ok(self.take(count));
        }
        // What follows the last object is one more record, which the parser rejects.
        let has_rest = !all[count..].trim_ascii().is_empty();
        count = all.len();
        let mut group = self.take(count);
        group.ends.extend(has_rest.then_some(count));
        Ok(group)
    }

    fn take(&mut self, count: usize) -> Group {
        Group { bytes: self.reader.take(count), ends: self.objects.remove(count) }
    }

    async fn write(&self, records: Bytes) -> Result<Response> {
        let part = self.call.part(&self.topic, records).await?;
        produce_whole(&part, &self.cluster, &self.topic, OnInvalid::of(&self.call)?).await
    }

    /// Like [`Stream::write`]. A quota slows a stream down, as it does a Kafka client.
    async fn write_in_time(&self, records: Bytes) -> Result<Response> {
        loop {
            if !self.call.user.is_logged_in() {
                return Err(GatewayError::login_ended());
            }
            match self.write(records.clone()).await {
                Err(GatewayError::Throttled { remaining })
                    if remaining < THROTTLE_MAX && !self.call.user.is_draining() =>
                {
                    sleep(remaining.min(CHECK_INTERVAL)).await;
                }
                result => return result,
            }
        }
    }

    /// Queues results. Those that find no memory are still sent, but are the last.
    async fn report(&self, results: &mpsc::Sender<Bytes>, lines: Bytes) -> Result<()> {
        let memory = self.call.user.reservation(Access::Write(&self.topic));
        let bytes = lines.len() + UNREAD_GROUP_BYTES;
        let (lines, outcome) =
            match memory.await_room(bytes).await.and_then(|()| memory.charge(bytes)) {
                Ok(charge) => (charge.attach(lines), Ok(())),
                Err(shortage) => (lines, Err(shortage.into())),
            };
        memory.depend_on_client(Instant::now(), bytes, &self.evicted);
        let _ = results.send(lines).await;
        outcome
    }

    async fn discard_rest(&mut self) {
        self.reader.discard_rest(Instant::now() + DISCARD_TIME_MAX).await;
    }
}

/// Whether other records of the stream may succeed after this error.
fn is_of_a_record(error: &GatewayError) -> bool {
    matches!(error, GatewayError::NoPartition { .. })
        || matches!(error.status().as_u16(), 400 | 413 | 422)
}
