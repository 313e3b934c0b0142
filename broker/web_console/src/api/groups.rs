//! Groups of every type: members, lag, and resetting offsets.

use std::collections::{BTreeMap, BTreeSet};

use cli::Position;
use client::{GroupAdmin, Partitions, Start, TopicOffsets};
use context::node_stats::{CoordinatedGroup, GroupLag, Query};
use security::{Operation, Resource};
use serde::Deserialize;
use serde_json::{Value, json};

use super::topics;
use crate::call::Call;
use crate::error::{ApiError, Result};

/// The groups that the user may describe, each with the topics that the user may describe.
fn visible(call: &Call<'_>, id: Option<&str>) -> Vec<CoordinatedGroup> {
    let stats = call.stats(&Query::Groups(id.map(str::to_owned)));
    let mut groups: Vec<_> = stats.into_iter().flat_map(|(_, stats)| stats.groups).collect();
    groups.retain(|group| call.allows(Operation::Describe, Resource::group(&group.id)));
    groups.sort_by(|a, b| a.id.cmp(&b.id));
    // Two nodes can report a group while its coordinator moves.
    groups.dedup_by(|a, b| a.id == b.id);
    for group in &mut groups {
        group.partitions.retain(|it| call.allows(Operation::Describe, Resource::topic(&it.topic)));
    }
    groups
}

fn summary(group: &CoordinatedGroup) -> Value {
    let topics: BTreeSet<&str> = group.partitions.iter().map(|it| it.topic.as_str()).collect();
    let records = group.partitions.iter().filter_map(|it| it.records).reduce(u64::saturating_add);
    let lagging = || group.partitions.iter().filter(|it| it.records.is_some_and(|lag| lag > 0));
    let age_ms = lagging().filter_map(|it| it.age_ms).max().or(records.filter(|lag| *lag == 0));
    json!({
        "id": group.id,
        "type": group.kind,
        "state": group.state,
        "members": group.members,
        "topics": topics,
        "lag": records,
        "lagMs": age_ms,
    })
}

pub fn list(call: &Call<'_>) -> Result<Value> {
    Ok(visible(call, None).iter().map(summary).collect())
}

/// The groups with offsets in a topic, and their lag in that topic alone.
pub fn list_of_topic(call: &Call<'_>) -> Result<Value> {
    topics::find(call, &*call.image()?)?;
    let mut groups = visible(call, None);
    groups.iter_mut().for_each(|group| group.partitions.retain(|it| it.topic == call.name()));
    Ok(groups.iter().filter(|group| !group.partitions.is_empty()).map(summary).collect())
}

pub fn describe(call: &Call<'_>) -> Result<Value> {
    let mut client = call.client()?;
    let group = GroupAdmin::of(&mut client).describe(call.name())?;
    let records = GroupAdmin::of(&mut client).lags(&group)?;
    let lags = visible(call, Some(call.name())).into_iter().flat_map(|group| group.partitions);
    let ages: BTreeMap<_, _> =
        lags.map(|GroupLag { topic, index, age_ms, .. }| ((topic, index), age_ms)).collect();
    let offsets = group.offsets.iter().map(|offset| {
        let at = (offset.topic.clone(), offset.partition);
        let (lag, age_ms) = (records.get(&at).copied(), ages.get(&at).copied().flatten());
        json!({
            "topic": offset.topic,
            "partition": offset.partition,
            "committed": offset.committed,
            "endOffset": offset.end_offset,
            "lag": lag,
            "lagMs": if lag == Some(0) { Some(0) } else { age_ms },
            "member": offset.member,
        })
    });
    let members = group.members.iter().map(|member| {
        let assigned = member.assigned.iter();
        let assigned = assigned.map(|(topic, index)| json!({ "topic": topic, "partition": index }));
        json!({
            "id": member.id,
            "instanceId": member.instance_id,
            "clientId": member.client_id,
            "host": member.host,
            "assigned": assigned.collect::<Value>(),
        })
    });
    Ok(json!({
        "id": group.id,
        "type": group.group_type,
        "state": group.state,
        "assignor": group.protocol,
        "members": members.collect::<Value>(),
        "offsets": offsets.collect::<Value>(),
    }))
}

pub fn delete(call: &Call<'_>) -> Result<Value> {
    GroupAdmin::of(&mut call.client()?).delete(call.name())?;
    call.audit(format_args!("deleted group {}", call.name()));
    Ok(json!({}))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Target {
    Earliest,
    Latest,
    Time(i64),
    Offset(i64),
    Shift(i64),
    /// As in `group seek --to`.
    Position(String),
}

/// The offsets that a reset would commit, each within its partition's log.
pub fn preview_reset(call: &Call<'_>) -> Result<Value> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        to: Target,
        topic: Option<String>,
        partition: Option<i32>,
    }
    let Body { to, topic, partition } = call.body()?;
    let position = match to {
        Target::Earliest | Target::Shift(_) => Position::At(Start::Beginning),
        Target::Latest => Position::END,
        Target::Time(time) => Position::At(Start::Time(time.max(0))),
        Target::Offset(offset) => Position::At(Start::Offset(offset)),
        Target::Position(ref text) => Position::parse(text).map_err(ApiError::Invalid)?,
    };
    let (mut client, image) = (call.client()?, call.image()?);
    let offsets = client.describe_group(call.name())?.offsets.into_iter();
    let current: TopicOffsets =
        offsets.filter_map(|it| Some(((it.topic, it.partition), it.committed?))).collect();
    let consumed = current.keys().map(|at| at.0.clone()).filter(|it| image.topic(it).is_some());
    let topics: BTreeSet<String> = topic.map_or_else(|| consumed.collect(), |topic| [topic].into());
    let mut rows = Vec::new();
    for topic in topics {
        let mut offsets =
            |start| Ok(Partitions::of(&mut client).offsets(&topic, partition, start)?);
        let targets = position.resolve(&mut offsets, ApiError::Invalid)?;
        let ends = offsets(Start::End)?;
        for (index, found) in targets {
            let current = current.get(&(topic.clone(), index)).copied();
            let end = ends.get(&index).copied().unwrap_or(found).max(found);
            let offset = match (&to, current) {
                (Target::Shift(by), Some(current)) => current.saturating_add(*by).clamp(found, end),
                (Target::Shift(_), None) => continue,
                _ => found,
            };
            let lag = end - offset;
            rows.push(json!({ "topic": topic, "partition": index, "current": current, "offset": offset, "lag": lag }));
        }
    }
    Ok(rows.into())
}

/// Commits exactly the given offsets, so that a preview is what takes effect.
pub fn reset(call: &Call<'_>) -> Result<Value> {
    #[derive(Deserialize)]
    struct Row {
        topic: String,
        partition: i32,
        offset: i64,
    }
    let (rows, image) = (call.body::<Vec<Row>>()?, call.image()?);
    if rows.is_empty() || rows.iter().any(|row| row.offset < 0) {
        return Err(ApiError::invalid("send at least one offset, and none below 0"));
    }
    // The coordinator would commit the other partitions, and the client would retry this one.
    for Row { topic, partition, .. } in &rows {
        call.authorize(Operation::Read, Resource::topic(topic))?;
        if image.topic(topic).and_then(|it| image.locate(it, *partition)).is_none() {
            return Err(ApiError::NotFound(format!(
                "partition {topic}-{partition} does not exist"
            )));
        }
    }
    let offsets: TopicOffsets =
        rows.into_iter().map(|it| ((it.topic, it.partition), it.offset)).collect();
    GroupAdmin::of(&mut call.client()?).reset_offsets(call.name(), &offsets)?;
    let listed = offsets.iter().map(|((topic, index), offset)| format!("{topic}-{index}={offset}"));
    let listed = listed.collect::<Vec<_>>().join(", ");
    call.audit(format_args!("reset the offsets of group {}: {listed}", call.name()));
    Ok(json!({}))
}
