//! The consumer protocol that classic members embed in JoinGroup and SyncGroup.
//!
//! Source: `ConsumerProtocolSubscription` and `ConsumerProtocolAssignment`, versions 0 to 3. Later
//! versions only add fields.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use coordinator_core::ClusterMetadata;
use coordinator_core::fields::{FieldReader, put_string};

use crate::RecordError;
use crate::modern::{Source, Subscription, Unit, Units, by_source};

const HIGHEST: i16 = 3;

/// The metadata of a classic member's protocol.
pub(super) struct EmbeddedSubscription {
    pub(super) subscription: Subscription,
    pub(super) owned: Units,
    pub(super) rack_id: Option<Arc<str>>,
}

pub(super) fn read_subscription(
    bytes: &[u8],
    metadata: &dyn ClusterMetadata,
) -> Result<EmbeddedSubscription, RecordError> {
    let mut fields = FieldReader::new("a consumer subscription", bytes);
    let version = fields.version(i16::MAX)?;
    let mut subscription = Subscription::default();
    for _ in 0..fields.nullable_length(false)?.unwrap_or(0) {
        subscription.topics.insert(fields.string()?.into());
    }
    let _user_data = fields.nullable_bytes()?;
    let owned = if version >= 1 { read_partitions(&mut fields, metadata)? } else { Units::new() };
    let _generation = if version >= 2 { fields.i32()? } else { -1 };
    let rack_id = if version >= 3 { fields.nullable_string()? } else { None };
    let rack_id = rack_id.filter(|rack| !rack.is_empty()).map(Arc::from);
    Ok(EmbeddedSubscription { subscription, owned, rack_id })
}

/// Returns the partitions of an assignment, and whether it has user data.
pub(super) fn read_assignment(
    bytes: &[u8],
    metadata: &dyn ClusterMetadata,
) -> Result<(Units, bool), RecordError> {
    if bytes.is_empty() {
        return Ok((Units::new(), false));
    }
    let mut fields = FieldReader::new("a consumer assignment", bytes);
    fields.version(i16::MAX)?;
    let units = read_partitions(&mut fields, metadata)?;
    Ok((units, fields.nullable_bytes()?.is_some_and(|user_data| !user_data.is_empty())))
}

/// Encodes sorted partitions in the version of the member's `subscription`.
pub(super) fn write_assignment<'a>(
    units: impl IntoIterator<Item = &'a Unit>,
    subscription: &[u8],
    metadata: &dyn ClusterMetadata,
) -> Bytes {
    let version = subscription.first_chunk().map_or(0, |bytes| i16::from_be_bytes(*bytes));
    let named = |(source, partitions): (&Source, Vec<i32>)| match source {
        Source::Topic(id) => Some((metadata.topic_by_id(id)?.name, partitions)),
        Source::Tasks(..) => None,
    };
    let topics: Vec<_> = by_source(units).into_iter().filter_map(named).collect();
    let mut buffer = BytesMut::new();
    buffer.put_i16(version.clamp(0, HIGHEST));
    buffer.put_i32(topics.len() as i32);
    for (name, partitions) in topics {
        put_string(&mut buffer, &name);
        buffer.put_i32(partitions.len() as i32);
        partitions.into_iter().for_each(|partition| buffer.put_i32(partition));
    }
    // No user data.
    buffer.put_i32(-1);
    buffer.freeze()
}

/// Reads topics with partition lists, and keeps the partitions that exist.
fn read_partitions(
    fields: &mut FieldReader<'_>,
    metadata: &dyn ClusterMetadata,
) -> Result<Units, RecordError> {
    let mut units = Units::new();
    for _ in 0..fields.nullable_length(false)?.unwrap_or(0) {
        let topic = metadata.topic(fields.string()?);
        for _ in 0..fields.nullable_length(false)?.unwrap_or(0) {
            let partition = fields.i32()?;
            let topic = topic.as_ref().filter(|topic| (0..topic.partitions).contains(&partition));
            units.extend(topic.map(|topic| Source::Topic(topic.id).unit(partition)));
        }
    }
    Ok(units)
}
