//! The task of one open stream. Lives on its connection's thread.
//!
//! The next event is not written before the connection has taken the last.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use http_server::{BodySender, Bytes};
use metadata::TopicId;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::event_id::{self, PARTITIONS_MAX};
use super::format::EventFormat;
use crate::error::{GatewayError, Result};
use crate::read::offsets::OutOfRange;
use crate::read::{Fetcher, Progress, Text, send_page};
use crate::topic_partition::{Positions, TopicPartition};
use crate::user::User;

/// Also bounds how long a client that has left keeps its memory, because only a write notices that.
const COMMENT_INTERVAL: Duration = Duration::from_secs(5);
/// How often an idle stream checks its login, its ACLs and its leaders.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a stream that has only passed over records sends its id.
const POSITION_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(250);
pub(super) const RECONNECT_DELAY_MS: u32 = 1_000;
/// The keys and values of one event, unless its only record is larger or its batch is a large one.
const EVENT_DATA_BYTES_MAX: usize = 128 << 10;

/// What a stream reads.
pub(super) struct Start {
    pub topic: Arc<str>,
    pub topic_id: TopicId,
    pub positions: Positions,
    /// Whether partitions that are added to the topic join the stream.
    pub follows_all: bool,
    /// The client's last event came from another topic of this name.
    pub is_recreated: bool,
}

pub(super) struct Stream {
    user: User,
    source: Start,
    format: Arc<EventFormat>,
    fetcher: Fetcher,
    /// Since when the positions have been ahead of the last id.
    unsent_since: Option<Instant>,
    /// The records that the filter could not parse, and how many of them the client knows of.
    unparsed: u64,
    unparsed_sent: u64,
}

pub(super) fn check_count(partitions: usize) -> Result<()> {
    if partitions <= PARTITIONS_MAX {
        return Ok(());
    }
    Err(GatewayError::Invalid(format!(
        "a stream reads at most {PARTITIONS_MAX} partitions; choose some with the parameter partition"
    )))
}

impl Stream {
    pub fn new(user: User, source: Start, format: EventFormat) -> Stream {
        let (format, fetcher) = (Arc::new(format), Fetcher::default());
        Stream { user, source, format, fetcher, unsent_since: None, unparsed: 0, unparsed_sent: 0 }
    }

    /// Returns when the client has left, or after the event that says why the stream ends.
    pub async fn run(mut self, sender: &BodySender) {
        // Keeps a comment from coming between the pieces of an event.
        let writing = Mutex::new(());
        let events = async {
            if let Err(error) = self.send_events(sender, &writing).await {
                self.fetcher.release();
                let data = json!({ "error_code": error.code(), "message": error.to_string() });
                sender.send(format!("event: failure\ndata: {data}\n\n").into()).await;
            }
        };
        // Some clients forget their last id at an empty line, so a comment has none.
        let comments = async {
            while !sender.is_closed() {
                sleep(COMMENT_INTERVAL).await;
                let _writing = writing.lock().await;
                sender.send(Bytes::from_static(b": keep-alive\n")).await;
            }
        };
        select(pin!(events), pin!(comments)).await;
    }

    async fn send_events(&mut self, sender: &BodySender, writing: &Mutex<()>) -> Result<()> {
        // The first id lets a client resume before it has received any record.
        let first = match self.source.is_recreated {
            true => self.event("reset", &json!({ "reason": "recreated" })),
            false => self.position(),
        };
        sender.send(format!("retry: {RECONNECT_DELAY_MS}\n{first}").into()).await;
        while !sender.is_closed() {
            let events = self.next_events().await;
            self.follow_metadata()?;
            self.fetcher.check_not_cut_off()?;
            match events {
                Ok(Some(chunk)) => {
                    let _writing = writing.lock().await;
                    if !send_page(&mut self.fetcher, sender, chunk).await {
                        // The client discards the partial event and resumes. Until it reads or
                        // its connection ends, it keeps its request's memory.
                        sender.send(Bytes::new()).await;
                        break;
                    }
                }
                Ok(None) => {}
                Err(error) if error.retry_after_seconds().is_some() => {
                    sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Fails if the stream may not go on, and otherwise adds the topic's new partitions.
    fn follow_metadata(&mut self) -> Result<()> {
        let Start { topic, topic_id, positions, follows_all, .. } = &mut self.source;
        // A node that stops denies everything, which must not look like a change of the ACLs.
        if self.user.is_draining() {
            return Err(GatewayError::stopping());
        }
        if !self.user.is_logged_in() {
            return Err(GatewayError::login_ended());
        }
        let current = self.user.readable(topic)?;
        if current.id != *topic_id {
            return Err(GatewayError::NoTopic(topic.to_string()));
        }
        if *follows_all {
            for index in 0..current.partitions.len().min(PARTITIONS_MAX + 1) {
                positions.entry(TopicPartition::of(&current, index as i32)).or_insert(0);
            }
        }
        check_count(positions.len())
    }

    async fn next_events(&mut self) -> Result<Option<Text>> {
        if self.unparsed > self.unparsed_sent
            || self.unsent_since.is_some_and(|since| since.elapsed() >= POSITION_INTERVAL)
        {
            return Ok(Some(self.position().into()));
        }
        let deadline = Instant::now() + CHECK_INTERVAL;
        match self.fetcher.wait(&self.user, &self.source.positions, deadline).await? {
            Progress::Idle => Ok(None),
            Progress::Buffered => self.records().await,
            Progress::OutOfRange(all) => Ok(Some(self.reset(all).into())),
        }
    }

    async fn records(&mut self) -> Result<Option<Text>> {
        let page = self.fetcher.page(&self.user, &self.format, EVENT_DATA_BYTES_MAX).await?;
        self.source.positions.extend(page.steps.iter().map(|it| (it.partition.clone(), it.to)));
        self.unparsed += page.unparsed;
        if page.is_empty() {
            self.unsent_since.get_or_insert_with(Instant::now);
            return Ok(None);
        }
        Ok(Some(page.into_text("data: [", &format!("]\nid: {}\n\n", self.id()))))
    }

    /// Moves the positions to the nearest offsets of their logs, and reports that.
    fn reset(&mut self, all: Vec<OutOfRange>) -> String {
        let mut partitions = Vec::new();
        for OutOfRange { partition, offset, start, end } in all {
            let to = if offset < start { start } else { end };
            partitions.push(json!({ "partition": partition.index, "from": offset, "to": to }));
            self.source.positions.insert(partition, to);
        }
        self.event("reset", &json!({ "reason": "out_of_range", "partitions": partitions }))
    }

    fn position(&mut self) -> String {
        self.unparsed_sent = self.unparsed;
        match self.format.filter {
            Some(_) => self.event("position", &json!({ "unparsed": self.unparsed })),
            None => self.event("position", &json!({})),
        }
    }

    fn event(&mut self, name: &str, data: &Value) -> String {
        format!("event: {name}\ndata: {data}\nid: {}\n\n", self.id())
    }

    fn id(&mut self) -> String {
        self.unsent_since = None;
        event_id::encode(self.source.topic_id, &self.source.positions)
    }
}
