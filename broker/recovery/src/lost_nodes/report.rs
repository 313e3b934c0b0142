//! The plan and the progress of a recovery, as `millrace cluster recover` reads them.
//!
//! The commands of other releases read them too, so fields are only added.

use std::collections::BTreeSet;

use cluster::{Choice, RecoveryPlan, Stored, Survivor, TransactionFate, regaining_partitions};
use metadata::{FormatVersion, Image, NodeId, PartitionId, Redundancy};
use serde_json::{Value, json};

/// The plan, which was made for `image`.
pub(super) fn report(image: &Image, plan: &RecoveryPlan, until_ms: Option<i64>) -> Value {
    let name = |id: PartitionId| image.topic_by_id(id.topic).map_or("", |topic| &*topic.name);
    let elected: BTreeSet<PartitionId> = plan.elections.iter().map(|it| it.id).collect();
    let partition = |&Choice { id, from, survivor }: &Choice| {
        let replicas: Vec<i32> = image.voters(from).iter().map(|node| node.0).collect();
        let mut row = json!({ "topic": name(id), "partition": id.index, "replicas": replicas });
        let stored = plan.stored.get(&id).copied().unwrap_or(Stored::Nothing);
        if let Stored::Until(end) = stored {
            row["store_end_offset"] = end.into();
        }
        row["outcome"] = match survivor {
            Survivor::None if stored != Stored::Nothing => "continues",
            Survivor::Replica(node, survey) => {
                // A node that has started since the loss has heard no leader of the group.
                let heard = image.groups.get(&from).filter(|group| group.term > 0);
                (row["node"], row["end_offset"]) = (node.0.into(), survey.end.into());
                row["high_watermark"] = survey.high_watermark.into();
                row["has_corruption"] = (!survey.is_whole).into();
                row["was_in_sync"] = heard.map(|group| group.in_sync().contains(&node)).into();
                "continues"
            }
            Survivor::Offline(node) | Survivor::Silent(node) => {
                row["node"] = node.0.into();
                "offline"
            }
            Survivor::None if elected.contains(&id) => "recreated",
            Survivor::None => "lost",
        }
        .into();
        if stored == Stored::Unreadable {
            row["store_is_unreadable"] = true.into();
            if !elected.contains(&id) {
                row["outcome"] = "offline".into();
            }
        }
        row
    };
    let transaction = |fate: &TransactionFate| {
        json!({
            "topic": name(fate.partition),
            "partition": fate.partition.index,
            "transactional_id": fate.transactional_id,
            "producer_id": fate.producer_id,
            "first_offset": fate.first_offset,
            "outcome": if fate.is_committed { "commit" } else { "abort" },
            "decided": fate.is_proven,
        })
    };
    json!({
        "partitions": Vec::from_iter(plan.stranded.iter().map(partition)),
        "transactions": Vec::from_iter(plan.transactions.iter().map(transaction)),
        "restore_until_ms": until_ms,
    })
}

/// Adds to a report what the cluster has yet to do.
pub(super) fn add_progress(report: &mut Value, now: &Image, voters: &[NodeId], intended: usize) {
    report["electing"] = now.unclean.running().len().into();
    report["regaining_replicas"] = regaining_partitions(now).into();
    report["lacking_replicas"] = Redundancy::all_lacking(now).count().into();
    report["voters"] = json!(voters);
    report["voters_intended"] = intended.into();
    let lost = Vec::from_iter(now.unclean.lost_offsets.partitions().map(|(index, _)| index));
    report["lost_offsets"] = (now.format_version() >= FormatVersion::V14).then_some(lost).into();
}
