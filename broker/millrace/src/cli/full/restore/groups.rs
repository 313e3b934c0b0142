//! The group offsets of a restore, and the warnings that name the groups that repeat or may skip work.

use std::collections::BTreeMap;
use std::error::Error;

use client::{Copies, CopyState};
use importer::{CopiedOffset, Inventory};
use remote_archive::{RestoredGroups, RestoredOffset};
use remote_log::TopicId;
use serde_json::json;

use super::advice::this_command;
use super::target::connect;

const OFFSETS_PER_COMMIT: usize = 1_000;

/// Which offsets the groups get.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    /// Those of the restore point.
    Safe,
    /// The latest, at the operator's request.
    Latest,
    /// The latest, because the store has no restore points.
    Undated,
}

/// `positions` has the place of each topic in the inventory. `has_gaps`: a restored topic lacks
/// records that no restore point waits for.
pub(super) fn add_groups(
    inventory: &mut Inventory,
    groups: RestoredGroups,
    positions: &BTreeMap<TopicId, usize>,
    choice: Choice,
    has_gaps: bool,
) {
    let point = groups.point_ms.map_or("the oldest restored records".to_owned(), |ms| {
        format!("its offsets of {}", cli::show_time(ms))
    });
    let reason = match choice {
        Choice::Safe => "some topics were not uploaded, or have lost records",
        Choice::Latest => "its offsets may be newer than the restored records",
        Choice::Undated => {
            "this backup does not show whether its offsets are newer than the records"
        }
    };
    let (mut warn, topics) = (|line| inventory.warnings.push(line), &inventory.topics);
    if groups.offsets.is_empty() && choice == Choice::Undated {
        warn(
            "the store has no group offsets; this backup does not show whether it had any"
                .to_owned(),
        );
    }
    if !groups.offsets.is_empty() && groups.point_ms.is_none() && choice == Choice::Safe {
        warn(
            "no restore point has all its records, so groups begin at the oldest records"
                .to_owned(),
        );
    }
    for (id, restored) in groups.offsets {
        let (mut offsets, mut beyond, mut unsafe_count) = (Vec::new(), 0, 0_i64);
        let lines = inventory.group_warnings.entry(id.clone()).or_default();
        let mut warn = |line| lines.push(line);
        let trimmed = restored.iter().filter(|it| it.lacks_input).count();
        if trimmed > 0 && choice == Choice::Safe {
            warn(format!(
                "group {id} may skip input whose output is not restored: in {trimmed} partition(s), \
                 records that it would have to read again are deleted"
            ));
        }
        for RestoredOffset { latest, safe, .. } in restored {
            let topic = &topics[positions[&latest.topic]];
            // An offset after the restored records would make its group skip new ones.
            let end = topic.partitions[latest.index as usize].end;
            beyond += usize::from(latest.offset > end);
            unsafe_count =
                unsafe_count.saturating_add(latest.offset.min(end).saturating_sub(safe.offset));
            let chosen = if choice == Choice::Safe { safe } else { latest };
            offsets.push(CopiedOffset {
                topic: topic.name.clone(),
                partition: chosen.index,
                offset: chosen.offset.min(end),
                metadata: chosen.metadata,
            });
        }
        if beyond > 0 {
            warn(format!(
                "group {id} had consumed records that are not restored, in {beyond} partition(s)"
            ));
        }
        if unsafe_count > 0 && choice == Choice::Safe {
            warn(format!(
                "group {id} continues at {point} and reads {unsafe_count} offset(s) again, because \
                 what it wrote later may not be restored"
            ));
        }
        if has_gaps || unsafe_count > 0 && choice != Choice::Safe {
            warn(format!(
                "group {id} may skip input whose output is not restored: {reason}. If it writes to \
                 such topics, move it back with `millrace group seek` before it starts"
            ));
        }
        inventory.group_offsets.insert(id, offsets);
    }
}

/// `--group`: gives groups that a restore has left alone their offsets in the restored topics.
pub(super) fn restore_groups(
    inventory: &Inventory,
    groups: &[String],
    load: &cli::LoadArgs,
) -> Result<(), Box<dyn Error>> {
    let mut copies = Copies::new(connect(load)?);
    let identities =
        BTreeMap::from_iter(inventory.topics.iter().map(|it| (&*it.name, &it.identity)));
    let mut commits = Vec::new();
    for group in groups {
        let unknown = || format!("the store has no offsets of group {group} in these topics");
        let offsets = inventory.group_offsets.get(group).ok_or_else(unknown)?;
        let mut names = Vec::from_iter(offsets.iter().map(|it| it.topic.as_str()));
        names.dedup();
        for (name, state) in names.iter().zip(copies.states(None, &names)?) {
            // In any other topic, these offsets would name other records.
            if state != CopyState::Promoted(identities[name].clone()) {
                let restore = this_command().without(&["group"]);
                return Err(
                    format!("topic {name} is not restored yet; first run: {restore}").into()
                );
            }
        }
        commits.extend(offsets.chunks(OFFSETS_PER_COMMIT).map(|offsets| (group, offsets)));
    }
    if !load.is_dry_run() {
        commits.into_iter().try_for_each(|(group, offsets)| copies.commit(group, offsets))?;
    }
    let warnings = groups.iter().filter_map(|group| inventory.group_warnings.get(group)).flatten();
    if load.wants_json() {
        let warnings = Vec::from_iter(warnings);
        cli::print_line(
            json!({ "groups": groups, "dry_run": load.is_dry_run(), "warnings": warnings }),
        );
    } else {
        warnings.for_each(|it| cli::note(&format!("warning: {}", it.replace('\n', " "))));
        let verb = if load.is_dry_run() { "would restore" } else { "restored" };
        cli::print_line(format!("{verb} the offsets of {} group(s)", groups.len()));
    }
    Ok(())
}
