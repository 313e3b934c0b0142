//! Whether the id of a stored schema is right for the records of a submitted one.
//!
//! A record names a nested message by its index. A reader of descriptors counts the entry types of
//! maps, and so does `protoc`; Java counts only the `message` blocks of the text. A text in which
//! a `map<K, V>` or a group precedes a block is therefore *ambiguous*.

use serde::{Deserialize, Serialize};

use super::ast::{Form, Message};
use super::compile::{Origin, Protobuf, compile_text};
use super::text::{Style, print};
use crate::error::SchemaError;
use crate::schema::Dependency;

/// How well the message indexes of a stored schema fit a submitted one with the same identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexMatch {
    /// Records would be read as another type.
    Different,
    /// Readers in the sender's language get the right type, or the stored order is unknown. That is
    /// enough for a lookup, which has no alternative. A registration needs a new version.
    LookupOnly,
    /// No other version would serve any reader better.
    Exact,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Counting {
    AsProtoc,
    AsJava,
}

impl Counting {
    /// The messages of `scope` that have an index.
    pub(super) fn messages(self, scope: &Message) -> impl Iterator<Item = &Message> {
        let is_block = |it: &Message| matches!(it.form, Form::Block | Form::SpelledMap);
        scope.messages.iter().filter(move |it| self == Counting::AsProtoc || is_block(it))
    }

    /// The index of each message that a record can have as its type, depth first.
    fn indexes(self, scope: &Message) -> Vec<usize> {
        let blocks = self.messages(scope).enumerate().filter(|(_, it)| it.form == Form::Block);
        blocks.flat_map(|(index, it)| std::iter::once(index).chain(self.indexes(it))).collect()
    }
}

pub(crate) fn has_ambiguous_indexes(schema: &Protobuf) -> bool {
    let root = &schema.written.root;
    Counting::AsProtoc.indexes(root) != Counting::AsJava.indexes(root)
}

/// `keeps_order` is false if `stored` may come from a release that printed every map before the
/// nested messages. If such a text is ambiguous, the submitted order is lost, and every order that
/// it may have had must still find it.
pub(crate) fn index_match(
    submitted: &Protobuf,
    stored: &Protobuf,
    keeps_order: bool,
) -> IndexMatch {
    let [as_protoc, as_java] = [Counting::AsProtoc, Counting::AsJava]
        .map(|it| it.indexes(&submitted.written.root) == it.indexes(&stored.written.root));
    let is_lost = !keeps_order && has_ambiguous_indexes(stored);
    let suits_own_readers =
        if submitted.origin == Origin::Descriptor { as_protoc } else { as_java };
    if as_protoc && as_java || submitted.origin == Origin::File && (as_protoc || is_lost) {
        IndexMatch::Exact
    } else if suits_own_readers || is_lost {
        IndexMatch::LookupOnly
    } else {
        IndexMatch::Different
    }
}

/// When it asks for normalization, Java's serializer does not count the entry types that its own
/// text spells out. With those last, every reader agrees with it.
pub(crate) fn renumbered(
    schema: Protobuf,
    dependencies: &[Dependency],
) -> Result<Protobuf, SchemaError> {
    let Protobuf { mut written, origin: origin @ Origin::JavaClass, .. } = schema else {
        return Ok(schema);
    };
    move_spelled_maps_last(&mut written.root);
    Ok(Protobuf { origin, ..compile_text(&print(&written, Style::AsWritten), dependencies)? })
}

fn move_spelled_maps_last(scope: &mut Message) {
    let mut messages: Vec<_> = std::mem::take(&mut scope.messages).into_iter().zip(0..).collect();
    messages.sort_by_key(|(it, _)| it.form == Form::SpelledMap);
    let mut places = vec![0; messages.len()];
    for (mut message, index) in messages {
        move_spelled_maps_last(&mut message);
        places[index] = scope.messages.len();
        scope.messages.push(message);
    }
    for field in scope.fields.iter_mut().chain(&mut scope.extensions) {
        field.declares = field.declares.map(|index| places[index]);
    }
}
