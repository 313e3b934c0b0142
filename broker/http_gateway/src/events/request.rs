//! Checks the request for a stream, and fixes its first positions before the response begins.

use std::collections::BTreeSet;
use std::sync::Arc;

use http_server::{Response, streamed};
use metadata::Topic;
use record_filter::Filter;

use super::event_id::EventId;
use super::format::{Encoding, EventFormat};
use super::reconnection::set_stream_headers;
use super::stream::{Start, Stream, check_count};
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::gauge::Counted;
use crate::read::offsets::{self, EARLIEST, LATEST};
use crate::topic_partition::{Positions, TopicPartition};
use crate::user::User;

pub(crate) async fn stream(call: &Arc<Call>, topic: &str) -> Result<Response> {
    call.allow_query(&["from", "partition", "format", "where", "last_event_id"])?;
    let user = call.user.clone();
    let topic = user.readable(topic)?;
    let encoding = call.query("format").map_or(Ok(Encoding::Auto), Encoding::parse)?;
    let filter = match call.query("where").map(str::to_owned) {
        Some(text) => {
            let invalid = |error| GatewayError::Invalid(format!("where: {error}"));
            Some(call.blocking(move |_| Filter::parse(&text).map_err(invalid)).await?)
        }
        None => None,
    };
    let start = start(call, &user, &topic).await?;
    let (sender, mut response) = streamed();
    let stream = Stream::new(user, start, EventFormat { encoding, filter });
    let held = (call.memory.clone(), Counted::new(&call.user.gateway, |it| &it.streams));
    tokio::task::spawn_local(async move {
        stream.run(&sender).await;
        drop(held);
    });
    set_stream_headers(&mut response);
    Ok(response)
}

async fn start(call: &Call, user: &User, topic: &Topic) -> Result<Start> {
    let timestamp = match call.query("from").unwrap_or("end") {
        "beginning" => EARLIEST,
        "end" => LATEST,
        time => offsets::parse_time(time).ok_or_else(|| {
            GatewayError::invalid(
                "from must be beginning, end or a time such as 2026-01-31T09:30:00Z",
            )
        })?,
    };
    let chosen = call.query("partition").map(|list| parse_partitions(topic, list)).transpose()?;
    let follows_all = chosen.is_none();
    let all =
        || (0..topic.partitions.len() as i32).map(|it| TopicPartition::of(topic, it)).collect();
    let partitions: BTreeSet<TopicPartition> = chosen.unwrap_or_else(all);
    check_count(partitions.len())?;
    // A browser that reconnects repeats the URL, so the header is the newer of the two.
    let last = call.header("last-event-id").filter(|text| !text.is_empty());
    let last = last.or(call.query("last_event_id")).filter(|text| !text.is_empty());
    let last = last.map(EventId::parse).transpose()?;
    let is_recreated = last.as_ref().is_some_and(|it| it.topic_id != topic.id.to_string());
    let positions: Positions = match last {
        None => {
            let wanted = partitions.into_iter().map(|it| (it, timestamp)).collect();
            offsets::find_all(user, wanted).await?
        }
        Some(_) if is_recreated => partitions.into_iter().map(|it| (it, 0)).collect(),
        Some(EventId { offsets, .. }) => {
            // A partition that the id lacks is new. Offset 0 reports what retention has removed.
            let mut positions: Positions = partitions.into_iter().map(|it| (it, 0)).collect();
            for (index, offset) in offsets {
                // This node may not know yet of a partition that another has served.
                let partition = TopicPartition::of(topic, index);
                if follows_all || positions.contains_key(&partition) {
                    positions.insert(partition, offset);
                }
            }
            positions
        }
    };
    check_count(positions.len())?;
    let (topic, topic_id) = (topic.name.clone(), topic.id);
    Ok(Start { topic, topic_id, positions, follows_all, is_recreated })
}

fn parse_partitions(topic: &Topic, list: &str) -> Result<BTreeSet<TopicPartition>> {
    let invalid = |_| GatewayError::invalid("partition must be numbers, separated by commas");
    let parse = |text: &str| TopicPartition::existing(topic, text.parse().map_err(invalid)?);
    list.split(',').map(parse).collect()
}
