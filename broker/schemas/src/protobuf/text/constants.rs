//! Parses options and their values.

use super::strings::string_literal;
use super::tokens::{Token, Tokens};
use crate::error::SchemaError;
use crate::limits::NAME_BYTES_MAX;
use crate::protobuf::ast::{Constant, Setting};

/// The rest of an `option` statement.
pub(super) fn statement(tokens: &mut Tokens<'_>) -> Result<Setting, SchemaError> {
    let setting = setting(tokens)?;
    tokens.expect(";").map(|()| setting)
}

/// The options in square brackets, if there are any.
pub(super) fn list(tokens: &mut Tokens<'_>) -> Result<Vec<Setting>, SchemaError> {
    let mut settings = Vec::new();
    if tokens.accept("[")? {
        settings.push(setting(tokens)?);
        while tokens.accept(",")? {
            settings.push(setting(tokens)?);
        }
        tokens.expect("]")?;
    }
    Ok(settings)
}

fn setting(tokens: &mut Tokens<'_>) -> Result<Setting, SchemaError> {
    let (mut path, mut name_bytes) = (Vec::new(), 0);
    while path.is_empty() || tokens.accept(".")? {
        let part = if tokens.accept("(")? {
            let name = tokens.dotted_name()?;
            tokens.expect(")").map(|()| format!("({name})"))?
        } else {
            tokens.identifier()?
        };
        name_bytes += part.len() + usize::from(!path.is_empty());
        SchemaError::check("the length of a name", name_bytes, NAME_BYTES_MAX)?;
        path.push(part);
    }
    tokens.expect("=")?;
    let value = if tokens.accept("{")? { aggregate(tokens)? } else { scalar(tokens)? };
    Ok(Setting { path, value })
}

pub(in crate::protobuf) fn scalar(tokens: &mut Tokens<'_>) -> Result<Constant, SchemaError> {
    if let Token::Text(_) = tokens.peek() {
        return tokens.bytes().map(Constant::Text);
    }
    let sign = if tokens.accept("-")? { "-" } else { "" };
    let word = match *tokens.peek() {
        Token::Integer(number) => tokens.advance().map(|_| number.to_string())?,
        Token::Float(number) => tokens.advance().map(|_| format!("{number:?}"))?,
        _ => tokens.identifier()?,
    };
    Ok(Constant::Word(format!("{sign}{word}")))
}

/// The tokens up to the closing brace. They are kept and not printed from their meaning, because a
/// node of an earlier release finds a schema only by the same tokens.
fn aggregate(tokens: &mut Tokens<'_>) -> Result<Constant, SchemaError> {
    let (mut text, mut depth, mut previous) = (String::new(), 0usize, String::new());
    loop {
        let part = match tokens.peek() {
            Token::Word("}") if depth == 0 => {
                return tokens.advance().map(|_| Constant::Aggregate(text));
            }
            Token::End => return Err(tokens.expected("'}'")),
            Token::Word(word) => (*word).to_owned(),
            Token::Integer(number) => number.to_string(),
            Token::Float(number) => format!("{number:?}"),
            Token::Text(bytes) => string_literal(bytes),
        };
        depth = depth + usize::from(part == "{") - usize::from(part == "}");
        if needs_space(&previous, &part) {
            text.push(' ');
        }
        text += &part;
        previous = part;
        tokens.advance()?;
    }
}

/// Java's parser allows no space in a negative number or a qualified name.
fn needs_space(before: &str, after: &str) -> bool {
    let is_name = |part: &str| part.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    match (before, after) {
        ("" | "-", _) => false,
        ("." | "/", name) | (name, "." | "/") => !is_name(name),
        _ => true,
    }
}

/// The rest of a key in square brackets: the name of an extension, or the URL of a type.
pub(in crate::protobuf) fn bracketed_name(tokens: &mut Tokens<'_>) -> Result<String, SchemaError> {
    let mut name = tokens.dotted_name()?;
    while tokens.accept("/")? {
        name.push('/');
        name += &tokens.dotted_name()?;
    }
    tokens.expect("]").map(|()| name)
}
