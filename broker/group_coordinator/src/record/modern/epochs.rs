//! `*GroupMetadataValue` and `*GroupTargetAssignmentMetadataValue`.

use bytes::{BufMut, BytesMut};
use coordinator_core::fields::{FieldReader, put_tags};

use crate::record::flexible::{is_present, pairs, put_pairs, tagged};
use crate::{GroupEpoch, GroupType, RecordError, TargetEpoch};

/// The only assignment config that Kafka stores.
const STANDBY_REPLICAS: &str = "num.standby.replicas";

pub(super) fn read_group(
    fields: &mut FieldReader<'_>,
    group_type: GroupType,
) -> Result<GroupEpoch, RecordError> {
    let mut value = GroupEpoch { epoch: fields.i32()?, ..GroupEpoch::default() };
    if group_type == GroupType::Consumer {
        value.metadata_hash = tagged_i64(fields)?;
        return Ok(value);
    }
    value.metadata_hash = fields.i64()?;
    let [validated, configs] = tagged(fields)?;
    if let Some(mut validated) = validated {
        value.validated_topology_epoch = validated.i32()?;
    }
    if let Some(mut configs) = configs.filter(is_present) {
        let config = pairs(&mut configs)?.into_iter().find(|(key, _)| &**key == STANDBY_REPLICAS);
        value.standby_replicas = config.and_then(|(_, number)| number.parse().ok());
    }
    Ok(value)
}

pub(super) fn write_group(buffer: &mut BytesMut, group_type: GroupType, value: &GroupEpoch) {
    buffer.put_i32(value.epoch);
    if group_type == GroupType::Consumer {
        return put_tagged_i64(buffer, value.metadata_hash);
    }
    buffer.put_i64(value.metadata_hash);
    let (validated, mut configs) = (value.validated_topology_epoch.to_be_bytes(), BytesMut::new());
    let mut tags: Vec<(u32, &[u8])> = Vec::new();
    if value.validated_topology_epoch != -1 {
        tags.push((0, &validated));
    }
    if let Some(replicas) = value.standby_replicas {
        put_pairs(&mut configs, &[(STANDBY_REPLICAS.into(), replicas.to_string().into())]);
        tags.push((1, &configs));
    }
    put_tags(buffer, &tags);
}

pub(super) fn read_target(
    fields: &mut FieldReader<'_>,
    _: GroupType,
) -> Result<TargetEpoch, RecordError> {
    Ok(TargetEpoch { epoch: fields.i32()?, timestamp_ms: tagged_i64(fields)? })
}

pub(super) fn write_target(buffer: &mut BytesMut, value: &TargetEpoch) {
    buffer.put_i32(value.epoch);
    put_tagged_i64(buffer, value.timestamp_ms);
}

/// Reads the tagged fields of a structure whose tag 0 is a number that defaults to zero.
fn tagged_i64(fields: &mut FieldReader<'_>) -> Result<i64, RecordError> {
    let [field] = tagged(fields)?;
    field.map_or(Ok(0), |mut field| field.i64())
}

fn put_tagged_i64(buffer: &mut BytesMut, value: i64) {
    match value {
        0 => put_tags(buffer, &[]),
        _ => put_tags(buffer, &[(0, &value.to_be_bytes())]),
    }
}
