//! A finished batch, which lacks only the producer that sends it.

use http_server::Bytes;
use record::{BatchBuilder, Codec, ProducerFields, layout};

/// gzip's own header and tables would outweigh its gain.
const COMPRESSED_BYTES_MIN: usize = 256;

pub(super) struct SealedBatch {
    bytes: Vec<u8>,
    pub records: usize,
}

impl SealedBatch {
    /// With `compresses`, it has gzip unless that makes it larger. Clients need a further library
    /// for every other codec.
    pub fn of(mut builder: BatchBuilder, compresses: bool) -> SealedBatch {
        let (records, plain_bytes) = (builder.len(), builder.size());
        if compresses && plain_bytes >= COMPRESSED_BYTES_MIN {
            builder = builder.codec(Codec::Gzip);
            if let Some(bytes) = builder.finish().ok().filter(|it| it.len() < plain_bytes) {
                return SealedBatch { bytes: bytes.to_vec(), records };
            }
            builder = builder.codec(Codec::None);
        }
        SealedBatch { bytes: builder.finish().expect("it is not compressed").to_vec(), records }
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The batch as this producer sends it.
    pub fn sent_by(&self, producer: ProducerFields) -> Bytes {
        let mut batch = self.bytes.clone();
        let mut put = |at: usize, field: &[u8]| batch[at..][..field.len()].copy_from_slice(field);
        put(layout::PRODUCER_ID, &producer.producer_id.to_be_bytes());
        put(layout::PRODUCER_EPOCH, &producer.producer_epoch.to_be_bytes());
        put(layout::BASE_SEQUENCE, &producer.base_sequence.to_be_bytes());
        let checksum = record::crc32c(&batch[layout::ATTRIBUTES..]);
        batch[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());
        batch.into()
    }
}
