//! Reads and prints the report of a recovery.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::Value;

use crate::output::{list, note, print_line, table};

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, "__share_group_state"];

pub fn rows<'a>(report: &'a Value, key: &str) -> &'a [Value] {
    report[key].as_array().map_or(&[], Vec::as_slice)
}

/// Whether a partition has a surviving replica, and uploads that cannot be read.
pub fn waits_for_store(row: &Value) -> bool {
    row["store_is_unreadable"] == true && !row["end_offset"].is_null()
}

/// How to get back the group offsets of which no replica survives.
pub fn restore_advice(report: &Value) -> Option<String> {
    let Some(lost) = report["lost_offsets"].as_array() else { return unrecorded_restore(report) };
    (!lost.is_empty()).then(|| {
        format!(
            "some groups have lost their offsets. Once {OFFSETS_TOPIC} is recreated, stop their \
             consumers, and run `millrace restore --lost-offsets`"
        )
    })
}

/// Before format version 14 the cluster does not record the loss, so the command has to carry it.
fn unrecorded_restore(report: &Value) -> Option<String> {
    let until = report["restore_until_ms"].as_i64()?;
    let (mut lost, mut ends) = (Vec::new(), String::new());
    for row in rows(report, "partitions") {
        let [topic, index] = ["topic", "partition"].map(|key| cell(&row[key]));
        if topic == OFFSETS_TOPIC {
            lost.extend(row["node"].is_null().then_some(index));
        } else if topic != TRANSACTION_STATE_TOPIC {
            // Later offsets may get other records than those that a group has processed.
            let end = row["high_watermark"].as_i64().or(row["store_end_offset"].as_i64());
            ends += &format!(" --at-most={topic}:{index}:{}", end.unwrap_or(0));
        }
    }
    (!lost.is_empty()).then(|| {
        format!(
            "some groups have lost their offsets. Once {OFFSETS_TOPIC} is recreated, stop their \
             consumers, run any such command that an earlier run printed, and then `millrace \
             restore --server-config /etc/millrace/server.properties --lost-offsets {} --until \
             @{until}{ends}`",
            lost.join(",")
        )
    })
}

/// What an operator has agreed to: each partition's outcome and node.
pub fn choices(report: &Value) -> Vec<[&Value; 4]> {
    let keys = ["topic", "partition", "outcome", "node"];
    rows(report, "partitions").iter().map(|row| keys.map(|key| &row[key])).collect()
}

/// Whether every partition, and the metadata, keeps a majority of its replicas.
pub fn is_lossless(plan: &Value) -> bool {
    rows(plan, "partitions").is_empty() && plan["quorum"].is_null()
}

fn is_internal(row: &Value) -> bool {
    INTERNAL_TOPICS.iter().any(|topic| row["topic"] == *topic)
}

pub fn count(report: &Value, outcome: &str) -> usize {
    rows(report, "partitions").iter().filter(|row| row["outcome"] == outcome).count()
}

pub fn cell(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => "-".to_owned(),
        Value::Bool(is_true) => if *is_true { "yes" } else { "no" }.to_owned(),
        Value::Array(values) => values.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

/// What a partition continues from.
fn source(row: &Value) -> String {
    match (&row["node"], row["store_end_offset"].is_null()) {
        (Value::Null, false) => "store".to_owned(),
        (node, false) => format!("{node} and store"),
        _ if !rows(row, "survivors").is_empty() => cell(&row["survivors"]),
        (node, true) => cell(node),
    }
}

fn loss(row: &Value) -> String {
    let corruption = if row["has_corruption"] == true { "its corrupt segments, and " } else { "" };
    let rest = match row["outcome"].as_str() {
        Some("pending") if rows(row, "survivors").is_empty() => {
            "all records that are not in the object store".to_owned()
        }
        Some("pending") => "the last records, if no survivor has them".to_owned(),
        Some("continues") if is_internal(row) => "the last changes".to_owned(),
        Some("continues") if !row["store_end_offset"].is_null() => {
            format!("any records from offset {} on", row["store_end_offset"])
        }
        Some("continues") if row["end_offset"] == 0 && row["was_in_sync"] != true => {
            "all records, if it had any".to_owned()
        }
        Some("continues") if row["end_offset"] == 0 => "nothing known: it is empty".to_owned(),
        Some("continues") if row["high_watermark"] != row["end_offset"] => format!(
            "any records from offset {} on; those from {} on are kept, but not known as committed",
            row["end_offset"], row["high_watermark"]
        ),
        Some("continues") => format!("any records from offset {} on", row["end_offset"]),
        Some("recreated") => "all records; begins again at offset 0".to_owned(),
        Some("offline") if waits_for_store(row) => {
            "stays offline: bring the object store back, or repeat with --without-store".to_owned()
        }
        Some("offline") if row["store_is_unreadable"] == true => {
            "stays offline: bring the object store back, then repeat".to_owned()
        }
        Some("offline") => "stays offline: bring this replica back, then repeat".to_owned(),
        _ => "stays offline: no replica survives".to_owned(),
    };
    format!("{corruption}{rest}")
}

/// A transaction coordinator that continues from a survivor retires all its transactional ids.
fn forgotten_ids(plan: &Value) -> Option<String> {
    let is_elected = |row: &&Value| {
        row["topic"] == TRANSACTION_STATE_TOPIC
            && (row["outcome"] == "continues" || row["outcome"] == "recreated")
    };
    let elected = rows(plan, "partitions").iter().filter(is_elected).count();
    (elected > 0).then(|| {
        format!(
            "{elected} partition(s) of {TRANSACTION_STATE_TOPIC} forget all their transactional ids; \
             restart the producers that then get INVALID_PRODUCER_ID_MAPPING"
        )
    })
}

/// The users' partitions in order, and then one row for each internal topic and outcome.
fn partition_rows(plan: &Value) -> Vec<Vec<String>> {
    let (internal, mut own): (Vec<&Value>, Vec<&Value>) =
        rows(plan, "partitions").iter().partition(|row| is_internal(row));
    own.sort_by_key(|row| (row["topic"].as_str(), row["partition"].as_i64()));
    let mut merged: BTreeMap<_, Vec<&Value>> = BTreeMap::new();
    for row in internal {
        let key = (cell(&row["topic"]), loss(row), cell(&row["was_in_sync"]));
        merged.entry(key).or_default().push(row);
    }
    let describe = |alike: &[&Value]| {
        let (first, sources) = (alike[0], BTreeSet::from_iter(alike.iter().map(|it| source(it))));
        let (partition, replicas) = match alike.len() {
            1 => (cell(&first["partition"]), cell(&first["replicas"])),
            count => (format!("{count} of them"), "-".to_owned()),
        };
        let (topic, source) = (cell(&first["topic"]), Vec::from_iter(sources).join(" or "));
        vec![topic, partition, replicas, source, cell(&first["was_in_sync"]), loss(first)]
    };
    own.chunks(1).chain(merged.values().map(Vec::as_slice)).map(describe).collect()
}

pub fn show(plan: &Value, nodes: &str) -> Result<()> {
    let (partitions, transactions) = (rows(plan, "partitions"), rows(plan, "transactions"));
    let cells = |row: &Value, keys: &[&str]| Vec::from_iter(keys.iter().map(|key| cell(&row[key])));
    if let Some(quorum) = plan.get("quorum") {
        let [source, voter, kept] = ["source", "voter", "survivors"].map(|key| cell(&quorum[key]));
        print_line(format!(
            "the metadata quorum will be rebuilt on node {voter} from the metadata of node \
             {source}, keeping node(s) {kept}; metadata changes that no survivor has will be lost"
        ));
        print_line(
            "if the cluster has an object store, the survivors take it over unless the lost nodes \
             still use it; in a drill, give them a copy of the store first",
        );
    }
    if partitions.is_empty() {
        print_line(format!("no partition needs node(s) {nodes} for its majority"));
        if is_lossless(plan) {
            print_line("this plan loses no records");
        }
    } else {
        let columns = ["topic", "partition", "replicas", "survivor", "was in sync", "may be lost"];
        table(&columns, partition_rows(plan))?;
    }
    if !transactions.is_empty() {
        print_line("");
        let keys = [
            "transactional_id",
            "producer_id",
            "topic",
            "partition",
            "first_offset",
            "outcome",
            "decided",
        ];
        let columns = [
            "open transaction",
            "producer",
            "topic",
            "partition",
            "first offset",
            "outcome",
            "decided",
        ];
        table(&columns, transactions.iter().map(|row| cells(row, &keys)))?;
    }
    if let Some(sentence) = forgotten_ids(plan) {
        print_line(sentence);
    }
    print_line(format!("the data directories of node(s) {nodes} can never rejoin the cluster"));
    Ok(())
}

pub fn summarize(report: &Value, lost_nodes: &[i32]) {
    let nodes = list(lost_nodes);
    let continued = count(report, "continues") + count(report, "recreated");
    print_line(format!("expelled node(s) {nodes}, and recovered {continued} partition(s)"));
    let number = |key: &str| report[key].as_u64().unwrap_or(0);
    let (lacking, regaining) = (number("lacking_replicas"), number("regaining_replicas"));
    if regaining > 0 {
        note(&format!("{regaining} partition(s) are getting new replicas"));
    }
    let (voters, intended) = (rows(report, "voters").len() as u64, number("voters_intended"));
    if voters < intended {
        note(&format!("the metadata quorum has {voters} of {intended} voters"));
    }
    if lacking > regaining {
        note(&format!(
            "{} partition(s) lack replicas until more nodes join, or have room under millrace.node.partitions.max",
            lacking - regaining
        ));
    }
    if let Some(ids) = ids_in_use(report, lost_nodes) {
        let flag = match count(report, "lost") {
            0 => "",
            _ => ", and --recreate-empty to restart the lost partitions at offset 0",
        };
        note(&format!(
            "node(s) {ids} cannot rejoin while their partitions are offline; next time, give \
             --lost-nodes {ids}{flag}"
        ));
    } else if voters < intended || lacking > regaining {
        note(&format!("next step: install node(s) {nodes} again, with an empty data directory"));
    }
    if let Some(seed) = report["seed"].as_str() {
        note(&format!(
            "no node that the configuration names has survived; before you start an empty node, add \
             controller.quorum.bootstrap.servers={seed} to its file, or it forms a new cluster"
        ));
    }
}

/// The lost nodes that have replicas of offline partitions. The other ids may get new nodes at any
/// moment, which a repeated command must not name.
fn ids_in_use(report: &Value, lost_nodes: &[i32]) -> Option<String> {
    let is_offline = |row: &&Value| row["outcome"] == "lost" || row["outcome"] == "offline";
    let offline = Vec::from_iter(rows(report, "partitions").iter().filter(is_offline));
    let is_used =
        |id: &i32| offline.iter().any(|row| rows(row, "replicas").contains(&(*id).into()));
    let ids = Vec::from_iter(lost_nodes.iter().copied().filter(is_used));
    (!ids.is_empty()).then(|| list(&ids))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_plan_lists_the_users_partitions_in_order_and_counts_the_internal_ones() {
        let row = |topic, partition, end| {
            json!({ "topic": topic, "partition": partition, "replicas": [1, 2, 3], "node": 1,
                "outcome": "continues", "end_offset": end, "high_watermark": end, "was_in_sync": true })
        };
        let mut rows = Vec::from_iter((0..50).map(|index| row(OFFSETS_TOPIC, index, index)));
        rows.extend([row("orders", 10, 7), row("orders", 2, 0), row("audit", 0, 3)]);
        let shown = partition_rows(&json!({ "partitions": rows }));
        assert_eq!(
            Vec::from_iter(shown.iter().map(|row| row.join("|"))),
            [
                "audit|0|1,2,3|1|yes|any records from offset 3 on",
                "orders|2|1,2,3|1|yes|nothing known: it is empty",
                "orders|10|1,2,3|1|yes|any records from offset 7 on",
                "__consumer_offsets|50 of them|-|1|yes|the last changes",
            ]
        );
    }

    #[test]
    fn a_repeated_command_names_only_the_nodes_of_offline_partitions() {
        let row = |outcome, replicas: &[i32]| json!({ "outcome": outcome, "replicas": replicas });
        let report = json!({ "partitions": [row("continues", &[1, 2, 3]), row("lost", &[3])] });
        assert_eq!(ids_in_use(&report, &[2, 3]).as_deref(), Some("3"));
        assert_eq!(ids_in_use(&report, &[2]), None);
    }

    #[test]
    fn the_plan_warns_of_the_coordinators_that_forget_their_transactional_ids() {
        let row = |topic, outcome| json!({ "topic": topic, "outcome": outcome });
        let mut rows = vec![row("t", "continues"), row(TRANSACTION_STATE_TOPIC, "lost")];
        assert_eq!(forgotten_ids(&json!({ "partitions": rows })), None);
        rows.push(row(TRANSACTION_STATE_TOPIC, "continues"));
        let sentence = forgotten_ids(&json!({ "partitions": rows })).expect("a warning");
        assert!(sentence.starts_with("1 partition(s) of __transaction_state forget"), "{sentence}");
    }
}
