//! Reads and writes the lists, strings and tagged fields of flexible record values.

use std::sync::Arc;

use bytes::BytesMut;
use coordinator_core::fields::{FieldReader, put_compact_length, put_compact_string, put_tags};

use crate::RecordError;

pub(super) type Pairs = Vec<(Arc<str>, Arc<str>)>;

/// Reads a string of any length: these are never written in the plain encoding.
pub(super) fn text(fields: &mut FieldReader<'_>) -> Result<Arc<str>, RecordError> {
    let text = std::str::from_utf8(fields.compact_bytes()?);
    text.map(Arc::from).map_err(|_| RecordError::NotUtf8 { what: "a string of a group record" })
}

pub(super) fn nullable_text(fields: &mut FieldReader<'_>) -> Result<Option<Arc<str>>, RecordError> {
    Ok(fields.compact_nullable_string()?.map(Arc::from))
}

pub(super) fn put_nullable_text(buffer: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => put_compact_string(buffer, text),
        None => put_null(buffer),
    }
}

pub(super) fn put_null(buffer: &mut BytesMut) {
    buffer.extend_from_slice(&[0]);
}

pub(super) fn put_list<T>(
    buffer: &mut BytesMut,
    items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    mut put: impl FnMut(&mut BytesMut, T),
) {
    let items = items.into_iter();
    put_compact_length(buffer, items.len());
    items.for_each(|item| put(buffer, item));
}

pub(super) fn put_texts<'a>(
    buffer: &mut BytesMut,
    texts: impl IntoIterator<Item = &'a Arc<str>, IntoIter: ExactSizeIterator>,
) {
    put_list(buffer, texts, |buffer, text| put_compact_string(buffer, text));
}

pub(super) fn pairs(fields: &mut FieldReader<'_>) -> Result<Pairs, RecordError> {
    fields.compact_array(|fields| {
        let pair = (text(fields)?, text(fields)?);
        fields.skip_tags().map(|()| pair)
    })
}

pub(super) fn put_pairs(buffer: &mut BytesMut, pairs: &[(Arc<str>, Arc<str>)]) {
    put_list(buffer, pairs, |buffer, (key, value)| {
        put_compact_string(buffer, key);
        put_compact_string(buffer, value);
        put_tags(buffer, &[]);
    });
}

/// Reads the tagged fields that end a structure, and returns readers for the tags `0..N`.
pub(super) fn tagged<'a, const N: usize>(
    fields: &mut FieldReader<'a>,
) -> Result<[Option<FieldReader<'a>>; N], RecordError> {
    let mut found = [const { None }; N];
    fields.tags(|tag, bytes| {
        if let Some(field) = found.get_mut(tag as usize) {
            *field = Some(FieldReader::new("a tagged field", bytes));
        }
        Ok(())
    })?;
    Ok(found)
}

/// Whether a nullable list or tagged structure, next in `fields`, is present.
pub(super) fn is_present(fields: &FieldReader<'_>) -> bool {
    fields.rest().first() != Some(&0)
}
