//! [`ModernRecord`]: maps record types to [`Change`]s and back.

use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use coordinator_core::fields::{FieldReader, put_string};

use super::{assignment, epochs, member, topology};
use crate::GroupType::{self, Consumer, Share, Streams};
use crate::{Change, Record, RecordError};

/// The variants of [`Change`].
#[derive(Copy, Clone, PartialEq, Eq)]
enum Kind {
    GroupEpoch,
    TargetEpoch,
    Member,
    Target,
    Current,
    Regex,
    Topology,
}

const RECORD_TYPES: [(i16, GroupType, Kind); 17] = [
    (3, Consumer, Kind::GroupEpoch),
    (5, Consumer, Kind::Member),
    (6, Consumer, Kind::TargetEpoch),
    (7, Consumer, Kind::Target),
    (8, Consumer, Kind::Current),
    (10, Share, Kind::Member),
    (11, Share, Kind::GroupEpoch),
    (12, Share, Kind::TargetEpoch),
    (13, Share, Kind::Target),
    (14, Share, Kind::Current),
    (16, Consumer, Kind::Regex),
    (17, Streams, Kind::GroupEpoch),
    (19, Streams, Kind::Member),
    (20, Streams, Kind::TargetEpoch),
    (21, Streams, Kind::Target),
    (22, Streams, Kind::Current),
    (23, Streams, Kind::Topology),
];

/// A decoded record of a consumer, share or streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModernRecord {
    pub group_id: Arc<str>,
    pub group_type: GroupType,
    pub change: Change,
}

impl ModernRecord {
    /// Returns `Ok(None)` for a record of another type.
    pub fn read(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, RecordError> {
        let mut key = FieldReader::new("a record key", key);
        let record_type = key.i16()?;
        let Some(&(_, group_type, kind)) = RECORD_TYPES.iter().find(|it| it.0 == record_type)
        else {
            return Ok(None);
        };
        let group_id = Arc::from(key.string()?);
        let mut name = || key.string().map(Arc::from);
        let change = match kind {
            Kind::GroupEpoch => Change::GroupEpoch(read(value, group_type, epochs::read_group)?),
            Kind::TargetEpoch => Change::TargetEpoch(read(value, group_type, epochs::read_target)?),
            Kind::Member => Change::Member(name()?, read(value, group_type, member::read)?),
            Kind::Target => {
                Change::Target(name()?, read(value, group_type, assignment::read_target)?)
            }
            Kind::Current => {
                Change::Current(name()?, read(value, group_type, assignment::read_current)?)
            }
            Kind::Regex => Change::Regex(name()?, read(value, group_type, member::read_regex)?),
            Kind::Topology => Change::Topology(read(value, group_type, topology::read)?),
        };
        Ok(Some(ModernRecord { group_id, group_type, change }))
    }

    /// # Panics
    /// If groups of this type have no such record.
    pub fn write(group_id: &str, group_type: GroupType, change: &Change) -> Record {
        let (kind, name) = match change {
            Change::GroupEpoch(_) => (Kind::GroupEpoch, None),
            Change::TargetEpoch(_) => (Kind::TargetEpoch, None),
            Change::Member(id, _) => (Kind::Member, Some(id)),
            Change::Target(id, _) => (Kind::Target, Some(id)),
            Change::Current(id, _) => (Kind::Current, Some(id)),
            Change::Regex(regex, _) => (Kind::Regex, Some(regex)),
            Change::Topology(_) => (Kind::Topology, None),
        };
        let record_type = RECORD_TYPES.iter().find(|it| (it.1, it.2) == (group_type, kind));
        let buffer = &mut BytesMut::with_capacity(256);
        buffer.put_i16(record_type.expect("the group type has this record").0);
        put_string(buffer, group_id);
        if let Some(name) = name {
            put_string(buffer, name);
        }
        let key = buffer.split().freeze();
        buffer.put_i16(0);
        match change {
            Change::GroupEpoch(Some(epoch)) => epochs::write_group(buffer, group_type, epoch),
            Change::TargetEpoch(Some(epoch)) => epochs::write_target(buffer, epoch),
            Change::Member(_, Some(member)) => member::write(buffer, group_type, member),
            Change::Target(_, Some(units)) => assignment::write_target(buffer, group_type, units),
            Change::Current(_, Some(it)) => assignment::write_current(buffer, group_type, it),
            Change::Regex(_, Some(resolved)) => member::write_regex(buffer, resolved),
            Change::Topology(Some(topology)) => topology::write(buffer, topology),
            _ => return Record { key, value: None },
        }
        Record { key, value: Some(buffer.split().freeze()) }
    }
}

fn read<T>(
    value: Option<&[u8]>,
    group_type: GroupType,
    read_fields: fn(&mut FieldReader<'_>, GroupType) -> Result<T, RecordError>,
) -> Result<Option<T>, RecordError> {
    let Some(value) = value else { return Ok(None) };
    let mut fields = FieldReader::new("a group record", value);
    fields.version(0)?;
    read_fields(&mut fields, group_type).map(Some)
}
