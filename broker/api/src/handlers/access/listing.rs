//! Responses that list the state of access control.
//!
//! They are encoded on the compute thread one result at a time, and count in the `listings` share.

use context::{MemoryReservation, MemoryShare};
use protocol::listing_response::{Encodable, ResultsWriter};
use protocol::{ApiKey, ErrorCode};
use runtime::task::compute;
use server::Reply;

use super::outcome::{ApiError, Outcome, invalid};
use crate::request_context::RequestContext;

/// The results of a response under construction.
pub struct Listing {
    writer: ResultsWriter,
    counted: MemoryReservation,
    bytes_max: usize,
}

impl Listing {
    /// Appends a result. Fails if the listing has become too large.
    pub fn push(&mut self, result: &impl Encodable) -> Outcome {
        let pushed = self.writer.push(result);
        pushed.map_err(|e| ApiError::new(ErrorCode::UnknownServerError, e.to_string()))?;
        self.counted.resize(self.writer.bytes());
        check_size(self.writer.bytes(), self.bytes_max)
    }
}

/// Rejects a listing of more than `bytes_max`. A partial one would look complete to the client.
pub fn check_size(bytes: usize, bytes_max: usize) -> Outcome {
    match bytes > bytes_max {
        true => Err(invalid(format!(
            "The response exceeds {bytes_max} bytes; request less, or raise millrace.memory.bytes."
        ))),
        false => Ok(()),
    }
}

/// Waits for a slot of `api`, and replies with the results of `write` unless that fails.
pub async fn list(
    ctx: &RequestContext,
    api: ApiKey,
    write: impl FnOnce(&mut Listing) -> Outcome + Send + 'static,
) -> Outcome<Reply> {
    ctx.reserve_listing().await;
    let mut listing = Listing {
        writer: ResultsWriter::new(api, ctx.version()),
        counted: ctx.memory().reserve(MemoryShare::Listings, 0),
        bytes_max: ctx.memory().listing_bytes_max(),
    };
    let listing = compute(move || write(&mut listing).map(|()| listing)).await?;
    let throttle_time_ms = ctx.throttle_time_ms();
    let frame = listing.writer.finish(ctx.header.correlation_id, throttle_time_ms);
    Ok(ctx.throttled(Reply::segments(frame), throttle_time_ms))
}
