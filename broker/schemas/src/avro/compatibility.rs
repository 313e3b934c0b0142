//! Whether one Avro schema reads the data of another. Source: "Schema Resolution" in the Avro
//! specification.
//!
//! Each pair of types is compared once, from a queue, so recursive types need no recursion.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::types::{Avro, Field, Kind, Type, TypeId, split_name};
use crate::error::SchemaError;
use crate::incompatibility::{Budget, FINDINGS_MAX, Incompatibility, Rule};

/// A writer's type and the other types that can read it.
const PROMOTIONS: [(&str, &[&str]); 5] = [
    ("int", &["long", "float", "double"]),
    ("long", &["float", "double"]),
    ("float", &["double"]),
    ("string", &["bytes"]),
    ("bytes", &["string"]),
];

const TYPE_MISMATCH: Rule = ("TYPE_MISMATCH", "the type in {reader} cannot read that in {writer}");
const NAME_MISMATCH: Rule =
    ("NAME_MISMATCH", "the type has another name in {reader}, and no alias for that in {writer}");
const FIXED_SIZE: Rule = ("FIXED_SIZE_MISMATCH", "the size of the fixed type differs");
const ENUM_SYMBOLS: Rule =
    ("MISSING_ENUM_SYMBOLS", "{reader} lacks this symbol of {writer}, and has no enum default");
const FIELD_DEFAULT: Rule = (
    "READER_FIELD_MISSING_DEFAULT_VALUE",
    "the field has no default value in {reader} and is missing in {writer}",
);
const UNION_BRANCH: Rule =
    ("MISSING_UNION_BRANCH", "the union in {reader} has no branch for a type in {writer}");

pub(crate) fn check(
    reader: &Avro,
    writer: &Avro,
    budget: &mut Budget,
) -> Result<Vec<Incompatibility>, SchemaError> {
    let (queue, seen, findings) = Default::default();
    let mut check = Check { reader, writer, queue, seen, findings };
    check.enqueue(reader.root, writer.root, (&reader.types[reader.root].name, None));
    while let Some((reader, writer, place)) = check.queue.pop_front()
        && check.findings.len() < FINDINGS_MAX
    {
        budget.spend(size(&check.reader.types[reader]) + size(&check.writer.types[writer]))?;
        check.compare(reader, writer, place);
    }
    Ok(check.findings)
}

/// A type, and one of its fields or symbols.
type Place<'a> = (&'a str, Option<&'a str>);

struct Check<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    queue: VecDeque<(TypeId, TypeId, Place<'a>)>,
    seen: BTreeSet<(TypeId, TypeId)>,
    findings: Vec<Incompatibility>,
}

impl<'a> Check<'a> {
    fn enqueue(&mut self, reader: TypeId, writer: TypeId, place: Place<'a>) {
        if self.seen.insert((reader, writer)) {
            self.queue.push_back((reader, writer, place));
        }
    }

    fn report(&mut self, rule: Rule, (name, member): Place<'_>) {
        let path = member.map_or_else(|| name.to_owned(), |member| format!("{name}.{member}"));
        self.findings.push(Incompatibility::new(rule, path));
    }

    fn compare(&mut self, reader_id: TypeId, writer_id: TypeId, place: Place<'a>) {
        let (reader, writer) = (&self.reader.types[reader_id], &self.writer.types[writer_id]);
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                branches.iter().for_each(|branch| self.enqueue(reader_id, *branch, place));
            }
            (Kind::Union(branches), _) => {
                let branches = branches.iter().map(|id| (*id, &self.reader.types[*id]));
                let exact = branches.clone().find(|(_, branch)| branch.name == writer.name);
                match exact.or_else(|| branches.clone().find(|(_, it)| matches(it, writer))) {
                    Some((branch, _)) => self.enqueue(branch, writer_id, place),
                    None => self.report(UNION_BRANCH, place),
                }
            }
            _ if !matches(reader, writer) => {
                let is_renamed = reader.is_named() && is_same_kind(reader, writer);
                self.report(if is_renamed { NAME_MISMATCH } else { TYPE_MISMATCH }, place);
            }
            (Kind::Array(read), Kind::Array(written)) | (Kind::Map(read), Kind::Map(written)) => {
                self.enqueue(*read, *written, place);
            }
            (Kind::Fixed(read), Kind::Fixed(written)) if read != written => {
                self.report(FIXED_SIZE, place);
            }
            (Kind::Enum(read), Kind::Enum(written)) if reader.default_symbol().is_none() => {
                let known: BTreeSet<&String> = read.iter().collect();
                if let Some(symbol) = written.iter().find(|symbol| !known.contains(symbol)) {
                    self.report(ENUM_SYMBOLS, (&reader.name, Some(symbol)));
                }
            }
            (Kind::Record(read), Kind::Record(written)) => self.fields(&reader.name, read, written),
            _ => {}
        }
    }

    fn fields(&mut self, record: &'a str, read: &'a [Field], written: &[Field]) {
        let written: BTreeMap<_, _> = written.iter().map(|it| (&it.name, it.type_id)).collect();
        for field in read {
            let place = (record, Some(field.name.as_str()));
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            match names.find_map(|name| written.get(name)) {
                Some(written) => self.enqueue(field.type_id, *written, place),
                None if field.default().is_none() => self.report(FIELD_DEFAULT, place),
                None => {}
            }
        }
    }
}

/// Whether the reader's type applies to the writer's, without looking inside them.
fn matches(reader: &Type, writer: &Type) -> bool {
    if reader.is_named() || writer.is_named() {
        let is_same_name = split_name(&reader.name).1 == split_name(&writer.name).1;
        return is_same_kind(reader, writer)
            && (is_same_name || reader.aliases.contains(&writer.name));
    }
    let promotes =
        |(from, to): &(&str, &[&str])| *from == writer.name && to.contains(&&*reader.name);
    reader.name == writer.name || PROMOTIONS.iter().any(promotes)
}

fn is_same_kind(reader: &Type, writer: &Type) -> bool {
    std::mem::discriminant(&reader.kind) == std::mem::discriminant(&writer.kind)
}

fn size(it: &Type) -> usize {
    let members = match &it.kind {
        Kind::Record(fields) => fields.iter().map(|field| 1 + field.aliases.len()).sum(),
        Kind::Enum(symbols) => symbols.len(),
        Kind::Union(branches) => branches.len(),
        _ => 0,
    };
    1 + it.aliases.len() + members
}
