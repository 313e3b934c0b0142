//! Takes the records of a body, encodes them in chunks, and adds them to the request's batches.
//!
//! A body with a new schema is read twice: first to check every record, and again with the schema's
//! id once that is registered. Patching the id in would leave keys in the wrong partitions.

use std::sync::Arc;

use client::BorrowedRecord;

use super::formats::Datum;
use super::writer_schemas::{Registered, WriterSchemas};
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::on_invalid::OnInvalid;
use crate::produce::{self, Batches, Outcome};
use crate::text::LooseText;
use crate::{json, text};

/// Records are encoded once they take this much. Other users' jobs wait for one such chunk.
const CHUNK_BYTES: usize = 256 << 10;
/// Schemas may encode a request to this many times the limit of a body. A schema's defaults could
/// otherwise turn each `{}` into a megabyte.
const EXPANSION_MAX: usize = 2;
pub(super) const SIDES: [&str; 2] = ["key", "value"];

pub(super) type Header = (String, Option<Vec<u8>>);

/// A record as a body has it.
pub(super) struct Draft<'a> {
    pub partition: Option<i32>,
    pub timestamp_ms: i64,
    /// The key and the value.
    pub data: [Datum<'a>; 2],
    pub headers: Vec<Header>,
}

impl Draft<'_> {
    fn size(&self) -> usize {
        let of_header = |(name, value): &Header| {
            size_of::<Header>() + name.len() + value.as_ref().map_or(0, Vec::len)
        };
        size_of::<Self>()
            + self.data.iter().map(Datum::size).sum::<usize>()
            + self.headers.iter().map(of_header).sum::<usize>()
    }

    /// Returns the sizes of the key and the value.
    fn push_to(&self, batches: &mut Batches<'_>) -> Result<[i32; 2]> {
        let Draft { partition, timestamp_ms, ref data, ref headers } = *self;
        let [key, value] = data.each_ref().map(Datum::bytes);
        let headers: Vec<_> =
            headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref())).collect();
        batches.push(&BorrowedRecord { partition, timestamp_ms, key, value, headers: &headers })?;
        Ok([key, value].map(|it| it.map_or(-1, |bytes| bytes.len() as i32)))
    }
}

/// What a response needs.
pub(super) struct Produced<T> {
    /// The result of reading the body.
    pub read: T,
    pub schemas: Vec<Registered>,
    /// Of each record's key and value; -1 for null.
    pub sizes: Vec<[i32; 2]>,
    pub outcome: Outcome,
}

/// Writes the records that `read` finds in the body. The response cannot fail for lack of memory
/// once records are stored, so `result_bytes` for each are reserved before.
pub(super) async fn produce<T: Send + 'static>(
    call: &Arc<Call>,
    topic: &str,
    result_bytes: usize,
    on_invalid: OnInvalid,
    read: impl for<'a, 'b> Fn(&'a str, &mut Sink<'a, 'b>) -> Result<T> + Send + Sync + 'static,
) -> Result<Produced<T>> {
    let ((read, schemas, sizes), outcome) = produce::produce(call, topic, move |call, batches| {
        if let Err(error) = text::of_body(call.body()) {
            on_invalid.tolerate(error)?;
            call.memory.grow(call.body().len())?;
        }
        let text = LooseText::of(call.body());
        let mut sink = Sink::new(call, &text, on_invalid, batches);
        loop {
            let result = read(text.as_str(), &mut sink)?;
            text.check_rest()?;
            sink.flush()?;
            if sink.batches.is_trial() {
                return Ok((result, Vec::new(), Vec::new()));
            }
            if let Some(schemas) = sink.schemas.registered() {
                call.memory.grow(sink.sizes.len() * result_bytes)?;
                return Ok((result, schemas, sink.sizes));
            }
            sink.schemas.register_new()?;
            sink.clear();
        }
    })
    .await?;
    Ok(Produced { read, schemas, sizes, outcome })
}

pub(super) struct Sink<'a, 'b> {
    pub schemas: WriterSchemas<'a>,
    pub text: &'a LooseText<'a>,
    on_invalid: OnInvalid,
    call: &'a Call,
    batches: &'a mut Batches<'b>,
    /// One for each record in `batches`.
    sizes: Vec<[i32; 2]>,
    /// An error stands for a record that is skipped.
    chunk: Vec<Result<Draft<'a>>>,
    chunk_bytes: usize,
    /// The largest `chunk_bytes` so far, which is reserved.
    reserved_bytes: usize,
    encoded_bytes: usize,
}

impl<'a, 'b> Sink<'a, 'b> {
    fn new(
        call: &'a Call,
        text: &'a LooseText<'a>,
        on_invalid: OnInvalid,
        batches: &'a mut Batches<'b>,
    ) -> Sink<'a, 'b> {
        Sink {
            schemas: WriterSchemas::new(call),
            text,
            on_invalid,
            call,
            batches,
            sizes: Vec::new(),
            chunk: Vec::new(),
            chunk_bytes: 0,
            reserved_bytes: 0,
            encoded_bytes: 0,
        }
    }

    /// The number of records that have been added.
    pub fn count(&self) -> usize {
        self.sizes.len() + self.chunk.len()
    }

    /// Adds a record. One that could not be read is skipped, or fails the request.
    pub fn add(&mut self, draft: Result<Draft<'a>>) -> Result<()> {
        let place = |error| json::within(format!("record {}", self.count() + 1), error);
        let draft = draft.map_err(place);
        let bytes = match &draft {
            Ok(draft) => draft.size(),
            Err(error) => {
                size_of::<Draft<'_>>() + self.on_invalid.tolerate(error.clone())?.to_string().len()
            }
        };
        self.grow_chunk(bytes)?;
        self.chunk.push(draft);
        if self.chunk_bytes >= CHUNK_BYTES { self.flush() } else { Ok(()) }
    }

    fn grow_chunk(&mut self, bytes: usize) -> Result<()> {
        self.chunk_bytes += bytes;
        let missing = self.chunk_bytes.saturating_sub(self.reserved_bytes);
        self.reserved_bytes += missing;
        if missing > 0 {
            self.call.memory.grow(missing)?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        for index in 0..self.schemas.count() {
            self.encode_chunk(index)?;
        }
        for draft in self.chunk.drain(..) {
            let sizes = match draft.and_then(|it| it.push_to(self.batches)) {
                Ok(sizes) => sizes,
                Err(error) => {
                    self.batches.skip(&self.on_invalid.tolerate(error)?).map(|()| [-1; 2])?
                }
            };
            self.sizes.push(sizes);
        }
        self.chunk_bytes = 0;
        Ok(())
    }

    /// Encodes the keys and values of the chunk that have the schema with this index.
    fn encode_chunk(&mut self, index: usize) -> Result<()> {
        let (mut places, mut texts) = (Vec::new(), Vec::new());
        for (record, draft) in self.chunk.iter().enumerate() {
            for (side, datum) in draft.iter().flat_map(|it| &it.data).enumerate() {
                if let Datum::Unencoded(schema, json) = *datum
                    && schema == index
                {
                    places.push((record, side));
                    texts.push(json);
                }
            }
        }
        let mut done = 0;
        while done < texts.len() {
            for result in self.schemas.encode_leading(index, &texts[done..])? {
                let (record, side) = places[done];
                let number = self.sizes.len() + record + 1;
                let place = || format!("record {number}: {}", SIDES[side]);
                match result.map_err(|error| json::within(place(), error)) {
                    Ok(bytes) => self.put_encoded(record, side, bytes)?,
                    Err(error) => self.chunk[record] = Err(self.on_invalid.tolerate(error)?),
                }
                done += 1;
            }
        }
        Ok(())
    }

    fn put_encoded(&mut self, record: usize, side: usize, bytes: Vec<u8>) -> Result<()> {
        self.count_encoded(bytes.len())?;
        if let Ok(draft) = &mut self.chunk[record] {
            draft.data[side] = Datum::Bytes(bytes.into());
        }
        Ok(())
    }

    fn count_encoded(&mut self, bytes: usize) -> Result<()> {
        let bytes_max = EXPANSION_MAX * self.call.user.gateway.memory.body_bytes_max;
        self.encoded_bytes += bytes;
        if self.encoded_bytes > bytes_max {
            let message = format!("the encoded records exceed the limit of {bytes_max} bytes");
            return Err(GatewayError::TooLarge(message));
        }
        self.grow_chunk(bytes)
    }

    /// Drops the records, and keeps the schemas.
    fn clear(&mut self) {
        self.batches.clear();
        self.sizes.clear();
        self.encoded_bytes = 0;
    }
}
