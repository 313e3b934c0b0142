//! Whether one Protobuf file reads the data of another. Sources: "Updating a message type" in the
//! Protobuf language guide, and the verdicts of Confluent's registry.
//!
//! Messages are matched by name and fields by number. Names of fields and enums do not matter.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

use super::compile::Protobuf;
use crate::error::SchemaError;
use crate::incompatibility::{Budget, FINDINGS_MAX, Incompatibility, Rule};

const PACKAGE: Rule = ("PACKAGE_CHANGED", "the package of {reader} differs from that of {writer}");
const MESSAGE_REMOVED: Rule = ("MESSAGE_REMOVED", "{reader} lacks this message of {writer}");
const KIND: Rule =
    ("FIELD_KIND_CHANGED", "the field changes between a scalar, a message and a map");
const MESSAGE_ENCODING: Rule =
    ("FIELD_KIND_CHANGED", "the field changes between a delimited and a length-prefixed message");
const SCALAR_KIND: Rule =
    ("FIELD_SCALAR_KIND_CHANGED", "the type in {reader} cannot read that in {writer}");
const NAMED_TYPE: Rule =
    ("FIELD_NAMED_TYPE_CHANGED", "the field has another message type in {reader}");
const NUMERIC_LABEL: Rule =
    ("FIELD_NUMERIC_LABEL_CHANGED", "the numeric field has another label in {reader}");
const REQUIRED_ADDED: Rule =
    ("REQUIRED_FIELD_ADDED", "{reader} requires this field, which is missing in {writer}");
const REQUIRED_REMOVED: Rule =
    ("REQUIRED_FIELD_REMOVED", "{writer} requires this field, which is missing in {reader}");
const ONEOF_FIELD_REMOVED: Rule =
    ("ONEOF_FIELD_REMOVED", "the oneof in {reader} lacks this field of {writer}");
const MOVED_TOGETHER: Rule =
    ("MULTIPLE_FIELDS_MOVED_TO_ONEOF", "this oneof of {reader} joins several fields of {writer}");
const MOVED_TO_EXISTING: Rule = (
    "FIELD_MOVED_TO_EXISTING_ONEOF",
    "this oneof of {reader} joins a oneof of {writer} with other fields",
);

/// Scalar types in one group have the same encoding. Enums belong to the first.
const ENCODINGS: [&[Kind]; 7] = [
    &[Kind::Int32, Kind::Int64, Kind::Uint32, Kind::Uint64, Kind::Bool],
    &[Kind::Sint32, Kind::Sint64],
    &[Kind::Fixed32, Kind::Sfixed32],
    &[Kind::Fixed64, Kind::Sfixed64],
    &[Kind::Float],
    &[Kind::Double],
    &[Kind::String, Kind::Bytes],
];

pub(crate) fn check(
    reader: &Protobuf,
    writer: &Protobuf,
    budget: &mut Budget,
) -> Result<Vec<Incompatibility>, SchemaError> {
    let has_edition = [reader, writer].iter().any(|it| it.written.syntax.is_edition());
    let mut check = Check { has_edition, ..Check::default() };
    let (reader, writer) = (&reader.resolved, &writer.resolved);
    if reader.package_name() != writer.package_name() {
        check.report(PACKAGE, "package");
    }
    check.match_messages(reader.messages(), writer.messages());
    while let Some((reader, writer)) = check.queue.pop_front()
        && check.findings.len() < FINDINGS_MAX
    {
        budget.spend(1 + reader.fields().len() + writer.fields().len())?;
        check.fields(&reader, &writer);
        check.oneofs(&reader, &writer);
        check.match_messages(reader.child_messages(), writer.child_messages());
    }
    Ok(check.findings)
}

#[derive(Default)]
struct Check {
    /// Java prints a proto2 group as a message field, so only with editions do the two differ.
    has_edition: bool,
    queue: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    seen: BTreeSet<(String, String)>,
    findings: Vec<Incompatibility>,
}

impl Check {
    fn report(&mut self, rule: Rule, path: &str) {
        self.findings.push(Incompatibility::new(rule, path));
    }

    fn enqueue(&mut self, reader: MessageDescriptor, writer: MessageDescriptor) {
        if self.seen.insert((reader.full_name().to_owned(), writer.full_name().to_owned())) {
            self.queue.push_back((reader, writer));
        }
    }

    fn match_messages(
        &mut self,
        read: impl Iterator<Item = MessageDescriptor>,
        written: impl Iterator<Item = MessageDescriptor>,
    ) {
        let mut read: BTreeMap<_, _> = read.map(|it| (it.name().to_owned(), it)).collect();
        for writer in written.filter(|message| !message.is_map_entry()) {
            match read.remove(writer.name()) {
                Some(reader) => self.enqueue(reader, writer),
                None => self.report(MESSAGE_REMOVED, writer.full_name()),
            }
        }
    }

    fn fields(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for read in reader.fields() {
            match writer.get_field(read.number()) {
                Some(written) => self.field(&read, &written),
                None if read.is_required() => self.report(REQUIRED_ADDED, read.full_name()),
                None => {}
            }
        }
        for written in writer.fields().filter(FieldDescriptor::is_required) {
            if reader.get_field(written.number()).is_none() {
                self.report(REQUIRED_REMOVED, written.full_name());
            }
        }
    }

    fn field(&mut self, read: &FieldDescriptor, written: &FieldDescriptor) {
        let rule = match (read.kind(), written.kind()) {
            _ if read.is_map() != written.is_map() => KIND,
            (Kind::Message(_), Kind::Message(_))
                if self.has_edition && read.is_group() != written.is_group() =>
            {
                MESSAGE_ENCODING
            }
            (Kind::Message(reader), Kind::Message(writer)) => {
                if read.is_map() || local_name(&reader) == local_name(&writer) {
                    return self.enqueue(reader, writer);
                }
                NAMED_TYPE
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => KIND,
            (reader, writer) if encoding(&reader) != encoding(&writer) => SCALAR_KIND,
            (Kind::String | Kind::Bytes, _) => return,
            _ if written.is_required() && has_no_label(read) => return,
            _ if has_no_label(written) && read.is_list() => return,
            _ if read.cardinality() != written.cardinality() => NUMERIC_LABEL,
            _ => return,
        };
        self.report(rule, read.full_name());
    }

    fn oneofs(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let names: BTreeSet<String> = reader.oneofs().map(|it| it.name().to_owned()).collect();
        for oneof in writer.oneofs() {
            let (kept, removed): (Vec<_>, Vec<_>) =
                oneof.fields().partition(|field| reader.get_field(field.number()).is_some());
            // A oneof may be removed as a whole, or dissolved. One that is only renamed may not shrink.
            let is_in_oneof = |it: &FieldDescriptor| {
                reader.get_field(it.number()).is_some_and(|it| it.containing_oneof().is_some())
            };
            if names.contains(oneof.name()) || kept.iter().any(is_in_oneof) {
                removed.iter().for_each(|it| self.report(ONEOF_FIELD_REMOVED, it.full_name()));
            }
        }
        for oneof in reader.oneofs() {
            let (mut plain, mut oneofs) = (0, BTreeSet::new());
            for written in oneof.fields().filter_map(|field| writer.get_field(field.number())) {
                match written.containing_oneof() {
                    Some(oneof) => oneofs.extend([oneof.name().to_owned()]),
                    None => plain += 1,
                }
            }
            if plain + oneofs.len() > 1 {
                let rule = if plain > 1 { MOVED_TOGETHER } else { MOVED_TO_EXISTING };
                self.report(rule, oneof.full_name());
            }
        }
    }
}

/// Confluent's registry compares labels only if both are written. That is followed here wherever
/// the reader can read every record.
fn has_no_label(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Optional
        && !field.field_descriptor_proto().proto3_optional()
}

fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn encoding(kind: &Kind) -> usize {
    ENCODINGS.iter().position(|group| group.contains(kind)).unwrap_or(0)
}
