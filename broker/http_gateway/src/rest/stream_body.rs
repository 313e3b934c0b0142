//! The text of a stream that has arrived and has not been taken, after its decompression.

use std::sync::Arc;

use http_server::{Arrival, BodyReader, Bytes, Reservation};
use tokio::time::Instant;

use super::decoder::Decoder;
use crate::call::Call;
use crate::error::{GatewayError, Result};

pub(super) struct StreamBody {
    call: Arc<Call>,
    reader: BodyReader,
    /// Also `None` after an error, when the rest of the body is only discarded.
    decoder: Option<Decoder>,
    /// Of the decoder's state.
    memory: Arc<Reservation>,
}

impl StreamBody {
    pub fn new(call: &Arc<Call>, decoder: Option<Decoder>, memory: Arc<Reservation>) -> StreamBody {
        let reader = call.upload.reader(&call.memory, call.user.gateway.memory.body_bytes_max);
        StreamBody { call: call.clone(), reader, decoder, memory }
    }

    pub fn bytes(&self) -> &[u8] {
        self.reader.bytes()
    }

    /// Removes the first `count` bytes.
    pub fn take(&mut self, count: usize) -> Bytes {
        let taken = self.reader.take(count);
        if let Some(decoder) = self.decoder.as_mut().filter(|_| !taken.trim_ascii().is_empty()) {
            decoder.renew();
        }
        taken
    }

    /// Waits for more text, at most until `until`.
    pub async fn read(&mut self, until: Instant) -> Result<Arrival> {
        let Some(mut decoder) = self.decoder.take() else {
            return Ok(self.reader.read(Some(until)).await?);
        };
        if decoder.needs_input() {
            match self.reader.receive(Some(until)).await? {
                Ok(piece) => decoder.feed(&piece),
                Err(Arrival::End) => return decoder.finish().map(|()| Arrival::End),
                Err(pause) => {
                    self.decoder = Some(decoder);
                    return Ok(pause);
                }
            }
        }
        let (user, step) = (&self.call.user, move || Ok((decoder.step()?, decoder)));
        let stepped: Result<_, GatewayError> =
            user.gateway.admission.run(user.name(), false, step).await;
        let (plain, decoder) = stepped?;
        let grown = decoder.state_bytes().saturating_sub(self.memory.bytes());
        self.memory.await_input(grown).await?;
        self.memory.grow_input(grown)?;
        self.reader.append(&plain).await?;
        self.decoder = Some(decoder);
        Ok(Arrival::Piece)
    }

    /// Drops all that arrives until `until`.
    pub async fn discard_rest(&mut self, until: Instant) {
        self.decoder = None;
        self.reader.take(self.reader.bytes().len());
        while Instant::now() < until && matches!(self.reader.receive(Some(until)).await, Ok(Ok(_)))
        {
        }
    }
}
