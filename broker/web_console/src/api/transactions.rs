//! Transactional ids, and the transactions that hang: open on a partition, and known to no
//! coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use cli::CoordinatorSurvey;
use client::{Client, ErrorCode, OpenTransaction, Transaction, TransactionDescription};
use metadata::Image;
use metadata::staleness::{may_be_stale, working_leader};
use security::{Operation, Resource};
use serde_json::{Value, json};

use super::nodes::{Failure, Nodes, Responses};
use super::topics::placements;
use crate::call::Call;
use crate::error::{ApiError, Result};

const STATE_TOPIC: &str = "__transaction_state";
/// The states in which an id has a transaction. The others are not described, as they may be many.
const OPEN_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

/// What the coordinators that respond know.
struct Listing {
    /// With the coordinator's node.
    ids: Vec<(i32, Transaction)>,
    /// By producer id.
    open: BTreeMap<i64, TransactionDescription>,
    responded: BTreeSet<i32>,
    failures: Vec<Failure>,
}

impl Listing {
    fn of(nodes: &Nodes, client: &mut Client) -> Result<Listing> {
        let (responses, failures) = nodes.each(|node| {
            let listed = client.transactions_on(node)?;
            let open = listed.iter().filter(|it| OPEN_STATES.contains(&it.state.as_str()));
            let ids: Vec<&str> = open.map(|it| it.id.as_str()).collect();
            let described = client.describe_transactions_on(node, &ids)?;
            Ok((listed, described))
        })?;
        let (open, responded) = (BTreeMap::new(), BTreeSet::new());
        let mut listing = Listing { ids: Vec::new(), open, responded, failures };
        for (node, (listed, described)) in responses {
            listing.responded.insert(node);
            listing.ids.extend(listed.into_iter().map(|it| (node, it)));
            listing.open.extend(described.into_iter().map(|it| (it.producer_id, it)));
        }
        listing.ids.sort_by(|a, b| a.1.id.cmp(&b.1.id));
        // A coordinator that has just moved may be listed by both nodes.
        listing.ids.dedup_by(|a, b| a.1.id == b.1.id);
        Ok(listing)
    }

    fn covers(&self, (topic, open): &(String, OpenTransaction)) -> bool {
        self.open.get(&open.producer_id).is_some_and(|it| it.covers(topic, open))
    }
}

pub fn list(call: &Call<'_>) -> Result<Value> {
    let (image, mut client) = (call.image()?, call.client()?);
    let nodes = Nodes::find(call, &mut client)?;
    // Before the listing, so that the coordinator of each already knows it.
    let readable = |topic: &str| call.allows(Operation::Read, Resource::topic(topic));
    let (open, mut failures) = open_transactions(&image, &nodes, &mut client, readable)?;
    let mut listing = Listing::of(&nodes, &mut client)?;
    let suspects = open.into_iter().flat_map(|it| it.1).filter(|it| !listing.covers(it));
    let hanging = confirm(call, &nodes, suspects.collect())?.map(|hanging| {
        let row = |(topic, open): (String, OpenTransaction)| {
            json!({
                "topic": topic,
                "partition": open.partition,
                "startOffset": open.start_offset,
                "producerId": open.producer_id,
                "lastTimestamp": open.last_timestamp_ms,
            })
        };
        hanging.into_iter().map(row).collect::<Value>()
    });
    let rows = listing.ids.iter().map(|(node, listed)| {
        let open = listing.open.get(&listed.producer_id);
        let topics = open.iter().flat_map(|it| &it.partitions).map(|(topic, _)| topic);
        json!({
            "id": listed.id,
            "state": open.map_or(&listed.state, |it| &it.state),
            "coordinator": node,
            "producerId": listed.producer_id,
            "ageMs": open.and_then(age_ms),
            "timeoutMs": open.map(|it| it.timeout_ms),
            "partitions": open.map_or(0, |it| it.partitions.len()),
            "topics": BTreeSet::from_iter(topics),
        })
    });
    let rows: Value = rows.collect();
    failures.retain(|it| listing.failures.iter().all(|other| other.node != it.node));
    failures.append(&mut listing.failures);
    Ok(json!({ "transactions": rows, "hanging": hanging, "failures": failures }))
}

/// The transactions that are open on the selected topics, according to their leaders.
fn open_transactions(
    image: &Image,
    nodes: &Nodes,
    client: &mut Client,
    is_selected: impl Fn(&str) -> bool,
) -> Result<Responses<Vec<(String, OpenTransaction)>>> {
    let mut led = BTreeMap::<i32, BTreeMap<&str, Vec<i32>>>::new();
    for topic in image.topics().filter(|topic| is_selected(&topic.name)) {
        for placement in placements(image, topic) {
            if let Some(leader) = working_leader(image, &placement) {
                let topics = led.entry(leader.0).or_default();
                topics.entry(&*topic.name).or_default().push(placement.id.index);
            }
        }
    }
    nodes.each(|node| {
        client.open_transactions_on(node, &Vec::from_iter(led.remove(&node).unwrap_or_default()))
    })
}

/// Those of `suspects` that hang; `None` if a coordinator that could know them is unavailable.
///
/// The node asks in its own name, because an id that the user may not describe still ends its
/// transaction. Nothing of that id is returned.
fn confirm(
    call: &Call<'_>,
    nodes: &Nodes,
    mut suspects: Vec<(String, OpenTransaction)>,
) -> Result<Option<Vec<(String, OpenTransaction)>>> {
    if suspects.is_empty() {
        return Ok(Some(suspects));
    }
    let mut client = call.node_client()?;
    client.live_nodes()?;
    let before = coordinators(&*call.image()?);
    let listing = Listing::of(nodes, &mut client)?;
    let image = call.image()?;
    let leaders = vec![before, coordinators(&image)];
    let survey = CoordinatorSurvey { leaders, responded: listing.responded.clone() };
    if may_be_stale(&image) || suspects.iter().any(|it| survey.hangs(listing.covers(it)).is_none())
    {
        return Ok(None);
    }
    suspects.retain(|it| !listing.covers(it));
    // One that has ended since it was seen open would appear to hang.
    let topics: BTreeSet<&str> = suspects.iter().map(|(topic, _)| topic.as_str()).collect();
    let (open, _) = open_transactions(&image, nodes, &mut client, |it| topics.contains(it))?;
    let place =
        |(topic, it): &(String, OpenTransaction)| (topic.clone(), it.partition, it.start_offset);
    let still_open: BTreeSet<_> = open.iter().flat_map(|it| &it.1).map(place).collect();
    suspects.retain(|it| still_open.contains(&place(it)));
    Ok(Some(suspects))
}

/// The leader of each partition of the coordinators' topic.
fn coordinators(image: &Image) -> Vec<Option<i32>> {
    let Some(topic) = image.topic(STATE_TOPIC) else { return Vec::new() };
    placements(image, topic).map(|it| working_leader(image, &it).map(|id| id.0)).collect()
}

/// The age of the open transaction, by the node's clock: a browser's may be wrong.
fn age_ms(described: &TransactionDescription) -> Option<i64> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).ok()?.as_millis() as i64;
    let start_ms = described.start_time_ms.filter(|_| OPEN_STATES.contains(&&*described.state))?;
    Some((now_ms - start_ms).max(0))
}

pub fn describe(call: &Call<'_>) -> Result<Value> {
    let id = call.name();
    call.authorize(Operation::Describe, Resource::transactional_id(id))?;
    let unknown = || ApiError::NotFound(format!("transactional id {id} does not exist"));
    // Looking for a coordinator would create the topic, even in a read-only console.
    call.image()?.topic(STATE_TOPIC).ok_or_else(unknown)?;
    let described =
        call.client()?.describe_transaction(id).map_err(|error| match error.code() {
            Some(ErrorCode::TransactionalIdNotFound) => unknown(),
            _ => error.into(),
        })?;
    let partition = |(topic, index): &(String, i32)| json!({ "topic": topic, "partition": index });
    Ok(json!({
        "state": described.state,
        "producerId": described.producer_id,
        "producerEpoch": described.producer_epoch,
        "timeoutMs": described.timeout_ms,
        "startTime": described.start_time_ms,
        "ageMs": age_ms(&described),
        "partitions": described.partitions.iter().map(partition).collect::<Value>(),
    }))
}
