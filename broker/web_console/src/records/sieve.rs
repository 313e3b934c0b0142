//! Selects the records that match a search, as stored or as decoded with their schemas.
//!
//! A round trip to the schema worker costs more than decoding a small record, so records wait here
//! and are decoded together. Matches keep their order, and so wait too.

use std::ops::ControlFlow;

use client::ScannedRecord;
use registry_log::Framed;

use super::matcher::{Matcher, Part};
use super::page::Kept;
use crate::api::schemas;
use crate::call::Call;
use crate::error::Result;

/// The sieve is full with the record that reaches this size.
const WAITING_BYTES_MAX: usize = 512 << 10;

pub struct Sieve<'a> {
    call: &'a Call<'a>,
    matcher: &'a Matcher,
    waiting: Vec<Kept>,
    /// For each waiting record, whether it is known to match.
    is_match: Vec<bool>,
    bytes: usize,
}

impl<'a> Sieve<'a> {
    pub fn new(call: &'a Call<'a>, matcher: &'a Matcher) -> Sieve<'a> {
        Sieve { call, matcher, waiting: Vec::new(), is_match: Vec::new(), bytes: 0 }
    }

    /// Keeps the record if it matches, or may match once it is decoded.
    pub fn add(&mut self, partition: i32, record: &ScannedRecord<'_>) {
        let has_schema = |part: Part, bytes: Option<&[u8]>| {
            let header = Framed::header(part == Part::Key, record.headers());
            self.matcher.searches(part)
                && bytes.is_some_and(|it| schemas::framed(header, it).is_some())
        };
        let is_match = self.matcher.matches(record);
        if is_match || has_schema(Part::Value, record.value) || has_schema(Part::Key, record.key) {
            let kept = Kept::whole(partition, record);
            self.bytes += size_of::<Kept>() + kept.bytes();
            self.waiting.push(kept);
            self.is_match.push(is_match);
        }
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= WAITING_BYTES_MAX
    }

    /// Empties the sieve, and passes the matches to `keep`. If that breaks, returns the next offset
    /// to read. Fails rather than pass over a record that may match.
    pub fn drain(&mut self, keep: &mut dyn FnMut(Kept) -> ControlFlow<()>) -> Result<Option<i64>> {
        for part in [Part::Key, Part::Value] {
            if self.matcher.searches(part) {
                self.match_decoded(part == Part::Key)?;
            }
        }
        self.bytes = 0;
        for (record, is_match) in self.waiting.drain(..).zip(self.is_match.drain(..)) {
            let next = record.offset + 1;
            if is_match && keep(record.cut()).is_break() {
                return Ok(Some(next));
            }
        }
        Ok(None)
    }

    fn match_decoded(&mut self, is_key: bool) -> Result<()> {
        let undecided = self.waiting.iter().enumerate().filter(|(index, _)| !self.is_match[*index]);
        let (indexes, fields): (Vec<usize>, Vec<Framed<'_>>) =
            undecided.filter_map(|(index, record)| Some((index, framed(record, is_key)?))).unzip();
        schemas::decode_all(self.call, is_key, &fields, |at, json| {
            self.is_match[indexes[at]] = self.matcher.is_match(json.as_bytes());
        })
    }
}

fn framed(record: &Kept, is_key: bool) -> Option<Framed<'_>> {
    let [key_header, value_header] = &record.schema_headers;
    let (header, field) =
        if is_key { (key_header, &record.key) } else { (value_header, &record.value) };
    schemas::framed(header.as_ref().map(|it| &it.bytes[..]), &field.as_ref()?.bytes)
}
