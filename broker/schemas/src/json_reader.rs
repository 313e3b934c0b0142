//! Reads JSON text (RFC 8259) into a [`Json`], to a limited depth.
//!
//! As in Java's Jackson, a repeated key keeps its first position and its last value.

use crate::error::{RecordError, SchemaError};
use crate::json_text::too_deep;
use crate::json_value::{Json, Object};
use crate::limits::JSON_DEPTH_MAX;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    /// Numbers may have any size.
    Record,
    /// Numbers must not exceed the range of a double.
    Schema,
    /// Also has `//` and `/* */` comments, which Avro's Java library accepts.
    SchemaWithComments,
}

pub(crate) fn read_schema(text: &str, syntax: Syntax) -> Result<Json, SchemaError> {
    read(text, syntax).map_err(|error| match error {
        ReadError::TooDeep => SchemaError::Limit { what: "the nesting depth", max: JSON_DEPTH_MAX },
        ReadError::Malformed(reason) => SchemaError::invalid(format!("not valid JSON: {reason}")),
    })
}

pub(crate) fn read_record(text: &str) -> Result<Json, RecordError> {
    read(text, Syntax::Record).map_err(|error| match error {
        ReadError::TooDeep => too_deep(),
        ReadError::Malformed(reason) => RecordError::NotJson { reason },
    })
}

enum ReadError {
    TooDeep,
    Malformed(String),
}

fn read(text: &str, syntax: Syntax) -> Result<Json, ReadError> {
    let mut reader = Reader { text, rest: text, syntax };
    let value = reader.value(0)?;
    reader.skip_space();
    if reader.rest.is_empty() { Ok(value) } else { Err(reader.expected("the end of the text")) }
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    syntax: Syntax,
}

impl Reader<'_> {
    fn value(&mut self, depth: usize) -> Result<Json, ReadError> {
        self.skip_space();
        match self.rest.bytes().next() {
            Some(b'[' | b'{') if depth >= JSON_DEPTH_MAX => Err(ReadError::TooDeep),
            Some(b'[') => {
                let mut items = Vec::new();
                self.list("]", |reader| reader.value(depth + 1).map(|item| items.push(item)))?;
                Ok(Json::Array(items))
            }
            Some(b'{') => {
                let mut object = Box::<Object>::default();
                self.list("}", |reader| reader.member(&mut object, depth + 1))?;
                Ok(Json::Object(object))
            }
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.accept("null") => Ok(Json::Null),
            _ if self.accept("true") => Ok(Json::Bool(true)),
            _ if self.accept("false") => Ok(Json::Bool(false)),
            _ => Err(self.expected("a value")),
        }
    }

    /// Reads from an opening bracket to `close`.
    fn list(
        &mut self,
        close: &str,
        mut item: impl FnMut(&mut Self) -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        self.rest = &self.rest[1..];
        let mut is_first = true;
        loop {
            self.skip_space();
            if self.accept(close) {
                return Ok(());
            }
            if !std::mem::take(&mut is_first) && !self.accept(",") {
                return Err(self.expected(&format!("`,` or `{close}`")));
            }
            self.skip_space();
            item(self)?;
        }
    }

    fn member(&mut self, object: &mut Object, depth: usize) -> Result<(), ReadError> {
        let key = self.string()?;
        self.skip_space();
        if !self.accept(":") {
            return Err(self.expected("`:`"));
        }
        object.insert(key, self.value(depth)?);
        Ok(())
    }

    fn string(&mut self) -> Result<String, ReadError> {
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let text = strings.next().and_then(Result::ok);
        let text = text.ok_or_else(|| self.expected("a string with valid escapes and its end"))?;
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(text)
    }

    fn number(&mut self) -> Result<Json, ReadError> {
        let start = self.rest;
        self.accept("-");
        if !self.accept("0") {
            self.digits()?;
        }
        if self.accept(".") {
            self.digits()?;
        }
        if self.accept("e") || self.accept("E") {
            self.rest = self.rest.strip_prefix(['+', '-']).unwrap_or(self.rest);
            self.digits()?;
        }
        let text = &start[..start.len() - self.rest.len()];
        if self.syntax != Syntax::Record && !text.parse().is_ok_and(f64::is_finite) {
            return Err(self.expected("a number in the range of a double"));
        }
        Ok(Json::Number(text.to_owned()))
    }

    fn digits(&mut self) -> Result<(), ReadError> {
        let count = self.rest.bytes().take_while(u8::is_ascii_digit).count();
        self.rest = &self.rest[count..];
        if count > 0 { Ok(()) } else { Err(self.expected("a digit")) }
    }

    fn accept(&mut self, token: &str) -> bool {
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn skip_space(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
            let after_comment = match self.rest.split_at_checked(2) {
                _ if self.syntax != Syntax::SchemaWithComments => None,
                Some(("//", rest)) => Some(rest.trim_start_matches(|c| c != '\n' && c != '\r')),
                Some(("/*", rest)) => rest.split_once("*/").map(|(_, after)| after),
                _ => None,
            };
            let Some(rest) = after_comment else { return };
            self.rest = rest;
        }
    }

    fn expected(&self, what: &str) -> ReadError {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = 1 + before.matches('\n').count();
        let column = 1 + before.chars().rev().take_while(|c| *c != '\n').count();
        ReadError::Malformed(format!("expected {what} at line {line} column {column}"))
    }
}
