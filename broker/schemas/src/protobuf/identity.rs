//! The text by which a schema is found: its descriptor, in an order that no printer changes.
//!
//! Options count by their values. The position of a map's entry type among the nested messages does
//! not count here; `indexes` compares that.

use std::collections::BTreeMap;

use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::ast::{Constant, Field, Form, Message, Reserved};
use super::compile::Protobuf;
use super::descriptor;
use super::options::Interpreter;

/// With `normalize`, the order of imports, fields, enum values and ranges does not count either.
pub(crate) fn identity(schema: &Protobuf, normalize: bool) -> String {
    let mut file = schema.qualified();
    // Java prints the public imports after the others.
    file.imports.sort_by_key(|(kind, _)| *kind);
    if normalize {
        file.imports.sort();
        file.imports.dedup();
    }
    canonicalize(&mut file.root, normalize);
    let options = Interpreter { pool: schema.resolved.parent_pool(), is_canonical: true };
    descriptor::to_base64(&file, &options)
}

fn canonicalize(scope: &mut Message, normalize: bool) {
    if normalize {
        sort(scope);
    }
    // Java prints the groups after the other fields.
    scope.fields.sort_by_key(|field| (field.oneof, field.kind == Some(Type::Group)));
    // Java joins all extensions of one message.
    let mut ranks = BTreeMap::new();
    for (rank, field) in scope.extensions.iter().enumerate() {
        ranks.entry(field.extendee.clone()).or_insert(rank);
    }
    scope.extensions.sort_by_key(|it| (ranks[&it.extendee], if normalize { it.number } else { 0 }));
    scope.fields.iter_mut().chain(&mut scope.extensions).for_each(canonicalize_field);
    scope.messages.sort_by_cached_key(|it| (it.form != Form::Block).then(|| it.name.clone()));
    scope.messages.iter_mut().for_each(|it| canonicalize(it, normalize));
}

fn canonicalize_field(field: &mut Field) {
    field.declares = None;
    // `protoc` rounds the default to the field's type.
    if let (Some(Type::Float), Some(Constant::Word(word))) = (field.kind, &mut field.default)
        && let Ok(number) = word.parse::<f64>()
    {
        *word = (number as f32).to_string();
    }
}

fn sort(scope: &mut Message) {
    let sort_reserved = |it: &mut Reserved| {
        it.ranges.sort_unstable();
        it.names.sort_unstable();
    };
    sort_reserved(&mut scope.reserved);
    scope.extension_ranges.sort_by_key(|(range, _)| *range);
    for it in &mut scope.enums {
        sort_reserved(&mut it.reserved);
        // The first value is the default.
        it.values.get_mut(1..).unwrap_or_default().sort_by_key(|value| value.number);
    }
    scope.fields.sort_by_key(|field| field.number);
    // Each oneof takes its place by its lowest field number.
    let (mut written, mut places) = (std::mem::take(&mut scope.oneofs), BTreeMap::new());
    for index in scope.fields.iter_mut().filter_map(|field| field.oneof.as_mut()) {
        *index = *places.entry(*index).or_insert_with(|| {
            scope.oneofs.push(std::mem::take(&mut written[*index]));
            scope.oneofs.len() - 1
        });
    }
}
