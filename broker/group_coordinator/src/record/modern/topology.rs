//! `StreamsGroupTopologyValue`. Its lists of source topic patterns are always empty.

use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use coordinator_core::fields::{FieldReader, put_compact_length, put_compact_string, put_tags};

use crate::record::flexible::{pairs, put_list, put_pairs, put_texts, text};
use crate::{CopartitionGroup, GroupType, InternalTopic, RecordError, Subtopology, Topology};

pub(super) fn read(
    fields: &mut FieldReader<'_>,
    _: GroupType,
) -> Result<Arc<Topology>, RecordError> {
    let topology = Topology::new(fields.i32()?, fields.compact_array(read_subtopology)?);
    fields.skip_tags().map(|()| Arc::new(topology))
}

fn read_subtopology(fields: &mut FieldReader<'_>) -> Result<Subtopology, RecordError> {
    let (id, source_topics) = (text(fields)?, fields.compact_array(text)?);
    let _patterns = fields.compact_array(text)?;
    let subtopology = Subtopology {
        id,
        source_topics,
        changelog_topics: fields.compact_array(read_topic)?,
        repartition_sinks: fields.compact_array(text)?,
        repartition_sources: fields.compact_array(read_topic)?,
        copartition_groups: fields.compact_array(|fields| {
            let source_topics = fields.compact_array(FieldReader::i16)?;
            let _patterns = fields.compact_array(FieldReader::i16)?;
            let repartition_sources = fields.compact_array(FieldReader::i16)?;
            fields.skip_tags().map(|()| CopartitionGroup { source_topics, repartition_sources })
        })?,
    };
    fields.skip_tags().map(|()| subtopology)
}

fn read_topic(fields: &mut FieldReader<'_>) -> Result<InternalTopic, RecordError> {
    let topic = InternalTopic {
        name: text(fields)?,
        partitions: fields.i32()?,
        replication_factor: fields.i16()?,
        configs: pairs(fields)?,
    };
    fields.skip_tags().map(|()| topic)
}

pub(super) fn write(buffer: &mut BytesMut, topology: &Topology) {
    buffer.put_i32(topology.epoch);
    put_list(buffer, &topology.subtopologies, |buffer, subtopology| {
        put_compact_string(buffer, &subtopology.id);
        put_texts(buffer, &subtopology.source_topics);
        put_compact_length(buffer, 0);
        put_list(buffer, &subtopology.changelog_topics, write_topic);
        put_texts(buffer, &subtopology.repartition_sinks);
        put_list(buffer, &subtopology.repartition_sources, write_topic);
        put_list(buffer, &subtopology.copartition_groups, |buffer, group| {
            put_list(buffer, group.source_topics.iter().copied(), BytesMut::put_i16);
            put_compact_length(buffer, 0);
            put_list(buffer, group.repartition_sources.iter().copied(), BytesMut::put_i16);
            put_tags(buffer, &[]);
        });
        put_tags(buffer, &[]);
    });
    put_tags(buffer, &[]);
}

fn write_topic(buffer: &mut BytesMut, topic: &InternalTopic) {
    put_compact_string(buffer, &topic.name);
    buffer.put_i32(topic.partitions);
    buffer.put_i16(topic.replication_factor);
    put_pairs(buffer, &topic.configs);
    put_tags(buffer, &[]);
}
