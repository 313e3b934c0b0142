//! One pass over a body: validates declared sizes, sums what decoding will allocate, and optionally
//! writes the canonical form.

use super::schema::Schema;
use super::{GuardError, RESERVED_BASE_MAX};
use crate::wire::{Reader, WireError, WriteWire};

/// Fixed cost of any decode: the body's shared ownership and an error message.
const DECODER_BYTES: usize = 512;
/// How much longer than the body its canonical form can be, if no string is repaired.
const REWRITE_BYTES_MORE: usize = 16;

#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub elements_max: usize,
    pub reserved_per_byte_max: usize,
}

pub(super) struct Walker<'a> {
    body: &'a [u8],
    reader: Reader<'a>,
    reserved: usize,
    /// Total elements of all arrays so far.
    elements: usize,
    limits: Limits,
    /// True while everything read so far is in canonical form.
    canonical: bool,
    out: Option<Vec<u8>>,
}

pub(super) struct Outcome {
    pub canonical: bool,
    /// The length that the schema covers; later bytes are ignored.
    pub bytes: usize,
    /// Total elements of all arrays.
    pub elements: usize,
    /// The most memory that decoding allocates.
    pub reserved: usize,
    /// The canonical form; empty unless requested.
    pub rewritten: Vec<u8>,
}

impl<'a> Walker<'a> {
    pub fn new(body: &'a [u8], limits: Limits) -> Self {
        Self {
            body,
            reader: Reader::new(body),
            reserved: DECODER_BYTES,
            elements: 0,
            limits,
            canonical: true,
            out: None,
        }
    }

    pub fn rewriting(body: &'a [u8], limits: Limits) -> Self {
        let out = Some(Vec::with_capacity(body.len() + REWRITE_BYTES_MORE));
        Self { out, ..Self::new(body, limits) }
    }

    pub fn walk(mut self, schema: Schema) -> Result<Outcome, GuardError> {
        self.fields(schema)?;
        if !self.canonical && self.out.is_none() {
            // The canonical form is a second copy of the body.
            self.reserve(self.body.len() + REWRITE_BYTES_MORE)?;
        }
        let (canonical, bytes, elements) = (self.canonical, self.reader.position(), self.elements);
        let (reserved, rewritten) = (self.reserved, self.out.unwrap_or_default());
        Ok(Outcome { canonical, bytes, elements, reserved, rewritten })
    }

    fn fields(&mut self, mut schema: Schema) -> Result<(), GuardError> {
        while let Some(c) = schema.next() {
            let nullable = c == b'?';
            let c = if nullable { schema.next().unwrap_or(b'?') } else { c };
            match c {
                b'b' | b'1' => self.copy(1)?,
                b'2' | b'H' => self.copy(2)?,
                b'4' => self.copy(4)?,
                b'8' | b'F' => self.copy(8)?,
                b'U' => self.copy(16)?,
                b's' | b'S' | b'c' | b'C' => {
                    self.string(matches!(c, b'c' | b'C'), matches!(c, b'S' | b'C'))?
                }
                b'y' | b'z' | b'Y' | b'Z' | b'R' | b'Q' => {
                    let compact = matches!(c, b'z' | b'Z' | b'Q');
                    self.bytes(compact, !matches!(c, b'y' | b'z'))?;
                }
                b'[' | b'<' => {
                    let size = schema.number(b';');
                    let element = schema.inside();
                    self.array(c == b'<', nullable, size, element)?;
                }
                b'(' => {
                    let inside = schema.inside();
                    self.structure(nullable, inside)?;
                }
                b'{' => {
                    let known = schema.inside();
                    self.tags(known)?;
                }
                _ => unreachable!("schema character {c}"),
            }
        }
        Ok(())
    }

    fn copy(&mut self, n: usize) -> Result<(), GuardError> {
        let bytes = self.reader.take(n)?;
        if let Some(out) = &mut self.out {
            out.extend_from_slice(bytes);
        }
        Ok(())
    }

    /// Handles a null, whose canonical encoding is `canonical`.
    fn null(&mut self, at: usize, nullable: bool, canonical: &[u8]) -> Result<(), GuardError> {
        if !nullable {
            return Err(WireError::Null { at }.into());
        }
        self.canonical &= &self.body[at..self.reader.position()] == canonical;
        if let Some(out) = &mut self.out {
            out.extend_from_slice(canonical);
        }
        Ok(())
    }

    fn string(&mut self, compact: bool, nullable: bool) -> Result<(), GuardError> {
        let at = self.reader.position();
        let Some(s) = self.reader.nullable_string(compact)? else {
            let canonical: &[u8] = if compact { &[0] } else { &[0xff, 0xff] };
            return self.null(at, nullable, canonical);
        };
        if std::str::from_utf8(s).is_err() {
            self.canonical = false;
            // Each invalid byte becomes three: once in a temporary string, and again in the
            // canonical form, whose buffer may grow to twice its content.
            self.reserve(9 * s.len())?;
        }
        if let Some(out) = &mut self.out {
            let s = String::from_utf8_lossy(s);
            // Replacement can push the string over the length limit; truncate it if so.
            let mut end = s.len().min(crate::wire::STRING_BYTES_MAX);
            while !s.is_char_boundary(end) {
                end -= 1;
            }
            out.put_string(compact, &s[..end]);
        }
        Ok(())
    }

    fn bytes(&mut self, compact: bool, nullable: bool) -> Result<(), GuardError> {
        let at = self.reader.position();
        let Some(b) = self.reader.nullable_bytes(compact)? else {
            return self.null(at, nullable, if compact { &[0] } else { &[0xff; 4] });
        };
        if let Some(out) = &mut self.out {
            out.put_bytes_len(compact, Some(b.len()));
            out.extend_from_slice(b);
        }
        Ok(())
    }

    fn array(
        &mut self,
        compact: bool,
        nullable: bool,
        element_size: usize,
        element: Schema,
    ) -> Result<(), GuardError> {
        let at = self.reader.position();
        let Some(count) = self.reader.nullable_array(compact)? else {
            return self.null(at, nullable, if compact { &[0] } else { &[0xff; 4] });
        };
        self.elements = self.elements.saturating_add(count);
        if self.elements > self.limits.elements_max {
            return Err(GuardError::TooManyElements { max: self.limits.elements_max });
        }
        self.reserve(count.saturating_mul(element_size))?;
        if let Some(out) = &mut self.out {
            out.put_array_len(compact, Some(count));
        }
        for _ in 0..count {
            self.fields(element)?;
        }
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), GuardError> {
        self.reserved = self.reserved.saturating_add(bytes);
        let body = self.body.len();
        if self.reserved > body * self.limits.reserved_per_byte_max + RESERVED_BASE_MAX {
            return Err(GuardError::TooMuchMemory { body, reserved: self.reserved });
        }
        Ok(())
    }

    /// A nullable struct is preceded by a marker byte; a negative marker means null.
    fn structure(&mut self, nullable: bool, inside: Schema) -> Result<(), GuardError> {
        if nullable {
            let marker = self.reader.i8()?;
            self.canonical &= matches!(marker, 1 | -1);
            if let Some(out) = &mut self.out {
                out.push(if marker < 0 { 0xff } else { 1 });
            }
            if marker < 0 {
                return Ok(());
            }
        }
        self.fields(inside)
    }

    /// Walks known tags and omits unknown ones from the canonical form.
    fn tags(&mut self, known: Schema) -> Result<(), GuardError> {
        let count = self.reader.uvarint()?;
        let mut kept = 0u32;
        let outer = self.out.as_mut().map(std::mem::take);
        for _ in 0..count {
            let tag = self.reader.uvarint()?;
            let size = self.reader.uvarint()? as usize;
            let Some(field) = known.tagged(tag) else {
                self.reader.take(size)?;
                self.canonical = false;
                continue;
            };
            kept += 1;
            let start = self.out.as_ref().map_or(0, Vec::len);
            self.fields(field)?;
            if let Some(out) = &mut self.out {
                let body = out.split_off(start);
                out.put_uvarint(tag);
                out.put_uvarint(body.len() as u32);
                out.extend_from_slice(&body);
            }
        }
        if let (Some(mut outer), Some(tags)) = (outer, &mut self.out) {
            outer.put_uvarint(kept);
            outer.append(tags);
            self.out = Some(outer);
        }
        Ok(())
    }
}
