//! The routes below `/consumers`, and all their handlers but that of `records`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::TopicOffsets;
use encoding::percent;
use http_server::Response;
use security::{Operation, Resource};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::bodies::{self, Commit, Offset, Partitions, Seek, Subscribe, unprocessable};
use super::instance::{Instance, REBALANCE_WAIT, rebalancing};
use super::membership::{TOPICS_MAX, matching_topics};
use super::partitions::Key;
use super::poll;
use super::settings::Settings;
use super::state::{Subscription, illegal_state};
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::read::offsets::{self, EARLIEST, LATEST, Timestamps};
use crate::response::{self, no_content};
use crate::topic_partition::{Positions, TopicPartition};
use crate::urls;
use crate::user::User;

const V2: &str = "application/vnd.kafka.v2+json";
const TOPIC_NAME_BYTES_MAX: usize = 249;
const PATTERN_BYTES_MAX: usize = 16 << 10;
const ASSIGNED_PARTITIONS_MAX: usize = 10_000;

pub(crate) async fn route(call: &Arc<Call>, path: &[&str]) -> Result<Response> {
    let (method, user) = (call.request.method().as_str(), &call.user);
    let (group, name, rest) = match *path {
        [group] if method == "POST" => return create(call, group).await,
        [_] => return Err(GatewayError::Method),
        [group, "instances", name, ref rest @ ..] => (group, name, rest),
        _ => return Err(GatewayError::NoRoute),
    };
    let instance = user.gateway.consumers.get(user, group, name)?;
    let request = InstanceCall { call, user, instance };
    match (method, rest) {
        ("DELETE", []) => request.delete().await,
        ("GET", ["records"]) => poll::records(call, request.instance).await,
        ("POST", ["subscription"]) => request.subscribe().await,
        ("GET", ["subscription"]) => ok(&json!({ "topics": request.instance.state().topics })),
        ("DELETE", ["subscription"]) => request.unsubscribe().await,
        ("POST", ["assignments"]) => request.assign().await,
        ("GET", ["assignments"]) => request.assignments(),
        ("POST", ["offsets"]) => request.commit().await,
        ("GET", ["offsets"]) => request.committed().await,
        ("POST", ["positions"]) => request.seek().await,
        ("POST", ["positions", "beginning"]) => request.seek_to(EARLIEST).await,
        ("POST", ["positions", "end"]) => request.seek_to(LATEST).await,
        (
            _,
            []
            | ["records" | "subscription" | "assignments" | "offsets" | "positions"]
            | ["positions", "beginning" | "end"],
        ) => Err(GatewayError::Method),
        _ => Err(GatewayError::NoRoute),
    }
}

fn ok(body: &Value) -> Result<Response> {
    Ok(response::of_json(V2, body))
}

async fn create(call: &Arc<Call>, group: &str) -> Result<Response> {
    let user = &call.user;
    user.authorize(Operation::Read, Resource::group(group))?;
    let settings = Settings::of(bodies::optional(call).await?.unwrap_or_default())?;
    // Only this node has the instance, so a load balancer's URL serves only if that is sticky.
    let broker = &user.gateway.broker;
    let advertised = urls::advertised(&broker.node().config).ok().flatten().map(str::to_owned);
    let root = advertised.or_else(|| urls::of_request(&call.request, broker.has_tls()));
    let root = root.ok_or_else(|| GatewayError::invalid("the request needs a Host header"))?;
    let (group_segment, name_segment) = (percent::encode(group), percent::encode(&settings.name));
    let uri = format!("{root}/consumers/{group_segment}/instances/{name_segment}");
    let body = json!({ "instance_id": settings.name, "base_uri": uri });
    user.gateway.consumers.create(user, group, settings)?;
    ok(&body)
}

/// A request to an existing instance.
struct InstanceCall<'a> {
    call: &'a Arc<Call>,
    user: &'a User,
    instance: Arc<Instance>,
}

impl InstanceCall<'_> {
    async fn delete(&self) -> Result<Response> {
        self.instance.state().partitions.confirm();
        self.instance.end();
        // After a long rebalance, the background task leaves instead.
        let _ = self.instance.leave(self.user).await;
        Ok(no_content())
    }

    async fn subscribe(&self) -> Result<Response> {
        let Subscribe { topics, topic_pattern } = bodies::required(self.call).await?;
        let (subscription, topics) = match (topics, topic_pattern) {
            (Some(topics), None) if topics.is_empty() => return self.unsubscribe().await,
            (Some(topics), None) => (Subscription::Topics, self.check_topics(topics)?),
            (None, Some(pattern)) if pattern.len() > PATTERN_BYTES_MAX => {
                return Err(unprocessable(format!(
                    "topic_pattern exceeds {PATTERN_BYTES_MAX} bytes"
                )));
            }
            (None, Some(pattern)) => {
                let subscription = Subscription::Pattern(pattern.clone());
                let find =
                    move |call: &Call| matching_topics(&call.user, &*call.user.image()?, &pattern);
                (subscription, self.call.blocking(find).await?)
            }
            (Some(_), Some(_)) => {
                return Err(illegal_state("topics and topic_pattern are mutually exclusive"));
            }
            (None, None) => return Err(unprocessable("the body needs topics or topic_pattern")),
        };
        self.instance.state().subscribe(subscription, topics, Instant::now())?;
        self.instance.due.notify_one();
        Ok(no_content())
    }

    /// The topics need not exist yet.
    fn check_topics(&self, topics: Vec<String>) -> Result<Vec<String>> {
        if topics.len() > TOPICS_MAX {
            return Err(unprocessable(format!("a subscription has at most {TOPICS_MAX} topics")));
        }
        for topic in &topics {
            let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
            if !(1..=TOPIC_NAME_BYTES_MAX).contains(&topic.len()) || !topic.bytes().all(is_legal) {
                return Err(unprocessable(format!("{topic:?} is not a valid topic name")));
            }
            self.user.authorize_read(topic)?;
        }
        Ok(BTreeSet::from_iter(topics).into_iter().collect())
    }

    async fn unsubscribe(&self) -> Result<Response> {
        self.instance.state().partitions.confirm();
        self.instance.leave(self.user).await?;
        Ok(no_content())
    }

    async fn assign(&self) -> Result<Response> {
        let partitions = self.listed_partitions(bodies::required(self.call).await?)?;
        if partitions.is_empty() {
            return self.unsubscribe().await;
        }
        if partitions.len() > ASSIGNED_PARTITIONS_MAX {
            let message = format!("an assignment has at most {ASSIGNED_PARTITIONS_MAX} partitions");
            return Err(unprocessable(message));
        }
        let assigned = self.instance.call_group(self.user, move |call| {
            let committed = call.committed()?;
            let with_offset = |key: Key| {
                let offset = committed.get(&key).map_or(-1, |it| it.0);
                (key, offset)
            };
            let mut state = call.instance.state();
            state.subscribe(Subscription::Manual, Vec::new(), Instant::now())?;
            state.partitions.assign(partitions.iter().map(key).map(with_offset).collect(), false);
            Ok(())
        });
        assigned.await?;
        // `latest` is the end at the time of the assignment. A poll reports what fails here.
        let _ = self.instance.find_positions(self.user).await;
        self.instance.changed.notify_waiters();
        Ok(no_content())
    }

    fn assignments(&self) -> Result<Response> {
        let state = self.instance.state();
        let owned = state.partitions.keys().filter(|_| state.rebalancing_since.is_none());
        let owned =
            owned.map(|(topic, partition)| json!({ "topic": topic, "partition": partition }));
        ok(&json!({ "partitions": owned.collect::<Vec<_>>() }))
    }

    async fn commit(&self) -> Result<Response> {
        self.call.allow_query(&["async"])?;
        let body: Option<Commit> = bodies::optional(self.call).await?;
        let Some(listed) = body.and_then(|it| it.offsets) else {
            self.instance.state().partitions.confirm();
            self.instance.call_group(self.user, |call| call.commit_positions()).await?;
            return ok(&json!([]));
        };
        let (mut offsets, mut texts) = (TopicOffsets::new(), BTreeMap::new());
        for Offset { topic, partition, offset, metadata } in listed {
            let key = key(&self.partition(&topic, partition)?);
            texts.extend(metadata.map(|text| (key.clone(), text)));
            // The request names the last record that was read, and Kafka stores the next.
            offsets.insert(key, check_offset(offset)? + 1);
        }
        self.instance.call_group(self.user, move |call| call.commit(&offsets, &texts)).await?;
        ok(&json!([]))
    }

    async fn committed(&self) -> Result<Response> {
        let missing = || GatewayError::coded(40402, "Partition not found; list some in the body.");
        let body = bodies::optional(self.call).await?.ok_or_else(missing)?;
        let partitions = self.listed_partitions(body)?;
        let committed = self.instance.call_group(self.user, |call| call.committed()).await?;
        let offsets = partitions.iter().filter_map(|it| {
            let ((offset, metadata), topic) = (committed.get(&key(it))?, &*it.topic);
            Some(json!({ "topic": topic, "partition": it.index, "offset": offset, "metadata": metadata }))
        });
        ok(&json!({ "offsets": offsets.collect::<Vec<_>>() }))
    }

    async fn seek(&self) -> Result<Response> {
        let Seek { offsets, timestamps } = bodies::required(self.call).await?;
        let (mut positions, mut times) = (Positions::new(), Timestamps::new());
        for it in offsets.into_iter().flatten() {
            positions.insert(self.partition(&it.topic, it.partition)?, check_offset(it.offset)?);
        }
        for it in timestamps.into_iter().flatten() {
            let invalid = || unprocessable("write a timestamp as 2026-01-31T09:30:00Z");
            let time = offsets::parse_time(&it.timestamp).ok_or_else(invalid)?;
            times.insert(self.partition(&it.topic, it.partition)?, time);
        }
        self.await_assignment().await?;
        self.move_to(positions, times).await
    }

    /// As in Kafka's consumer, no partition means all.
    async fn seek_to(&self, timestamp: i64) -> Result<Response> {
        let mut partitions = self.listed_partitions(bodies::required(self.call).await?)?;
        self.await_assignment().await?;
        if partitions.is_empty() {
            let all: Vec<Key> = self.instance.state().partitions.keys().cloned().collect();
            let all = all.iter().map(|(topic, index)| self.partition(topic, *index));
            partitions = all.collect::<Result<_>>()?;
        }
        self.move_to(Positions::new(), partitions.into_iter().map(|it| (it, timestamp)).collect())
            .await
    }

    /// Moves all positions or none.
    async fn move_to(&self, mut positions: Positions, times: Timestamps) -> Result<Response> {
        positions.extend(offsets::find_all(self.user, times).await?);
        let mut state = self.instance.current_state(self.user)?;
        if let Some(other) = positions.keys().find(|it| !state.partitions.contains(&key(it))) {
            return Err(illegal_state(&format!("No current assignment for partition {other}")));
        }
        positions.iter().for_each(|(partition, to)| state.partitions.seek(partition, *to));
        self.instance.changed.notify_waiters();
        Ok(no_content())
    }

    async fn await_assignment(&self) -> Result<()> {
        let deadline = Instant::now() + REBALANCE_WAIT;
        loop {
            let changed = self.instance.changed.notified();
            if self.instance.state().rebalancing_since.is_none() {
                return Ok(());
            }
            timeout_at(deadline, changed).await.map_err(|_| rebalancing())?;
        }
    }

    fn partition(&self, topic: &str, index: i32) -> Result<TopicPartition> {
        TopicPartition::existing(&*self.user.readable(topic)?, index)
    }

    fn listed_partitions(&self, body: Partitions) -> Result<Vec<TopicPartition>> {
        body.partitions.iter().map(|it| self.partition(&it.topic, it.partition)).collect()
    }
}

fn key(partition: &TopicPartition) -> Key {
    (partition.topic.to_string(), partition.index)
}

fn check_offset(offset: i64) -> Result<i64> {
    match (0..i64::MAX).contains(&offset) {
        true => Ok(offset),
        false => Err(unprocessable(format!("{offset} is not an offset"))),
    }
}
