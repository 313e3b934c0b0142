//! Checksums a message without reading payloads again whose own checksum is known.

/// Extends the CRC-32C `sum` with `bytes`, using their own `checksum` if it is known.
pub(super) fn sum_with(sum: u32, bytes: &[u8], checksum: Option<u32>) -> u32 {
    match checksum {
        Some(checksum) => record::crc32c_combine(sum, checksum, bytes.len()),
        None => record::crc32c_append(sum, bytes),
    }
}
