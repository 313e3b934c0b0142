//! Joins CRC-32C values without reading their bytes again.
//!
//! Appending `n` bytes multiplies a checksum by x^(8n) modulo the polynomial. The powers for each
//! bit of `n` are constants here; `crc32c::crc32c_combine` derives them in every call, which takes
//! as long as the checksum of 400 KB.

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

/// Extends the CRC-32C `sum` with `bytes`, using their own `checksum` if it is known.
pub(super) fn sum_with(sum: u32, bytes: &[u8], checksum: Option<u32>) -> u32 {
    let Some(checksum) = checksum else { return crc32c::crc32c_append(sum, bytes) };
    let shifts = SHIFTS.iter().enumerate().filter(|(bit, _)| (bytes.len() >> bit) & 1 == 1);
    shifts.fold(sum, |sum, (_, shift)| multiply(sum, *shift)) ^ checksum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_checksum_gives_the_same_sum_as_its_bytes() {
        let bytes: Vec<u8> = (0..1_100_000_u32).map(|it| (it % 251) as u8).collect();
        for len in [0, 1, 2, 255, 4_096, 65_537, (1 << 20) - 1, bytes.len()] {
            let (bytes, known) = (&bytes[..len], Some(crc32c::crc32c(&bytes[..len])));
            for sum in [0, 1, 0xDEAD_BEEF, u32::MAX] {
                assert_eq!(sum_with(sum, bytes, known), sum_with(sum, bytes, None), "{len} bytes");
            }
        }
    }
}
