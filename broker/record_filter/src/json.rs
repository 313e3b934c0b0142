//! Reads JSON without converting it, so that every value keeps its digits and its place in the text.
//!
//! It accepts what common libraries write beyond RFC 8259: `NaN` and infinities, a byte order mark,
//! and strings with control characters, half a surrogate pair or bytes that are not UTF-8. One such
//! value must not hide the other fields of its record.

use std::borrow::Cow;
use std::ops::Range;

/// The levels of JSON within strings that are read. Each level reads its text again.
pub const QUOTED_DEPTH_MAX: usize = 4;
const DEPTH_MAX: usize = 128;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The branches of an Avro union that have no name of their own.
const AVRO_TYPES: [&str; 9] =
    ["boolean", "int", "long", "float", "double", "bytes", "string", "array", "map"];

/// One JSON value with everything in it.
pub struct Document<'a> {
    text: &'a [u8],
    /// In the order of the text. A member is its name followed by its value.
    nodes: Vec<Node>,
}

#[derive(Clone, Copy)]
struct Node {
    start: u32,
    end: u32,
    /// The index after this node's descendants.
    next: u32,
}

/// A value or a member's name within a [`Document`].
#[derive(Clone, Copy)]
pub struct Json<'a> {
    document: &'a Document<'a>,
    index: usize,
}

/// The type of a [`Json`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl<'a> Document<'a> {
    /// `None` unless all of `text` is one value.
    pub fn parse(text: &'a [u8]) -> Option<Document<'a>> {
        u32::try_from(text.len()).ok()?;
        let mut document = Document { text, nodes: Vec::new() };
        let start = if text.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
        (document.read_value(start, 0)? == text.len()).then_some(document)
    }

    /// The outermost value.
    pub fn root(&self) -> Json<'_> {
        Json { document: self, index: 0 }
    }

    /// Every name and value, at any depth.
    pub fn all(&self) -> impl Iterator<Item = Json<'_>> {
        (0..self.nodes.len()).map(|index| Json { document: self, index })
    }

    /// Returns the position after the value and the spaces around it.
    fn read_value(&mut self, at: usize, depth: usize) -> Option<usize> {
        let (start, index) = (self.skip_spaces(at), self.nodes.len());
        self.nodes.push(Node { start: 0, end: 0, next: 0 });
        let end = match self.text.get(start)? {
            b'{' => self.read_items(start + 1, b'}', depth)?,
            b'[' => self.read_items(start + 1, b']', depth)?,
            b'"' => start + string_length(&self.text[start..])?,
            _ => start + word_length(&self.text[start..])?,
        };
        self.nodes[index] =
            Node { start: start as u32, end: end as u32, next: self.nodes.len() as u32 };
        Some(self.skip_spaces(end))
    }

    fn read_items(&mut self, start: usize, closing: u8, depth: usize) -> Option<usize> {
        let mut at = self.skip_spaces(start);
        if depth == DEPTH_MAX {
            return None;
        } else if *self.text.get(at)? == closing {
            return Some(at + 1);
        }
        loop {
            if closing == b'}' {
                self.text.get(self.skip_spaces(at)).filter(|it| **it == b'"')?;
                at = self.read_value(at, depth + 1)?;
                self.text.get(at).filter(|it| **it == b':')?;
                at += 1;
            }
            at = self.read_value(at, depth + 1)?;
            match *self.text.get(at)? {
                b',' => at += 1,
                sign => return (sign == closing).then_some(at + 1),
            }
        }
    }

    fn skip_spaces(&self, at: usize) -> usize {
        self.text.len() - self.text[at..].trim_ascii_start().len()
    }
}

/// With both quotes.
fn string_length(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        at += text.get(at..)?.iter().position(|it| matches!(it, b'"' | b'\\'))?;
        at += match (text[at], text.get(at + 1)) {
            (b'"', _) => return Some(at + 1),
            (_, Some(b'u')) => code_unit(&text[at..]).map(|_| 6)?,
            (_, escaped) => b"\"\\/bfnrt".contains(escaped?).then_some(2)?,
        };
    }
}

fn word_length(text: &[u8]) -> Option<usize> {
    let is_in_word = |it: &&u8| it.is_ascii_alphanumeric() || b"+-.".contains(it);
    let word = str::from_utf8(&text[..text.iter().take_while(is_in_word).count()]).ok()?;
    // Rust's grammar of numbers includes `NaN`, `inf` and `Infinity`, in any case.
    (matches!(word, "null" | "true" | "false") || word.parse::<f64>().is_ok()).then_some(word.len())
}

/// The value of the `\uXXXX` that begins `text`.
fn code_unit(text: &[u8]) -> Option<u16> {
    let mut digits = text.strip_prefix(b"\\u")?.get(..4)?.iter();
    digits.try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}

impl<'a> Json<'a> {
    /// Where it is in the document's text.
    pub fn span(self) -> Range<usize> {
        let Node { start, end, .. } = self.document.nodes[self.index];
        start as usize..end as usize
    }

    /// As it is written.
    pub fn source(self) -> &'a [u8] {
        &self.document.text[self.span()]
    }

    pub fn kind(self) -> Kind {
        match self.source() {
            [b'{', ..] => Kind::Object,
            [b'[', ..] => Kind::Array,
            [b'"', ..] => Kind::String,
            b"null" => Kind::Null,
            b"true" | b"false" => Kind::Boolean,
            _ => Kind::Number,
        }
    }

    /// The content of a string, without quotes and escapes.
    pub fn string(self) -> Option<Cow<'a, [u8]>> {
        let mut rest = self.source().strip_prefix(b"\"")?.strip_suffix(b"\"")?;
        if !rest.contains(&b'\\') {
            return Some(rest.into());
        }
        let mut content = Vec::with_capacity(rest.len());
        while let Some(at) = rest.iter().position(|it| *it == b'\\') {
            content.extend(&rest[..at]);
            rest = &rest[at..];
            if rest[1] != b'u' {
                let control = b"bfnrt".iter().position(|it| *it == rest[1]);
                content.push(control.map_or(rest[1], |index| b"\x08\x0c\n\r\t"[index]));
                rest = &rest[2..];
            }
            let units = std::iter::from_fn(|| code_unit(rest).inspect(|_| rest = &rest[6..]));
            for decoded in char::decode_utf16(units) {
                let decoded = decoded.unwrap_or(char::REPLACEMENT_CHARACTER);
                content.extend(decoded.encode_utf8(&mut [0; 4]).bytes());
            }
        }
        content.extend(rest);
        Some(content.into())
    }

    /// The elements of an array. Anything else has none.
    pub fn elements(self) -> impl Iterator<Item = Json<'a>> {
        self.children(Kind::Array)
    }

    /// The names and values of an object, with repeated names. Anything else has none.
    pub fn members(self) -> impl Iterator<Item = (Json<'a>, Json<'a>)> {
        let mut children = self.children(Kind::Object);
        std::iter::from_fn(move || children.next().zip(children.next()))
    }

    /// The member of an object that has just one. Avro's JSON encoding wraps a union in this way.
    pub fn sole_member(self) -> Option<(Json<'a>, Json<'a>)> {
        let mut members = self.members();
        members.next().filter(|_| members.next().is_none())
    }

    /// The value within a wrapper whose name looks like that of an Avro type.
    pub(crate) fn union_branch(self) -> Option<Json<'a>> {
        let (name, value) = self.sole_member()?;
        let name = name.string()?;
        let is_named = name.contains(&b'.') || name.first().is_some_and(u8::is_ascii_uppercase);
        is_named.then_some(value).or_else(|| self.unnamed_branch())
    }

    /// The value within a wrapper that has the name of one of Avro's own types.
    pub(crate) fn unnamed_branch(self) -> Option<Json<'a>> {
        let (name, value) = self.sole_member()?;
        let name = name.string()?;
        AVRO_TYPES.iter().any(|it| *it.as_bytes() == *name).then_some(value)
    }

    fn children(self, kind: Kind) -> impl Iterator<Item = Json<'a>> {
        let Json { document, index } = self;
        let after = move |index: usize| document.nodes[index].next as usize;
        let end = if self.kind() == kind { after(index) } else { 0 };
        let within = move |index: usize| (index < end).then_some(index);
        std::iter::successors(within(index + 1), move |index| within(after(*index)))
            .map(move |index| Json { document, index })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str =
        r#" {"a": [1.10, {}, [], null], "\u00e9\n": "\ud83d\ude00\"\\u\/", "a": true} "#;

    #[test]
    fn values_keep_their_text_and_strings_lose_their_escapes() {
        let document = Document::parse(TEXT.as_bytes()).unwrap();
        let [(_, list), (name, text), (_, flag)] =
            document.root().members().collect::<Vec<_>>()[..]
        else {
            panic!("three members")
        };
        let elements: Vec<_> = list.elements().map(Json::source).collect();
        assert_eq!(elements, ["1.10", "{}", "[]", "null"].map(str::as_bytes));
        assert_eq!(*name.string().unwrap(), *"é\n".as_bytes());
        assert_eq!(*text.string().unwrap(), *"😀\"\\u/".as_bytes());
        assert_eq!(flag.kind(), Kind::Boolean);
    }

    #[test]
    fn anything_but_one_value_is_rejected() {
        let deep = "[".repeat(DEPTH_MAX + 1) + &"]".repeat(DEPTH_MAX + 1);
        let cut = (0..TEXT.len() - 1).map(|end| &TEXT[..end]);
        let others = r#"{a:1} {1:1} {"a"} {"a":1,} [1,] [1} [,] {}{} 1x - "\x" "\u+123" None"#;
        for text in cut.chain(others.split(' ')).chain([deep.as_str()]) {
            assert!(Document::parse(text.as_bytes()).is_none(), "{text}");
        }
    }
}
