//! The order in which the declarations of a scope are printed.
//!
//! A record names its message by index, and readers count in two ways: `protoc` counts every nested
//! type, while Java counts the `message` blocks of the text. The order keeps both counts for every
//! block. So a block stays on its side of each map or group field, and an entry type that was
//! spelled out remains so if a block follows it. Other entry types are printed as `map<K, V>`,
//! because `protoc` and Go's client reject the spelled form.

use std::collections::VecDeque;

use crate::protobuf::ast::{Field, Form, Message};

pub(super) enum Item<'a> {
    Field(&'a Field),
    /// The fields of one oneof.
    Oneof(Vec<&'a Field>),
    ExtensionRanges,
    Block(&'a Message),
    Enums,
    /// Consecutive extensions of one message.
    Extend(&'a [Field]),
}

pub(super) struct Layout<'a> {
    scope: &'a Message,
    /// The index after that of the last message that is neither an entry type nor a group.
    blocks_end: usize,
}

impl<'a> Layout<'a> {
    pub(super) fn of(scope: &'a Message) -> Layout<'a> {
        let last = scope.messages.iter().rposition(|it| it.form == Form::Block);
        Layout { scope, blocks_end: last.map_or(0, |index| index + 1) }
    }

    /// The type that is printed as part of `field`.
    pub(super) fn inline_type(&self, field: &Field) -> Option<&'a Message> {
        field.declares.filter(|index| !self.is_block(*index)).map(|it| &self.scope.messages[it])
    }

    fn is_block(&self, index: usize) -> bool {
        match self.scope.messages[index].form {
            Form::Block => true,
            Form::SpelledMap => index < self.blocks_end,
            Form::Map | Form::Group => false,
        }
    }

    /// With `sorts`, fields are ordered by number unless that would change the index of a group.
    pub(super) fn items(&self, sorts: bool) -> Vec<Item<'a>> {
        let usual = self.usual_order(sorts);
        let printed: Vec<usize> = usual.iter().flat_map(|it| self.inline_indexes(it)).collect();
        let declared = (0..self.scope.messages.len()).filter(|index| !self.is_block(*index));
        let is_group = |index: usize| self.scope.messages[index].form == Form::Group;
        let moves_group = declared.zip(printed).any(|(was, is)| was != is && is_group(is));
        self.with_blocks(if moves_group { self.declared_order() } else { usual })
    }

    fn usual_order(&self, sorts: bool) -> Vec<Item<'a>> {
        let mut fields: Vec<&Field> = self.scope.fields.iter().collect();
        fields.sort_by_key(|field| (field.oneof, if sorts { field.number } else { 0 }));
        let rest = [Item::ExtensionRanges, Item::Enums].into_iter().chain(self.extends());
        field_items(&fields).chain(rest).collect()
    }

    fn declared_order(&self) -> Vec<Item<'a>> {
        let (mut items, mut extends) = (Vec::new(), self.extends().peekable());
        let extensions = self.scope.extensions.iter().filter_map(|field| field.declares);
        let mut groups = extensions.peekable();
        for item in field_items(&self.scope.fields.iter().collect::<Vec<_>>()) {
            let first = self.inline_indexes(&item).first().copied();
            while groups.next_if(|group| Some(*group) < first).is_some() {
                while let Some(extend) = extends.next_if(|it| self.inline_indexes(it).is_empty()) {
                    items.push(extend);
                }
                items.extend(extends.next());
            }
            items.push(item);
        }
        items.into_iter().chain([Item::ExtensionRanges, Item::Enums]).chain(extends).collect()
    }

    /// Each group starts a new one, so that a block can be printed between any two.
    fn extends(&self) -> impl Iterator<Item = Item<'a>> {
        let continues = |a: &Field, b: &Field| a.extendee == b.extendee && b.declares.is_none();
        self.scope.extensions.chunk_by(continues).map(Item::Extend)
    }

    fn inline_indexes(&self, item: &Item<'a>) -> Vec<usize> {
        let fields = match item {
            Item::Field(field) => vec![*field],
            Item::Oneof(fields) => fields.clone(),
            Item::Extend(fields) => fields.iter().collect(),
            Item::ExtensionRanges | Item::Block(_) | Item::Enums => Vec::new(),
        };
        fields.iter().filter_map(|it| it.declares).filter(|it| !self.is_block(*it)).collect()
    }

    /// Inserts each block after as many inline types as it was declared after. Blocks follow the
    /// fields where they can.
    fn with_blocks(&self, items: Vec<Item<'a>>) -> Vec<Item<'a>> {
        let indexes = (0..self.scope.messages.len()).filter(|index| self.is_block(*index));
        let blocks = indexes.enumerate().map(|(rank, it)| (it - rank, &self.scope.messages[it]));
        let mut blocks: VecDeque<_> = blocks.collect();
        let has_inline_field = self.scope.fields.iter().any(|it| self.inline_type(it).is_some());
        let (mut all, mut inline_count) = (Vec::new(), 0);
        for item in items {
            let count = self.inline_indexes(&item).len();
            if count > 0 || matches!(item, Item::Enums) || all.is_empty() && has_inline_field {
                let due = blocks.partition_point(|(after, _)| *after <= inline_count);
                all.extend(blocks.drain(..due).map(|(_, block)| Item::Block(block)));
            }
            inline_count += count;
            all.push(item);
        }
        all.extend(blocks.into_iter().map(|(_, block)| Item::Block(block)));
        all
    }
}

fn field_items<'a>(fields: &[&'a Field]) -> impl Iterator<Item = Item<'a>> {
    let chunks = fields.chunk_by(|a, b| a.oneof.is_some() && a.oneof == b.oneof);
    chunks
        .map(|it| if it[0].oneof.is_some() { Item::Oneof(it.to_vec()) } else { Item::Field(it[0]) })
}
