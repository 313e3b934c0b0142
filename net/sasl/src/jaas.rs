//! JAAS configuration: the value of `sasl.jaas.config`, and files of named login contexts.
//!
//! ```text
//! KafkaServer {
//!     org.example.LoginModule required name="value" other=word;
//! };
//! ```
//!
//! Errors give a line number and never quote the text, which contains passwords.

use std::collections::BTreeMap;

use crate::Mechanism;

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A login module with its options.
#[derive(Clone, PartialEq, Eq)]
pub struct Module {
    pub class: String,
    pub options: BTreeMap<String, String>,
}

impl Module {
    /// Whether this is the module of `mechanism`, in any Java package.
    pub fn is_for(&self, mechanism: Mechanism) -> bool {
        self.class.rsplit('.').next() == Some(mechanism.login_module())
    }

    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// The names and passwords in the `user_<name>` options.
    pub fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        let options = self.options.iter();
        options.filter_map(|(name, value)| Some((name.strip_prefix("user_")?, value.as_str())))
    }

    /// Replaces `${name}` in the values by system properties, as Java does for a JAAS file.
    pub fn expand(
        mut self,
        properties: &BTreeMap<String, String>,
    ) -> Result<Module, UnsetProperty> {
        for (option, value) in self.options.iter_mut().filter(|(_, value)| !value.is_empty()) {
            let expanded = expand(value, properties).filter(|text| !text.is_empty());
            *value = expanded.ok_or_else(|| UnsetProperty { option: option.clone() })?;
        }
        Ok(self)
    }
}

/// `${/}` is the path separator; `${{...}}` and a `${` without an end are plain text.
fn expand(mut rest: &str, properties: &BTreeMap<String, String>) -> Option<String> {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once("${") {
        let is_literal = after.starts_with('{');
        let Some((name, after)) = after.split_once(if is_literal { "}}" } else { "}" }) else {
            break;
        };
        text.push_str(before);
        match name {
            _ if is_literal => text.extend(["${", name, "}}"]),
            "/" => text.push('/'),
            _ => text.push_str(properties.get(name)?),
        }
        rest = after;
    }
    Some(text + rest)
}

/// A placeholder without a value. It is not quoted, because it may be part of a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the option {option} names a system property that is unset or empty")]
pub struct UnsetProperty {
    pub option: String,
}

/// Invalid JAAS syntax.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid JAAS syntax on line {line}: expected {expected}")]
pub struct SyntaxError {
    pub line: usize,
    pub expected: &'static str,
}

/// Parses the value of `sasl.jaas.config`: one or more modules.
pub fn parse_modules(text: &str) -> Result<Vec<Module>, SyntaxError> {
    let mut parser = Parser { text, rest: text };
    let mut modules = vec![parser.module()?];
    while !parser.skip_blanks().is_empty() {
        modules.push(parser.module()?);
    }
    Ok(modules)
}

/// Parses a JAAS file into its login contexts.
pub fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<Module>>, SyntaxError> {
    let (mut parser, mut contexts) = (Parser { text, rest: text }, BTreeMap::new());
    while !parser.skip_blanks().is_empty() {
        let name = parser.word("the name of a login context")?;
        parser.expect('{', "`{`")?;
        let mut modules = Vec::new();
        while !parser.take('}') {
            modules.push(parser.module()?);
        }
        parser.expect(';', "`;` after `}`")?;
        contexts.insert(name, modules);
    }
    Ok(contexts)
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Parser<'_> {
    fn module(&mut self) -> Result<Module, SyntaxError> {
        const FLAG: &str = "required, requisite, sufficient or optional";
        let class = self.word("the class of a login module")?;
        if !CONTROL_FLAGS.contains(&self.word(FLAG)?.to_lowercase().as_str()) {
            return Err(self.error(FLAG));
        }
        let mut options = BTreeMap::new();
        while !self.take(';') {
            let name = self.word("an option, or `;` after the last one")?;
            self.expect('=', "`=` after the name of an option")?;
            options.insert(name, self.word("the value of an option")?);
        }
        Ok(Module { class, options })
    }

    /// Skips white space and comments, and returns the remaining text.
    fn skip_blanks(&mut self) -> &str {
        loop {
            self.rest = self.rest.trim_start();
            let (comment, end) = match self.rest.split_at_checked(2) {
                Some(("//", comment)) => (comment, "\n"),
                Some(("/*", comment)) => (comment, "*/"),
                _ => return self.rest,
            };
            self.rest = comment.split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    fn take(&mut self, wanted: char) -> bool {
        self.skip_blanks();
        self.rest.strip_prefix(wanted).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, wanted: char, expected: &'static str) -> Result<(), SyntaxError> {
        if self.take(wanted) { Ok(()) } else { Err(self.error(expected)) }
    }

    /// A bare word, or a quoted string with backslash escapes.
    fn word(&mut self, expected: &'static str) -> Result<String, SyntaxError> {
        if let Some(quote) = ['"', '\''].into_iter().find(|quote| self.take(*quote)) {
            return self.quoted(quote);
        }
        let is_end = |c: char| c.is_whitespace() || "=;{}\"'".contains(c);
        let (word, rest) = self.rest.split_at(self.rest.find(is_end).unwrap_or(self.rest.len()));
        self.rest = rest;
        if word.is_empty() { Err(self.error(expected)) } else { Ok(word.to_owned()) }
    }

    fn quoted(&mut self, quote: char) -> Result<String, SyntaxError> {
        let (mut chars, mut word) = (self.rest.chars(), String::new());
        loop {
            word.push(match chars.next() {
                Some(c) if c == quote => break,
                Some('\\') => match chars.next() {
                    Some('n') => '\n',
                    Some('r') => '\r',
                    Some('t') => '\t',
                    Some(c) => c,
                    None => continue,
                },
                None | Some('\n') => return Err(self.error("a closing quote")),
                Some(c) => c,
            });
        }
        self.rest = chars.as_str();
        Ok(word)
    }

    fn error(&self, expected: &'static str) -> SyntaxError {
        let read = &self.text[..self.text.len() - self.rest.len()];
        SyntaxError { line: 1 + read.matches('\n').count(), expected }
    }
}
