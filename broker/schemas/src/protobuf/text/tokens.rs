//! Splits `.proto` text into tokens. It limits the nesting of brackets, and with that the recursion
//! of everything that reads them.

use std::fmt::Display;

use super::strings::{read_string, string_literal};
use crate::error::SchemaError;
use crate::limits::{NAME_BYTES_MAX, PROTOBUF_DEPTH_MAX, SCHEMA_BYTES_MAX};

#[derive(Clone, PartialEq)]
pub(in crate::protobuf) enum Token<'a> {
    /// An identifier or a punctuation mark.
    Word(&'a str),
    Integer(u64),
    Float(f64),
    Text(Vec<u8>),
    End,
}

#[derive(Clone)]
pub(in crate::protobuf) struct Tokens<'a> {
    text: &'a str,
    next: Token<'a>,
    /// Where `next` starts and ends.
    start: usize,
    end: usize,
    /// The open braces, square brackets and angle brackets. An option's value may close brackets
    /// that it has not opened, which must not make room for more braces.
    depths: [usize; 3],
    repeated_bytes: usize,
}

impl<'a> Tokens<'a> {
    pub fn new(text: &'a str) -> Result<Tokens<'a>, SchemaError> {
        let text = text.trim_start_matches('\u{feff}');
        let mut tokens =
            Tokens { text, next: Token::End, start: 0, end: 0, depths: [0; 3], repeated_bytes: 0 };
        tokens.advance()?;
        Ok(tokens)
    }

    pub fn peek(&self) -> &Token<'a> {
        &self.next
    }

    pub fn is_at(&self, word: &str) -> bool {
        self.next == Token::Word(word)
    }

    /// Whether the token after the next one is `word`.
    pub fn is_before(&self, word: &str) -> bool {
        let mut ahead = self.clone();
        ahead.advance().is_ok() && ahead.is_at(word)
    }

    /// Skips the next token if it is `word`.
    pub fn accept(&mut self, word: &str) -> Result<bool, SchemaError> {
        let is_found = self.is_at(word);
        if is_found {
            self.advance()?;
        }
        Ok(is_found)
    }

    pub fn expect(&mut self, word: &str) -> Result<(), SchemaError> {
        if self.accept(word)? { Ok(()) } else { Err(self.expected(format_args!("'{word}'"))) }
    }

    pub fn identifier(&mut self) -> Result<String, SchemaError> {
        match self.next {
            Token::Word(word) if word.bytes().all(is_name_byte) => {
                self.advance().map(|_| word.to_owned())
            }
            _ => Err(self.expected("a name")),
        }
    }

    /// Identifiers with dots between them, and perhaps one before them.
    pub fn dotted_name(&mut self) -> Result<String, SchemaError> {
        let mut name = String::from(if self.accept(".")? { "." } else { "" });
        loop {
            name += &self.identifier()?;
            SchemaError::check("the length of a name", name.len(), NAME_BYTES_MAX)?;
            if !self.accept(".")? {
                return Ok(name);
            }
            name.push('.');
        }
    }

    /// Adjacent literals are one string.
    pub fn bytes(&mut self) -> Result<Vec<u8>, SchemaError> {
        let Token::Text(_) = self.next else { return Err(self.expected("a string")) };
        let mut bytes = Vec::new();
        while let Token::Text(part) = &self.next {
            bytes.extend(part);
            self.advance()?;
        }
        Ok(bytes)
    }

    pub fn string(&mut self) -> Result<String, SchemaError> {
        String::from_utf8(self.bytes()?).map_err(|_| self.error("the string is not valid UTF-8"))
    }

    pub fn integer(&mut self, min: i32, max: i32) -> Result<i32, SchemaError> {
        let sign = if self.accept("-")? { -1 } else { 1 };
        let number = match self.next {
            Token::Integer(number) => i32::try_from(sign * i128::from(number)).ok(),
            _ => None,
        };
        match number.filter(|number| (min..=max).contains(number)) {
            Some(number) => self.advance().map(|_| number),
            None => Err(self.expected(format_args!("a number from {min} to {max}"))),
        }
    }

    /// The offset of the next token.
    pub fn offset(&self) -> usize {
        self.start
    }

    /// Accounts for the parser making `count` copies of the text since `offset`.
    pub fn repeat(&mut self, offset: usize, count: usize) -> Result<(), SchemaError> {
        let bytes = (self.start - offset).saturating_mul(count);
        self.repeated_bytes = self.repeated_bytes.saturating_add(bytes);
        let what = "the size of the options that several ranges share";
        SchemaError::check(what, self.repeated_bytes, SCHEMA_BYTES_MAX)
    }

    pub fn expected(&self, what: impl Display) -> SchemaError {
        let found = match &self.next {
            Token::End => "the end of the file".to_owned(),
            Token::Text(bytes) => string_literal(bytes),
            _ => format!("'{}'", &self.text[self.start..self.end]),
        };
        self.error(format_args!("expected {what}, but found {found}"))
    }

    pub fn error(&self, reason: impl Display) -> SchemaError {
        let before = &self.text[..self.start];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        SchemaError::invalid(format_args!("line {line}:{column}: {reason}"))
    }

    /// Returns the next token, and reads the one after it.
    pub fn advance(&mut self) -> Result<Token<'a>, SchemaError> {
        let rest = skip_blanks(&self.text[self.end..]);
        self.start = self.text.len() - rest.len();
        let (token, length) = read_token(rest).map_err(|reason| self.error(reason))?;
        self.end = self.start + length;
        let [braces, squares, angles] = &mut self.depths;
        match token {
            Token::Word("{") => *braces += 1,
            Token::Word("[") => *squares += 1,
            Token::Word("<") => *angles += 1,
            Token::Word("}") => *braces = braces.saturating_sub(1),
            Token::Word("]") => *squares = squares.saturating_sub(1),
            Token::Word(">") => *angles = angles.saturating_sub(1),
            Token::Word(_) => SchemaError::check("the length of a name", length, NAME_BYTES_MAX)?,
            _ => {}
        }
        SchemaError::check("the nesting depth", self.depths.iter().sum(), PROTOBUF_DEPTH_MAX)?;
        Ok(std::mem::replace(&mut self.next, token))
    }
}

/// Skips white space and comments. It stops at a comment that has no end.
fn skip_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start_matches([' ', '\t', '\n', '\r', '\x0b', '\x0c']);
        if text.starts_with("//") || text.starts_with('#') {
            text = text.split_once('\n').map_or("", |(_, rest)| rest);
        } else if let Some((_, rest)) = text.strip_prefix("/*").and_then(|it| it.split_once("*/")) {
            text = rest;
        } else {
            return text;
        }
    }
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

/// The token that `text` starts with, and its length.
fn read_token(text: &str) -> Result<(Token<'_>, usize), &'static str> {
    let word = |length| Ok((Token::Word(&text[..length]), length));
    match text.as_bytes() {
        [] => Ok((Token::End, 0)),
        [b'/', b'*', ..] => Err("expected the end of the comment"),
        [b'"' | b'\'', ..] => read_string(text.as_bytes()).map(|it| (Token::Text(it.0), it.1)),
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => read_number(text).ok_or("invalid number"),
        [first, ..] if is_name_byte(*first) => {
            word(text.bytes().take_while(|byte| is_name_byte(*byte)).count())
        }
        [first, ..] if first.is_ascii_punctuation() => word(1),
        _ => Err("invalid character"),
    }
}

fn read_number(text: &str) -> Option<(Token<'_>, usize)> {
    let is_hex = text.starts_with("0x") || text.starts_with("0X");
    let is_part = |(previous, byte): &(u8, u8)| match byte {
        b'+' | b'-' => !is_hex && matches!(previous, b'e' | b'E'),
        _ => *byte == b'.' || is_name_byte(*byte),
    };
    let length =
        std::iter::once(0).chain(text.bytes()).zip(text.bytes()).take_while(is_part).count();
    let number = &text[..length];
    let token = if is_hex {
        Token::Integer(u64::from_str_radix(&number[2..], 16).ok()?)
    } else if number.starts_with('0') && number.bytes().all(|byte| byte.is_ascii_digit()) {
        Token::Integer(u64::from_str_radix(number, 8).ok()?)
    } else if let Ok(integer) = number.parse() {
        Token::Integer(integer)
    } else {
        Token::Float(number.strip_suffix(['f', 'F']).unwrap_or(number).parse().ok()?)
    };
    Some((token, length))
}
