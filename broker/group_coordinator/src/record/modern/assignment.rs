//! `*GroupTargetAssignmentMemberValue` and `*GroupCurrentMemberAssignmentValue`.
//!
//! A set of units is one list of topics, or in a streams group one list of subtopologies per role.

use std::collections::BTreeMap;

use bytes::{BufMut, BytesMut};
use coordinator_core::fields::{FieldReader, put_compact_string, put_tags};

use crate::record::flexible::{is_present, put_list, tagged, text};
use crate::{
    CurrentAssignment, GroupType, MemberState, RecordError, Source, TaskRole, Unit, Units,
    by_source,
};

pub(super) fn read_target(
    fields: &mut FieldReader<'_>,
    group_type: GroupType,
) -> Result<Units, RecordError> {
    let units = read_units(fields, group_type, 0)?.into_keys().collect();
    fields.skip_tags().map(|()| units)
}

pub(super) fn write_target(buffer: &mut BytesMut, group_type: GroupType, units: &Units) {
    write_units(buffer, group_type, by_source(units), None);
    put_tags(buffer, &[]);
}

pub(super) fn read_current(
    fields: &mut FieldReader<'_>,
    group_type: GroupType,
) -> Result<CurrentAssignment, RecordError> {
    let (epoch, previous_epoch) = (fields.i32()?, fields.i32()?);
    let state = match fields.i8()?.wrapping_sub(first_state(group_type)) {
        0 => MemberState::Stable,
        2 => MemberState::Unreleased,
        // An unknown state is safest as a revocation, which the member must confirm.
        _ => MemberState::Unrevoked,
    };
    let assigned = read_units(fields, group_type, epoch)?;
    let revoking = match group_type {
        GroupType::Share => BTreeMap::new(),
        _ => read_units(fields, group_type, epoch)?,
    };
    fields.skip_tags()?;
    Ok(CurrentAssignment { epoch, previous_epoch, state, assigned, revoking })
}

pub(super) fn write_current(
    buffer: &mut BytesMut,
    group_type: GroupType,
    value: &CurrentAssignment,
) {
    buffer.put_i32(value.epoch);
    buffer.put_i32(value.previous_epoch);
    buffer.put_i8(first_state(group_type) + value.state as i8);
    if group_type == GroupType::Share {
        write_units(buffer, group_type, by_source(value.assigned.keys()), None);
    } else {
        for units in [&value.assigned, &value.revoking] {
            write_units(buffer, group_type, by_source(units.keys()), Some(units));
        }
    }
    put_tags(buffer, &[]);
}

/// The code of [`MemberState::Stable`]. The other states follow it.
fn first_state(group_type: GroupType) -> i8 {
    i8::from(group_type == GroupType::Streams)
}

/// The role of each list.
fn lists(group_type: GroupType) -> Vec<Option<TaskRole>> {
    match group_type {
        GroupType::Streams => TaskRole::ALL.map(Some).to_vec(),
        _ => vec![None],
    }
}

/// Reads units with their assignment epochs. Units that have none get `member_epoch`.
fn read_units(
    fields: &mut FieldReader<'_>,
    group_type: GroupType,
    member_epoch: i32,
) -> Result<BTreeMap<Unit, i32>, RecordError> {
    let mut units = BTreeMap::new();
    for role in lists(group_type) {
        fields.compact_array(|fields| {
            let source = match role {
                Some(role) => Source::Tasks(role, text(fields)?),
                None => Source::Topic(fields.array()?),
            };
            let partitions = fields.compact_array(FieldReader::i32)?;
            let [epochs] = tagged(fields)?;
            let epochs = epochs.filter(is_present).map(|mut it| it.compact_array(FieldReader::i32));
            let epochs = epochs.transpose()?.into_iter().flatten();
            let epochs = epochs.chain(std::iter::repeat(member_epoch.max(0)));
            units
                .extend(partitions.into_iter().map(|partition| source.unit(partition)).zip(epochs));
            Ok(())
        })?;
    }
    Ok(units)
}

/// Writes units and, if given, the assignment epochs of partitions and active tasks.
fn write_units(
    buffer: &mut BytesMut,
    group_type: GroupType,
    sources: Vec<(&Source, Vec<i32>)>,
    epochs: Option<&BTreeMap<Unit, i32>>,
) {
    for role in lists(group_type) {
        let epochs = epochs.filter(|_| role.is_none_or(|role| role == TaskRole::Active));
        // The units of a role are adjacent, and in the order of `sources`.
        let mut epochs = epochs.map(|all| all.iter().skip_while(|it| it.0.source.role() != role));
        let listed: Vec<_> = sources.iter().filter(|(source, _)| source.role() == role).collect();
        put_list(buffer, listed, |buffer, (source, partitions)| {
            match source {
                Source::Topic(id) => buffer.put_slice(id),
                Source::Tasks(_, id) => put_compact_string(buffer, id),
            }
            put_list(buffer, partitions.iter().copied(), BytesMut::put_i32);
            let Some(epochs) = &mut epochs else { return put_tags(buffer, &[]) };
            let mut field = BytesMut::new();
            let epochs: Vec<i32> = epochs.take(partitions.len()).map(|(_, epoch)| *epoch).collect();
            put_list(&mut field, epochs, BytesMut::put_i32);
            put_tags(buffer, &[(0, &field)]);
        });
    }
}
