//! The value of an option as a tree, in which the spellings of Protobuf's text format are equal:
//! with or without separators, and a list or a repeated key.

use crate::error::SchemaError;
use crate::limits::PROTOBUF_DEPTH_MAX;
use crate::protobuf::ast::{Constant, Setting};
use crate::protobuf::text::{Token, Tokens, bracketed_name, scalar, string_literal};

/// Each item of a list has a copy of its key.
const LIST_KEY_BYTES_MAX: usize = 128;

/// A key and its value. The key of an extension is in square brackets.
pub(in crate::protobuf) type Entry = (String, Literal);

#[derive(Clone)]
pub(in crate::protobuf) enum Literal {
    Word(String),
    Text(Vec<u8>),
    /// A list is one entry for each of its items.
    Message(Vec<Entry>),
    /// Tokens in braces that are not in the text format.
    Malformed(String),
}

/// The option as an entry of its options message: `a.b = 1` is `a { b: 1 }`. A name that is longer
/// than the limit on nesting is one key.
pub(in crate::protobuf) fn entry_of(setting: &Setting) -> Entry {
    let value = Literal::of(setting.value.clone());
    match &setting.path[..] {
        [first, rest @ ..] if rest.len() < PROTOBUF_DEPTH_MAX => {
            let key = |part: &String| part.replace('(', "[").replace(')', "]");
            let nest = |value, part| Literal::Message(vec![(key(part), value)]);
            (key(first), rest.iter().rfold(value, nest))
        }
        parts => (parts.join("."), value),
    }
}

impl Literal {
    fn of(constant: Constant) -> Literal {
        match constant {
            Constant::Word(word) => Literal::Word(word),
            Constant::Text(bytes) => Literal::Text(bytes),
            Constant::Aggregate(text) => {
                let parsed = Tokens::new(&text).and_then(|mut it| entries(&mut it, Token::End));
                parsed.map_or(Literal::Malformed(text), Literal::Message)
            }
        }
    }

    /// Empty unless it is a message.
    pub(in crate::protobuf) fn entries(&self) -> &[Entry] {
        if let Literal::Message(entries) = self { entries } else { &[] }
    }

    /// For a message, the text between its braces.
    pub(super) fn to_text(&self) -> String {
        match self {
            Literal::Word(text) | Literal::Malformed(text) => text.clone(),
            Literal::Text(bytes) => string_literal(bytes),
            Literal::Message(entries) => {
                let texts = entries.iter().map(|(key, value)| match value {
                    Literal::Word(_) | Literal::Text(_) => format!("{key}: {}", value.to_text()),
                    _ => format!("{key}: {{ {} }}", value.to_text()),
                });
                texts.collect::<Vec<_>>().join(", ")
            }
        }
    }

    /// Java's parser reads each escaped byte of a string as a character, and prints it so. This
    /// undoes that.
    pub(super) fn narrow_strings(&mut self) {
        match self {
            Literal::Text(bytes) => {
                let narrow = |text: &str| text.chars().map(|c| u8::try_from(c).ok()).collect();
                let narrowed: Option<Vec<u8>> = std::str::from_utf8(bytes).ok().and_then(narrow);
                if let Some(narrowed) = narrowed.filter(|it| std::str::from_utf8(it).is_ok()) {
                    *bytes = narrowed;
                }
            }
            Literal::Message(entries) => entries.iter_mut().for_each(|it| it.1.narrow_strings()),
            Literal::Word(_) | Literal::Malformed(_) => {}
        }
    }
}

/// Orders entries by key, at every depth. The values of one key keep their order.
pub(super) fn sort_keys(entries: &mut [Entry]) {
    entries.sort_by(|a, b| a.0.cmp(&b.0));
    for (_, value) in entries {
        if let Literal::Message(entries) = value {
            sort_keys(entries);
        }
    }
}

fn entries(tokens: &mut Tokens<'_>, end: Token<'_>) -> Result<Vec<Entry>, SchemaError> {
    let mut entries = Vec::new();
    while *tokens.peek() != end {
        let key = match tokens.peek().clone() {
            // A field of a descriptor's option that its type does not define.
            Token::Integer(number) => tokens.advance().map(|_| number.to_string())?,
            _ if tokens.accept("[")? => format!("[{}]", bracketed_name(tokens)?),
            _ => tokens.identifier()?,
        };
        tokens.accept(":")?;
        if tokens.accept("[")? {
            SchemaError::check("the length of a list's name", key.len(), LIST_KEY_BYTES_MAX)?;
            while !tokens.accept("]")? {
                entries.push((key.clone(), value(tokens)?));
                tokens.accept(",")?;
            }
        } else {
            entries.push((key, value(tokens)?));
        }
        if !tokens.accept(",")? {
            tokens.accept(";")?;
        }
    }
    tokens.advance().map(|_| entries)
}

fn value(tokens: &mut Tokens<'_>) -> Result<Literal, SchemaError> {
    for (open, close) in [("{", "}"), ("<", ">")] {
        if tokens.accept(open)? {
            return entries(tokens, Token::Word(close)).map(Literal::Message);
        }
    }
    scalar(tokens).map(Literal::of)
}
