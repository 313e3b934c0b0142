//! CRC-32C, the checksum of batches.

use crate::{BatchHeader, layout};

/// Reading a smaller batch again is cheaper than combining checksums.
pub const COMBINED_BYTES_MIN: usize = 8 << 10;

/// CRC-32C (Castagnoli) of `bytes`, as stored in a batch header.
pub fn crc32c(bytes: &[u8]) -> u32 {
    ::crc32c::crc32c(bytes)
}

/// The CRC-32C of the bytes whose checksum is `crc`, followed by `bytes`.
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    ::crc32c::crc32c_append(crc, bytes)
}

/// As [`crc32c_append`] for one batch, whose own checksum must have been verified.
pub fn crc32c_append_batch(crc: u32, batch: &[u8]) -> u32 {
    match BatchHeader::parse(batch) {
        Ok(header) if header.size == batch.len() && header.size >= COMBINED_BYTES_MIN => {
            let (before, covered) = batch.split_at(layout::ATTRIBUTES);
            crc32c_combine(crc32c_append(crc, before), header.crc, covered.len())
        }
        _ => crc32c_append(crc, batch),
    }
}

/// The CRC-32C of the bytes whose checksum is `first`, followed by `second_len` bytes whose
/// checksum is `second`.
///
/// Appending `n` bytes multiplies a checksum by x^(8n) modulo the polynomial. The powers for each
/// bit of `n` are constants here; the `crc32c` crate derives them in every call, which takes as
/// long as the checksum of 400 KB.
pub fn crc32c_combine(first: u32, second: u32, second_len: usize) -> u32 {
    let shifts = SHIFTS.iter().enumerate().filter(|(bit, _)| (second_len >> bit) & 1 == 1);
    shifts.fold(first, |sum, (_, shift)| multiply(sum, *shift)) ^ second
}

/// The CRC-32C polynomial. In all values the highest bit is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82F6_3B78;

/// x^(8 * 2^i) at index `i`.
const SHIFTS: [u32; usize::BITS as usize] = {
    let mut shifts = [1 << (31 - 8); usize::BITS as usize];
    let mut at = 1;
    while at < shifts.len() {
        shifts[at] = multiply(shifts[at - 1], shifts[at - 1]);
        at += 1;
    }
    shifts
};

const fn multiply(mut a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    while a != 0 {
        product ^= b & (a >> 31).wrapping_neg();
        a <<= 1;
        b = (b >> 1) ^ (POLYNOMIAL & (b & 1).wrapping_neg());
    }
    product
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn combining_checksums_gives_the_checksum_of_the_joined_bytes() {
        let bytes: Vec<u8> = (0..1_100_000_u32).map(|it| (it % 251) as u8).collect();
        for len in [0, 1, 2, 255, 4_096, 65_537, (1 << 20) - 1, bytes.len()] {
            let (bytes, second) = (&bytes[..len], crc32c(&bytes[..len]));
            for first in [0, 1, 0xDEAD_BEEF, u32::MAX] {
                assert_eq!(
                    crc32c_combine(first, second, len),
                    crc32c_append(first, bytes),
                    "{len}"
                );
            }
        }
    }
}
