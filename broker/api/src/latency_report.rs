//! Merges the flight recorders of this node's shards into one report ([`protocol::latency`]).
//!
//! Its field names are part of the output of `millrace debug latency`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::{Image, NodeId, TopicId, hosting_shard};
use protocol::latency::Query;
use runtime::recorder::{
    self, Awaited, Cause, EventKind, Excerpt, Explanation, Produce, Span, Times,
};
use runtime::task::compute;
use runtime::time::{Instant, wall_clock_ms};
use serde_json::{Value, json};

use crate::shard::ApiShard;

/// A shard keeps one produce of a topic for each such period.
const KEPT_PERIOD: Duration = Duration::from_secs(1);

/// One moment on both of the node's clocks.
#[derive(Clone, Copy)]
struct Now(Instant, i64);

impl Now {
    fn instant(self, wall_ms: i64) -> Instant {
        self.0 - Duration::from_millis(self.1.saturating_sub(wall_ms).max(0).unsigned_abs())
    }

    fn wall_ms(self, instant: Instant) -> i64 {
        self.1 - (self.0 - instant).as_millis() as i64
    }
}

/// The report, as JSON.
pub async fn collect(shard: &Rc<ApiShard>, query: Query) -> Vec<u8> {
    let (now, limit) = (Now(Instant::now(), wall_clock_ms()), usize::from(query.limit));
    let window = Span {
        start: now.instant(query.since_ms),
        end: now.instant(query.until_ms.saturating_add(1)),
    };
    let of_shard =
        move |_: Rc<ApiShard>| std::future::ready(recorder::excerpt(window, query.topic, limit));
    let shards = join_all(shard.shards().map(|to| shard.on(to, of_shard))).await;
    let (node, image) = (shard.node.node_id().0, shard.image());
    compute(move || {
        let records = merge_produces(&shards).into_iter().take(limit);
        let paused = shards.iter().enumerate().map(|(shard, it)| {
            let (oldest_ms, causes) =
                (now.wall_ms(it.oldest.unwrap_or(now.0)), causes(&it.paused, Duration::ZERO));
            json!({"shard": shard, "oldest_ms": oldest_ms, "causes_us": causes})
        });
        let report = json!({
            "node": node,
            "records": Value::from_iter(records.map(|it| record(&it, &image, now))),
            "elections": elections(&shards, &image, limit, now),
            "throttles": throttles(&shards, &image, limit, now),
            "pauses": events(&shards, EventKind::Pause, limit, now),
            "drive_waits": events(&shards, EventKind::Drive, limit, now),
            "background": events(&shards, EventKind::Background, limit, now),
            "paused": Value::from_iter(paused),
        });
        report.to_string().into_bytes()
    })
    .await
}

/// A produce, its causes, and its shard.
type Explained = (Produce, Explanation, usize);

/// The entries of all shards, each with its shard, the longest first.
fn longest<T>(
    shards: &[Excerpt],
    list: fn(&Excerpt) -> &Vec<T>,
    span: fn(&T) -> Span,
) -> Vec<(usize, &T)> {
    let of_shard = |(shard, it)| list(it).iter().map(move |entry| (shard, entry));
    let mut all = Vec::from_iter(shards.iter().enumerate().flat_map(of_shard));
    all.sort_by_key(|(_, entry)| Reverse(span(entry).duration()));
    all
}

/// The slowest first. If two shards have recorded a produce, the connection's shard explains only
/// what the partition's shard does not.
fn merge_produces(shards: &[Excerpt]) -> Vec<Explained> {
    let all = longest(shards, |it| &it.produces, |it| it.0.span);
    let (forwarded, owned): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|(_, it)| it.0.awaited == Awaited::OtherShard);
    let key = |it: &Produce| (it.topic, it.received, it.partition, it.offset);
    let mut merged = BTreeMap::<_, Explained>::new();
    merged.extend(owned.into_iter().map(|(shard, it)| (key(&it.0), (it.0, it.1, shard))));

    let mut unmatched = Vec::new();
    for (shard, (new, explanation)) in forwarded {
        if let Some(entry) = merged.get_mut(&key(new)) {
            add_connection_shard(entry, new, explanation);
            continue;
        }
        // The partition's shard may have kept a similar produce instead, and has its causes.
        let from = (new.topic, new.received - KEPT_PERIOD, i32::MIN, None);
        let to = (new.topic, new.received + KEPT_PERIOD, i32::MAX, None);
        let mut nearby = merged.range(from..to).map(|(_, it)| it.0.span.duration());
        if !nearby.any(|duration| duration >= new.span.duration() / 2) {
            unmatched.push((*new, *explanation, shard));
        }
    }

    let mut merged = Vec::from_iter(merged.into_values().chain(unmatched));
    merged.sort_by_key(|it| Reverse(it.0.span.duration()));
    merged
}

fn add_connection_shard((produce, known, _): &mut Explained, new: &Produce, added: &Explanation) {
    produce.span = Span { start: produce.span.start.min(new.span.start), end: new.span.end };
    known.activity = known.activity.or(added.activity);

    // Both shards know the waits of the connection.
    let mut pauses = added.times;
    pauses[Cause::Quota] = 0;
    pauses[Cause::EarlierRequests] = 0;
    known.times.add_up_to(&pauses, produce.span.duration().saturating_sub(known.times.total()));
}

fn record((produce, explanation, shard): &Explained, image: &Image, now: Now) -> Value {
    let (span, times) = (produce.span, &explanation.times);
    let follower = follower_of(produce);
    let placement = image
        .topic_by_id(TopicId(produce.topic))
        .and_then(|topic| image.placement(topic, produce.partition));
    let follower_shard = follower
        .zip(placement)
        .map(|(node, it)| hosting_shard(it.group, image.shards_of(NodeId(node))).0);
    let earlier_batch_bytes = produce.stages.append.earlier_batch_bytes;
    json!({
        "time_ms": now.wall_ms(span.start),
        "shard": shard,
        "topic": topic_name(image, produce.topic),
        "partition": produce.partition,
        "offset": produce.offset,
        "duration_us": micros(span.duration()),
        "unread_us": micros(produce.received - span.start),
        "follower": follower,
        "follower_shard": follower_shard,
        "activity": explanation.activity_name(),
        "earlier_batch_bytes": (times[Cause::EarlierBatch] > 0).then_some(earlier_batch_bytes),
        "causes_us": causes(times, span.duration()),
    })
}

/// The follower that held the produce back before its append, or the one that completed it,
/// whichever took longer.
fn follower_of(produce: &Produce) -> Option<i32> {
    let waits = produce.stages.append;
    let commit = produce.span.end - produce.stages.proposed;
    match produce.awaited {
        Awaited::Follower(node) if commit >= Duration::from_nanos(waits.follower_ns) => Some(node),
        Awaited::Follower(_)
        | Awaited::Nothing
        | Awaited::Drive
        | Awaited::LeaderChange
        | Awaited::OtherShard => waits.follower,
    }
}

fn topic_name(image: &Image, id: [u8; 16]) -> String {
    let id = TopicId(id);
    image.topic_by_id(id).map_or_else(|| id.to_string(), |it| it.name.to_string())
}

fn elections(shards: &[Excerpt], image: &Image, limit: usize, now: Now) -> Value {
    let all = longest(shards, |it| &it.elections, |it| it.span);
    let described = all.into_iter().take(limit).map(|(shard, election)| {
        json!({
            "time_ms": now.wall_ms(election.span.start),
            "shard": shard,
            "topic": topic_name(image, election.topic),
            "partition": election.partition,
            "partitions": election.partitions,
            "previous_leader": election.previous_leader,
            "duration_us": micros(election.span.duration()),
        })
    });
    described.collect()
}

fn throttles(shards: &[Excerpt], image: &Image, limit: usize, now: Now) -> Value {
    let all = longest(shards, |it| &it.throttles, |it| it.span);
    let described = all.into_iter().take(limit).map(|(shard, throttle)| {
        json!({
            "topic": topic_name(image, throttle.topic),
            "partition": throttle.partition,
            "shard": shard,
            "time_ms": now.wall_ms(throttle.span.start),
            "duration_us": micros(throttle.span.duration()),
        })
    });
    described.collect()
}

fn events(shards: &[Excerpt], kind: EventKind, limit: usize, now: Now) -> Value {
    let all = longest(shards, |it| &it.events, |it| it.span);
    let of_kind = all.into_iter().filter(|(_, event)| event.kind == kind);
    let described = of_kind.take(limit).map(|(shard, event)| {
        json!({
            "time_ms": now.wall_ms(event.span.start),
            "shard": shard,
            "activity": event.name(),
            "duration_us": micros(event.span.duration()),
            "bytes": (event.bytes > 0).then_some(event.bytes),
            "causes_us": causes(&event.times, Duration::ZERO),
        })
    });
    described.collect()
}

/// The causes that took any time, and as `other` what they leave of `total`.
fn causes(times: &Times, total: Duration) -> BTreeMap<&'static str, u64> {
    let known = Cause::ALL.map(|cause| (cause.name(), times[cause] / 1_000));
    let other = ("other", micros(total.saturating_sub(times.total())));
    known.into_iter().chain([other]).filter(|(_, us)| *us > 0).collect()
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros() as u64
}

#[cfg(test)]
mod tests {
    use runtime::recorder::Stages;

    use super::*;

    /// A shard with one produce that was read at 0, and of which `cause` took 60 ns.
    fn shard(offset: i64, awaited: Awaited, end: u64, cause: Cause) -> Excerpt {
        let span = Span::from_nanos(0, end);
        let produce = Produce {
            topic: [1; 16],
            partition: 0,
            offset: Some(offset),
            received: span.start,
            span,
            stages: Stages::immediate(span.start),
            awaited,
        };
        let times = Times::divide(span.duration(), [(cause, 60)]);
        let produces = vec![(produce, Explanation { times, activity: None })];
        Excerpt { produces, ..Excerpt::default() }
    }

    #[test]
    fn a_produce_that_crossed_shards_is_listed_once_with_the_causes_on_both() {
        let shards = [
            shard(5, Awaited::OtherShard, 100, Cause::Cpu),
            shard(5, Awaited::Drive, 70, Cause::Drive),
        ];
        let [(produce, Explanation { times, .. }, 1)] = merge_produces(&shards)[..] else {
            panic!("not merged")
        };
        assert_eq!(
            (produce.span.end.as_nanos(), times[Cause::Drive], times[Cause::Cpu]),
            (100, 60, 40)
        );
    }

    #[test]
    fn a_quota_that_both_shards_know_counts_once() {
        let shards =
            [Awaited::OtherShard, Awaited::Drive].map(|it| shard(5, it, 100, Cause::Quota));
        assert_eq!(merge_produces(&shards)[0].1.times[Cause::Quota], 60);
    }

    #[test]
    fn a_produce_without_its_causes_gives_way_to_a_similar_one_that_has_them() {
        let offsets = |owned_ns| {
            let shards = [
                shard(5, Awaited::OtherShard, 1_000, Cause::Cpu),
                shard(6, Awaited::Drive, owned_ns, Cause::Drive),
            ];
            Vec::from_iter(merge_produces(&shards).iter().filter_map(|it| it.0.offset))
        };
        assert_eq!(offsets(900), [6]);
        assert_eq!(offsets(100), [5, 6]);
    }
}
