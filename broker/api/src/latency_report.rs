//! Merges the flight recorders of this node's shards into one report ([`protocol::latency`]).
//!
//! Its field names are part of the output of `millrace debug latency`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::{Image, TopicId};
use protocol::latency::Query;
use runtime::recorder::{self, Awaited, Cause, EventKind, Excerpt, Produce, Span, Times};
use runtime::task::compute;
use runtime::time::{Instant, wall_clock_ms};
use serde_json::{Value, json};

use crate::shard::ApiShard;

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
type Explained = (Produce, Times, usize);

/// The slowest first. If two shards have recorded a produce, the connection's shard explains only
/// what the partition's shard does not.
fn merge_produces(shards: &[Excerpt]) -> Vec<Explained> {
    let all = shards
        .iter()
        .enumerate()
        .flat_map(|(shard, it)| it.produces.iter().map(move |it| (it.0, it.1, shard)));
    let (forwarded, owned): (Vec<_>, Vec<_>) =
        all.partition(|it| it.0.awaited == Awaited::OtherShard);
    let mut merged = BTreeMap::<_, Explained>::new();
    for (new, new_times, shard) in owned.into_iter().chain(forwarded) {
        let entry = merged.entry((new.topic, new.partition, new.offset, new.received));
        let (produce, times, _) = entry.or_insert((new, Times::default(), shard));
        produce.span = Span { start: produce.span.start.min(new.span.start), end: new.span.end };
        times.add_up_to(&new_times, produce.span.duration().saturating_sub(times.total()));
    }
    let mut merged = Vec::from_iter(merged.into_values());
    merged.sort_by_key(|it| Reverse(it.0.span.duration()));
    merged
}

fn record((produce, times, shard): &Explained, image: &Image, now: Now) -> Value {
    let (id, span) = (TopicId(produce.topic), produce.span);
    let follower = match produce.awaited {
        Awaited::Follower(node) => Some(node),
        Awaited::Nothing | Awaited::Drive | Awaited::LeaderChange | Awaited::OtherShard => None,
    };
    json!({
        "time_ms": now.wall_ms(span.start),
        "shard": shard,
        "topic": image.topic_by_id(id).map_or_else(|| id.to_string(), |it| it.name.to_string()),
        "partition": produce.partition,
        "offset": produce.offset,
        "duration_us": micros(span.duration()),
        "unread_us": micros(produce.received - span.start),
        "follower": follower,
        "causes_us": causes(times, span.duration()),
    })
}

fn events(shards: &[Excerpt], kind: EventKind, limit: usize, now: Now) -> Value {
    let all = shards
        .iter()
        .enumerate()
        .flat_map(|(shard, it)| it.events.iter().map(move |it| (shard, it)));
    let mut all = Vec::from_iter(all.filter(|(_, event)| event.kind == kind));
    all.sort_by_key(|(_, event)| Reverse(event.span.duration()));
    let described = all.into_iter().take(limit).map(|(shard, event)| {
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
    use super::*;

    #[test]
    fn a_produce_that_crossed_shards_is_listed_once_with_the_causes_on_both() {
        let shard = |awaited, end, cause| {
            let span = Span::from_nanos(0, end);
            let (topic, received) = ([1; 16], span.start);
            let produce = Produce { topic, partition: 0, offset: Some(5), received, span, awaited };
            let produces = vec![(produce, Times::divide(span.duration(), [(cause, 60)]))];
            Excerpt { produces, ..Excerpt::default() }
        };
        let shards =
            [shard(Awaited::OtherShard, 100, Cause::Cpu), shard(Awaited::Drive, 70, Cause::Drive)];
        let [(produce, times, 1)] = merge_produces(&shards)[..] else { panic!("not merged") };
        assert_eq!(
            (produce.span.end.as_nanos(), times[Cause::Drive], times[Cause::Cpu]),
            (100, 60, 40)
        );
    }
}
