//! `*GroupMemberMetadataValue` and `ConsumerGroupRegularExpressionValue`.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use coordinator_core::fields::{FieldReader, put_compact_length, put_compact_string, put_tags};

use crate::record::flexible::{
    is_present, nullable_text, pairs, put_list, put_null, put_nullable_text, put_pairs, put_texts,
    tagged, text,
};
use crate::{
    ClassicMember, GroupType, MemberMetadata, Protocol, RecordError, ResolvedRegex, StreamsMember,
    Subscription,
};

pub(super) fn read(
    fields: &mut FieldReader<'_>,
    group_type: GroupType,
) -> Result<MemberMetadata, RecordError> {
    let mut member = MemberMetadata {
        instance_id: if group_type == GroupType::Share { None } else { nullable_text(fields)? },
        rack_id: nullable_text(fields)?,
        client_id: text(fields)?,
        client_host: text(fields)?,
        ..MemberMetadata::default()
    };
    let mut subscription = Subscription::default();
    if group_type == GroupType::Streams {
        member.rebalance_timeout_ms = fields.i32()?;
        member.streams = Some(Arc::new(read_streams(fields)?));
    } else {
        subscription.topics.extend(fields.compact_array(text)?);
    }
    if group_type == GroupType::Consumer {
        subscription.regex = nullable_text(fields)?.unwrap_or_default();
        member.rebalance_timeout_ms = fields.i32()?;
        member.assignor = nullable_text(fields)?;
    }
    let [classic] = tagged(fields)?;
    if let Some(mut classic) = classic.filter(is_present) {
        let classic = read_classic(&mut classic)?;
        member.classic = (!classic.protocols.is_empty()).then(|| Arc::new(classic));
    }
    member.subscription = Arc::new(subscription);
    Ok(member)
}

pub(super) fn write(buffer: &mut BytesMut, group_type: GroupType, member: &MemberMetadata) {
    if group_type != GroupType::Share {
        put_nullable_text(buffer, member.instance_id.as_deref());
    }
    put_nullable_text(buffer, member.rack_id.as_deref());
    put_compact_string(buffer, &member.client_id);
    put_compact_string(buffer, &member.client_host);
    if group_type == GroupType::Streams {
        buffer.put_i32(member.rebalance_timeout_ms);
        write_streams(buffer, &member.streams.clone().unwrap_or_default());
    } else {
        put_texts(buffer, &member.subscription.topics);
    }
    if group_type != GroupType::Consumer {
        return put_tags(buffer, &[]);
    }
    put_compact_string(buffer, &member.subscription.regex);
    buffer.put_i32(member.rebalance_timeout_ms);
    put_nullable_text(buffer, member.assignor.as_deref());
    // Kafka reads an absent tag as a classic member without protocols, so null is explicit.
    let mut field = BytesMut::new();
    match &member.classic {
        Some(classic) => write_classic(&mut field, classic),
        None => put_null(&mut field),
    }
    put_tags(buffer, &[(0, &field)]);
}

fn read_classic(fields: &mut FieldReader<'_>) -> Result<ClassicMember, RecordError> {
    let _is_present = fields.varint()?;
    let session_timeout_ms = fields.i32()?;
    let protocols = fields.compact_array(|fields| {
        let name = fields.compact_string()?.into();
        let protocol = Protocol { name, metadata: Bytes::copy_from_slice(fields.compact_bytes()?) };
        fields.skip_tags().map(|()| protocol)
    })?;
    Ok(ClassicMember { session_timeout_ms, protocols })
}

fn write_classic(buffer: &mut BytesMut, classic: &ClassicMember) {
    buffer.put_u8(1);
    buffer.put_i32(classic.session_timeout_ms);
    put_list(buffer, &classic.protocols, |buffer, protocol| {
        put_compact_string(buffer, &protocol.name);
        put_compact_length(buffer, protocol.metadata.len());
        buffer.put_slice(&protocol.metadata);
        put_tags(buffer, &[]);
    });
    put_tags(buffer, &[]);
}

fn read_streams(fields: &mut FieldReader<'_>) -> Result<StreamsMember, RecordError> {
    let (topology_epoch, process_id) = (fields.i32()?, text(fields)?);
    let mut endpoint = None;
    if fields.i8()? >= 0 {
        endpoint = Some((text(fields)?, u16::from_be_bytes(fields.array()?)));
        fields.skip_tags()?;
    }
    Ok(StreamsMember { topology_epoch, process_id, endpoint, tags: pairs(fields)? })
}

fn write_streams(buffer: &mut BytesMut, member: &StreamsMember) {
    buffer.put_i32(member.topology_epoch);
    put_compact_string(buffer, &member.process_id);
    buffer.put_i8(if member.endpoint.is_some() { 1 } else { -1 });
    if let Some((host, port)) = &member.endpoint {
        put_compact_string(buffer, host);
        buffer.put_u16(*port);
        put_tags(buffer, &[]);
    }
    put_pairs(buffer, &member.tags);
}

pub(super) fn read_regex(
    fields: &mut FieldReader<'_>,
    _: GroupType,
) -> Result<ResolvedRegex, RecordError> {
    let topics = fields.compact_array(text)?.into_iter().collect();
    let resolved = ResolvedRegex { topics, version: fields.i64()?, timestamp_ms: fields.i64()? };
    fields.skip_tags().map(|()| resolved)
}

pub(super) fn write_regex(buffer: &mut BytesMut, resolved: &ResolvedRegex) {
    put_texts(buffer, &resolved.topics);
    buffer.put_i64(resolved.version);
    buffer.put_i64(resolved.timestamp_ms);
    put_tags(buffer, &[]);
}
