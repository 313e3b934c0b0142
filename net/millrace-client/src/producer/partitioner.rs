//! Chooses the partition of a record with a key.

/// The reflected polynomial of zlib's CRC-32. Batches use another one, CRC-32C.
const POLYNOMIAL: u32 = 0xedb8_8320;

/// How keys map to partitions. All producers of a topic must agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Partitioner {
    /// As Kafka's Java client.
    #[default]
    Murmur2,
    /// As librdkafka's default, except that an empty key goes to partition 0 and not to any.
    Crc32,
}

impl Partitioner {
    #[inline]
    pub(crate) fn partition(self, key: &[u8], count: i32) -> i32 {
        match self {
            Partitioner::Murmur2 => record::partition_of_key(key, count),
            Partitioner::Crc32 => (crc32(key) % count as u32) as i32,
        }
    }
}

/// Keys are too short to earn back the cache misses of a table.
fn crc32(key: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * POLYNOMIAL);
    !key.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}
