//! Finds the records in a partly received Fetch 12 response, so that they can be discarded in the
//! kernel. Copying them out of the socket costs the load more CPU than a broker needs to send them.

use encoding::varint;
use record::layout::{BATCH_LENGTH, BATCH_OVERHEAD, LOG_OVERHEAD};

/// Each step fails with its position if its bytes have not arrived.
struct Cursor<'a> {
    received: &'a [u8],
    at: usize,
}

/// How many of the bytes after `received`, the beginning of a frame with its length prefix, are
/// records. Everything else, including batch headers, is needed to parse the frame.
pub fn records_ahead(received: &[u8]) -> usize {
    let needed = Cursor { received, at: 0 }.response().err();
    needed.map_or(0, |at| at.saturating_sub(received.len()))
}

impl<'a> Cursor<'a> {
    fn response(&mut self) -> Result<(), usize> {
        // Length and correlation id.
        self.take(8)?;
        self.tagged_fields()?;
        // Throttle time, error code and session id.
        self.take(10)?;
        for _ in 0..self.length()? {
            let name = self.length()?;
            self.take(name)?;
            for _ in 0..self.length()? {
                self.partition()?;
            }
            self.tagged_fields()?;
        }
        self.tagged_fields()
    }

    fn partition(&mut self) -> Result<(), usize> {
        // Index, error code and three offsets.
        self.take(30)?;
        for _aborted_transaction in 0..self.length()? {
            self.take(16)?;
            self.tagged_fields()?;
        }
        // Preferred read replica.
        self.take(4)?;
        let end = self.length()? + self.at;
        while end - self.at >= BATCH_OVERHEAD {
            let (start, header) = (self.at, self.take(BATCH_OVERHEAD)?);
            let length = &header[BATCH_LENGTH..LOG_OVERHEAD];
            let length = length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
            // The last batch may be cut off.
            self.at = (start + LOG_OVERHEAD + length).clamp(self.at, end);
        }
        self.take(end - self.at)?;
        self.tagged_fields()
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], usize> {
        let bytes = self.received.get(self.at..self.at + count).ok_or(self.at)?;
        self.at += count;
        Ok(bytes)
    }

    fn varint(&mut self) -> Result<usize, usize> {
        let value = varint::read_u32(self.received, &mut self.at);
        value.map(|value| value as usize).map_err(|_| self.at.max(self.received.len()))
    }

    /// Of a compact string or array; 0 for null.
    fn length(&mut self) -> Result<usize, usize> {
        Ok(self.varint()?.saturating_sub(1))
    }

    fn tagged_fields(&mut self) -> Result<(), usize> {
        for _ in 0..self.varint()? {
            self.varint()?;
            let size = self.varint()?;
            self.take(size)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::{BatchTemplate, Payload, ProducerIdentity};

    #[test]
    fn only_records_are_skipped_even_if_the_last_batch_is_cut_off() {
        let template = BatchTemplate::fill(&mut Payload::new(1), 100, 1_000).unwrap();
        let batch = template.stamped(ProducerIdentity { id: 1, epoch: 0 }, 0);
        let mut frame = [&[0; 19][..], &[2, 2, b't', 3]].concat();
        for cut in [10, 100] {
            let length = batch.len() + cut + 1;
            frame.extend([0; 35]);
            frame.extend([length as u8 | 0x80, (length >> 7) as u8]);
            frame.extend([&batch[..], &batch[..cut], &[0]].concat());
        }
        frame.extend([0, 0]);

        let (mut received, mut skipped) = (Vec::new(), 0);
        while received.len() < frame.len() {
            let ahead = records_ahead(&received);
            match ahead {
                0 => received.push(frame[received.len()]),
                _ => received.resize(received.len() + ahead, 0xff),
            }
            skipped += ahead;
        }
        assert_eq!(skipped, 2 * (batch.len() - BATCH_OVERHEAD) + 100 - BATCH_OVERHEAD);
        assert_eq!(received.len(), frame.len());
    }
}
