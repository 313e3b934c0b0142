//! Full batches built once and sent many times: only the producer fields, the timestamps and the
//! checksum change per send.

use anyhow::Result;
use bytes::Bytes;
use record::{BatchBuilder, crc32c, layout};

use super::Payload;

#[derive(Clone, Copy)]
pub struct ProducerIdentity {
    pub id: i64,
    pub epoch: i16,
}

#[derive(Clone)]
pub struct BatchTemplate {
    bytes: Vec<u8>,
    pub records: usize,
}

/// Size of the stamp at the start of a record's value. The stamp is the intended send time, which
/// distinguishes measured records from warm-up records.
pub const STAMP_BYTES: usize = 8;

impl BatchTemplate {
    /// Adds keyless records with values of `record_bytes` until the next would exceed
    /// `batch_bytes`.
    pub fn fill(payload: &mut Payload, record_bytes: usize, batch_bytes: usize) -> Result<Self> {
        let mut builder = BatchBuilder::with_capacity(batch_bytes);
        let now = crate::clock::wall_ms();
        loop {
            let value = payload.bytes(record_bytes);
            let size = builder.record_size(now, None, Some(&value), &[]);
            if !builder.is_empty() && builder.size() + size > batch_bytes {
                break;
            }
            builder.push(now, None, Some(&value), &[])?;
        }
        let records = builder.len();
        Ok(BatchTemplate { bytes: builder.finish()?.to_vec(), records })
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// A copy with this sequence number.
    pub fn stamped(&self, producer: ProducerIdentity, sequence: i32) -> Bytes {
        let mut batch = self.bytes.clone();
        let now = crate::clock::wall_ms();
        put(&mut batch, layout::BASE_TIMESTAMP, &now.to_be_bytes());
        put(&mut batch, layout::MAX_TIMESTAMP, &now.to_be_bytes());
        put(&mut batch, layout::PRODUCER_ID, &producer.id.to_be_bytes());
        put(&mut batch, layout::PRODUCER_EPOCH, &producer.epoch.to_be_bytes());
        put(&mut batch, layout::BASE_SEQUENCE, &sequence.to_be_bytes());
        let crc = crc32c(&batch[layout::ATTRIBUTES..]);
        put(&mut batch, layout::CRC, &crc.to_be_bytes());
        batch.into()
    }
}

fn put(batch: &mut [u8], at: usize, bytes: &[u8]) {
    batch[at..at + bytes.len()].copy_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamped_batch_is_valid_and_carries_its_producer() {
        let template = BatchTemplate::fill(&mut Payload::new(1), 300, 4096).unwrap();
        assert!(template.size() <= 4096 && template.records > 10);
        let producer = ProducerIdentity { id: 77, epoch: 3 };
        let batch = template.stamped(producer, 55);
        let header = record::validate(&batch).unwrap();
        assert_eq!((header.producer_id, header.producer_epoch), (77, 3));
        assert_eq!(header.base_sequence, 55);
    }
}
