//! Converts Protobuf records to and from Protobuf's JSON mapping.
//!
//! The payload starts with the path of its message in the file: a count and that many indexes, as
//! zigzag varints. A count of zero means the first message.

use std::io;

use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::ser::Formatter;
use serde_json::{Serializer, Value};

use super::compile::Protobuf;
use crate::error::RecordError;
use crate::limits::{JSON_DEPTH_MAX, RECORD_BYTES_MAX};
use crate::wire::{read_varint, write_varint};

/// The message that the payload names, and the rest of the payload.
fn split_path<'a>(
    schema: &Protobuf,
    mut payload: &'a [u8],
) -> Option<(MessageDescriptor, &'a [u8])> {
    let mut number = || usize::try_from(read_varint(&mut payload).ok()?).ok();
    let count = number()?;
    let mut message = schema.resolved.messages().nth(if count == 0 { 0 } else { number()? })?;
    for _ in 1..count {
        let child = message.child_messages().nth(number()?);
        message = child?;
    }
    Some((message, payload))
}

pub(crate) fn decode(schema: &Protobuf, payload: &[u8]) -> Result<String, RecordError> {
    // kafkajs's client writes no path, and always the first message.
    let found =
        split_path(schema, payload).or_else(|| Some((find_message(schema, None)?, payload)));
    let (message, payload) =
        found.ok_or_else(|| RecordError::mismatch("it has no message type"))?;
    let record = DynamicMessage::decode(message, payload).map_err(RecordError::mismatch)?;
    let mut serializer = Serializer::with_formatter(Bounded(Vec::new()), Depth(0));
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
    record.serialize_with_options(&mut serializer, &options).map_err(RecordError::mismatch)?;
    String::from_utf8(serializer.into_inner().0).map_err(RecordError::mismatch)
}

pub(crate) fn encode(
    schema: &Protobuf,
    name: Option<&str>,
    value: Value,
    out: &mut Vec<u8>,
) -> Result<(), RecordError> {
    let missing = || RecordError::mismatch(format!("it has no message {}", name.unwrap_or("type")));
    let message = find_message(schema, name).ok_or_else(missing)?;
    // The descriptor's path alternates between field numbers and indexes.
    let indexes: Vec<i32> = message.path().iter().copied().skip(1).step_by(2).collect();
    let indexes = if indexes == [0] { &[][..] } else { &indexes[..] };
    write_varint(out, indexes.len() as i64);
    indexes.iter().for_each(|index| write_varint(out, (*index).into()));
    let record = DynamicMessage::deserialize(message, value).map_err(RecordError::mismatch)?;
    record.encode(out).map_err(RecordError::mismatch)
}

fn find_message(schema: &Protobuf, name: Option<&str>) -> Option<MessageDescriptor> {
    let file = &schema.resolved;
    let Some(name) = name else { return file.messages().next() };
    let names = [format!("{}.{name}", file.package_name()), name.to_owned()];
    let mut found = names.iter().filter_map(|name| file.parent_pool().get_message_by_name(name));
    found.find(|message| message.parent_file() == *file)
}

struct Bounded(Vec<u8>);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() > RECORD_BYTES_MAX {
            let limit = RecordError::Limit { what: "the decoded size", max: RECORD_BYTES_MAX };
            return Err(io::Error::other(limit));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Limits the nesting. The decoder's own limit starts again inside each `Any`.
struct Depth(usize);

impl Formatter for Depth {
    fn begin_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 += 1;
        if self.0 > JSON_DEPTH_MAX {
            return Err(io::Error::other(crate::json_text::too_deep()));
        }
        out.write_all(b"{")
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 = self.0.saturating_sub(1);
        out.write_all(b"}")
    }
}
