//! Contexts: groups of subjects that have their own ids, config and mode.
//!
//! The subject `s` of the context `.a` is named `:.a:s`, and that of the default context `s`. As
//! the scope of a config or mode, `:.a:` is the whole context.

use std::borrow::Cow;

const DEFAULT_PREFIX: &str = ":.:";

/// A context, by its name with the leading dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Context<'a>(pub &'a str);

impl<'a> Context<'a> {
    pub const DEFAULT: Context<'static> = Context(".");
    /// It has no subjects. All contexts inherit its config and mode.
    pub const GLOBAL: Context<'static> = Context(".__GLOBAL");

    /// The context of a subject, and its name in that context.
    pub fn split(subject: &'a str) -> (Context<'a>, &'a str) {
        if !subject.starts_with(":.") {
            return (Context::DEFAULT, subject);
        }
        let (context, name) = subject[1..].split_once(':').unwrap_or((&subject[1..], ""));
        (Context(context), name)
    }

    pub fn of(subject: &'a str) -> Context<'a> {
        Context::split(subject).0
    }

    pub fn is_default(self) -> bool {
        self == Context::DEFAULT
    }

    /// The subject with this name in the context.
    pub fn subject(self, name: &str) -> Cow<'_, str> {
        if self.is_default() { name.into() } else { format!(":{}:{name}", self.0).into() }
    }

    /// The scope of the context's config and mode.
    pub fn scope(self) -> Option<String> {
        (!self.is_default()).then(|| self.subject("").into_owned())
    }

    /// The subject that a reference or an alias in this context stands for. As in Confluent's
    /// clients, which resolve references themselves, no name leads back to the default context.
    pub fn resolve(self, name: &str) -> Cow<'_, str> {
        match name.strip_prefix(DEFAULT_PREFIX) {
            Some(name) if self.is_default() => name.into(),
            None if !Context::of(name).is_default() => name.into(),
            _ => self.subject(name),
        }
    }
}
