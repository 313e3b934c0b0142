//! The features that decide how a field is encoded. In editions an element inherits them from the
//! one that encloses it; proto2 and proto3 are fixed sets of them.

use super::ast::{Setting, Syntax};
use super::options::{Literal, entry_of};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Presence {
    Explicit,
    /// The zero value is not written, and is the same as no value.
    Implicit,
    Required,
}

#[derive(Clone, Copy)]
pub(super) struct Features {
    pub syntax: Syntax,
    pub presence: Presence,
    pub is_packed: bool,
    /// Messages are encoded as groups.
    pub is_delimited: bool,
    pub is_enum_open: bool,
}

impl Features {
    pub(super) fn of(syntax: Syntax) -> Features {
        let is_modern = syntax != Syntax::Proto2;
        let presence =
            if syntax == Syntax::Proto3 { Presence::Implicit } else { Presence::Explicit };
        Features {
            syntax,
            presence,
            is_packed: is_modern,
            is_delimited: false,
            is_enum_open: is_modern,
        }
    }

    /// The features of an enclosed element that has these options.
    pub(super) fn with(mut self, options: &[Setting]) -> Features {
        let is_feature = |it: &&Setting| self.syntax.is_edition() && it.path[0] == "features";
        let values: Vec<_> = options.iter().filter(is_feature).map(|it| entry_of(it).1).collect();
        for (name, value) in values.iter().flat_map(Literal::entries) {
            let Literal::Word(value) = value else { continue };
            match (&**name, &**value) {
                ("field_presence", "IMPLICIT" | "2") => self.presence = Presence::Implicit,
                ("field_presence", "LEGACY_REQUIRED" | "3") => self.presence = Presence::Required,
                ("field_presence", _) => self.presence = Presence::Explicit,
                ("enum_type", value) => self.is_enum_open = matches!(value, "OPEN" | "1"),
                ("repeated_field_encoding", it) => self.is_packed = matches!(it, "PACKED" | "1"),
                ("message_encoding", it) => self.is_delimited = matches!(it, "DELIMITED" | "2"),
                _ => {}
            }
        }
        self
    }
}
