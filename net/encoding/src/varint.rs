//! Variable-length integers, unsigned and zig-zag, as in Kafka, Protobuf and Avro. Tuned for the
//! one- and two-byte forms that nearly all lengths and deltas of records take.
//!
//! Limits are Kafka's (`ByteUtils.readVarint`): five bytes for 32 bits, ten for 64; bits that do
//! not fit are dropped, a continuation beyond the limit is an error.

/// Why a variable-length integer could not be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VarintFault {
    /// The input ends inside the integer.
    Eof,
    /// The encoding is longer than the integer's width allows.
    TooLong,
}

/// The maximum encoded size of an `i32`.
pub const VARINT_BYTES_MAX: usize = 5;
/// The maximum encoded size of an `i64`.
pub const VARLONG_BYTES_MAX: usize = 10;

#[inline(always)]
fn unzigzag32(v: u32) -> i32 {
    ((v >> 1) as i32) ^ -((v & 1) as i32)
}

#[inline(always)]
fn unzigzag64(v: u64) -> i64 {
    ((v >> 1) as i64) ^ -((v & 1) as i64)
}

#[inline(always)]
fn zigzag(v: i64) -> u64 {
    ((v << 1) ^ (v >> 63)) as u64
}

#[inline(always)]
fn read<const BYTES_MAX: usize>(buf: &[u8], at: &mut usize) -> Result<u64, VarintFault> {
    let Some(&first) = buf.get(*at) else {
        return Err(VarintFault::Eof);
    };
    if first < 0x80 {
        *at += 1;
        return Ok(u64::from(first));
    }
    read_long::<BYTES_MAX>(buf, at)
}

fn read_long<const BYTES_MAX: usize>(buf: &[u8], at: &mut usize) -> Result<u64, VarintFault> {
    let mut value = 0u64;
    for i in 0..BYTES_MAX {
        let Some(&b) = buf.get(*at + i) else {
            return Err(VarintFault::Eof);
        };
        value |= u64::from(b & 0x7f) << (7 * i);
        if b < 0x80 {
            *at += i + 1;
            return Ok(value);
        }
    }
    Err(VarintFault::TooLong)
}

/// Reads an unsigned 32-bit integer at `*at` and advances `*at` past it.
#[inline(always)]
pub fn read_u32(buf: &[u8], at: &mut usize) -> Result<u32, VarintFault> {
    read::<VARINT_BYTES_MAX>(buf, at).map(|v| v as u32)
}

/// Like [`read_u32`], for 64 bits.
#[inline(always)]
pub fn read_u64(buf: &[u8], at: &mut usize) -> Result<u64, VarintFault> {
    read::<VARLONG_BYTES_MAX>(buf, at)
}

/// Like [`read_u32`], in zig-zag form.
#[inline(always)]
pub fn read_i32(buf: &[u8], at: &mut usize) -> Result<i32, VarintFault> {
    read_u32(buf, at).map(unzigzag32)
}

/// Like [`read_u64`], in zig-zag form.
#[inline(always)]
pub fn read_i64(buf: &[u8], at: &mut usize) -> Result<i64, VarintFault> {
    read_u64(buf, at).map(unzigzag64)
}

/// Removes an integer from the front of `input`, with one of the `read_` functions.
#[inline]
pub fn take<T>(
    input: &mut &[u8],
    read: impl FnOnce(&[u8], &mut usize) -> Result<T, VarintFault>,
) -> Result<T, VarintFault> {
    let mut at = 0;
    let value = read(input, &mut at)?;
    *input = &input[at..];
    Ok(value)
}

/// Passes the bytes of the shortest form of `v` to `put`.
#[inline]
pub fn write_u64(mut v: u64, mut put: impl FnMut(u8)) {
    while v >= 0x80 {
        put(v as u8 | 0x80);
        v >>= 7;
    }
    put(v as u8);
}

/// Appends `v` in its shortest zig-zag form.
#[inline]
pub fn write_i32(out: &mut Vec<u8>, v: i32) {
    write_i64(out, v.into());
}

/// Appends `v` in its shortest zig-zag form.
#[inline]
pub fn write_i64(out: &mut Vec<u8>, v: i64) {
    write_u64(zigzag(v), |byte| out.push(byte));
}

/// Writes `v` in its shortest zig-zag form at `at`, and returns the position after it.
///
/// # Panics
/// If `buf` ends earlier.
#[inline(always)]
pub fn put_i64(buf: &mut [u8], at: usize, v: i64) -> usize {
    match zigzag(v) {
        v @ ..0x80 => {
            buf[at] = v as u8;
            at + 1
        }
        v @ ..0x4000 => {
            (buf[at], buf[at + 1]) = (v as u8 | 0x80, (v >> 7) as u8);
            at + 2
        }
        // The bound lets the compiler drop the caller's later index checks.
        v => at + put_long(&mut buf[at..], v).min(VARLONG_BYTES_MAX),
    }
}

#[cold]
fn put_long(buf: &mut [u8], v: u64) -> usize {
    let mut at = 0;
    write_u64(v, |byte| {
        buf[at] = byte;
        at += 1;
    });
    at
}

/// Bytes that [`write_u64`] writes for `v`.
#[inline]
pub fn len_u64(v: u64) -> usize {
    match v {
        ..0x80 => 1,
        0x80..0x4000 => 2,
        _ => {
            // Without the hint the bit scan, which is slow on AMD, runs for every value.
            std::hint::cold_path();
            v.ilog2() as usize / 7 + 1
        }
    }
}

/// Bytes that [`write_i32`] appends for `v`.
#[inline]
pub fn len_i32(v: i32) -> usize {
    len_i64(v.into())
}

/// Bytes that [`write_i64`] appends for `v`.
#[inline]
pub fn len_i64(v: i64) -> usize {
    len_u64(zigzag(v))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_i32_round_trips_with_the_predicted_length(v in any::<i32>()) {
            let mut out = Vec::new();
            write_i32(&mut out, v);
            prop_assert_eq!(out.len(), len_i32(v));
            let mut at = 0;
            prop_assert_eq!(read_i32(&out, &mut at), Ok(v));
            prop_assert_eq!(at, out.len());
        }

        #[test]
        fn an_i64_round_trips_with_the_predicted_length(v in any::<i64>()) {
            let mut out = Vec::new();
            write_i64(&mut out, v);
            prop_assert_eq!(out.len(), len_i64(v));
            let mut at = 0;
            prop_assert_eq!(read_i64(&out, &mut at), Ok(v));
            prop_assert_eq!(at, out.len());
        }
    }

    #[test]
    fn small_integers_and_the_edges_have_the_right_length() {
        for (v, n) in [(0, 1), (-1, 1), (63, 1), (-64, 1), (64, 2), (8191, 2), (8192, 3)] {
            assert_eq!(len_i32(v), n, "{v}");
            assert_eq!(len_i64(i64::from(v)), n, "{v}");
        }
        assert_eq!(len_i32(i32::MIN), 5);
        assert_eq!(len_i64(i64::MIN), 10);
    }

    #[test]
    fn both_writers_and_the_length_agree_around_every_power_of_two() {
        let powers = (0..64).map(|bit| 1_i64 << bit);
        for v in powers.flat_map(|it| [it, it.wrapping_sub(1), it.wrapping_neg(), !it]) {
            let (mut appended, mut buf) = (vec![0], [0; 1 + VARLONG_BYTES_MAX]);
            write_i64(&mut appended, v);
            let end = put_i64(&mut buf, 1, v);
            assert_eq!((&buf[..end], end), (&appended[..], 1 + len_i64(v)), "{v}");
        }
    }

    #[test]
    fn bits_beyond_the_width_are_dropped() {
        let mut input = &[0xff, 0xff, 0xff, 0xff, 0x7f, 9][..];
        assert_eq!((take(&mut input, read_u32), input), (Ok(u32::MAX), &[9][..]));
        assert_eq!(read_u64(&[&[0x80; 9][..], &[0x7f]].concat(), &mut 0), Ok(1 << 63));
    }

    #[test]
    fn truncated_and_overlong_integers_give_different_errors() {
        assert_eq!(read_i32(&[0x80, 0x80], &mut 0), Err(VarintFault::Eof));
        assert_eq!(read_i32(&[0xff; 6], &mut 0), Err(VarintFault::TooLong));
        assert_eq!(read_i64(&[0xff; 11], &mut 0), Err(VarintFault::TooLong));
    }
}
