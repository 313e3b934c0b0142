//! Gives dead letters the time of the node that appends them.
//!
//! That node validates timestamps against its own clock (`message.timestamp.after.max.ms`). With
//! the time of the share partition's leader, clock skew would drop the letters.

use bytes::Bytes;
use record::BatchBuilder;

/// The uncompressed `batch` with `now_ms` as every record's timestamp; `None` if it is invalid.
pub(crate) fn with_timestamp(batch: &[u8], now_ms: i64) -> Option<Bytes> {
    let batch = record::batches(batch).next()?.ok()?;
    batch.verify_crc().ok()?;
    let mut rebuilt = BatchBuilder::new();
    for letter in batch.records().ok()? {
        let letter = letter.ok()?;
        let headers: Vec<_> = letter.headers.map(|it| (it.key, it.value)).collect();
        rebuilt.push(now_ms, letter.key, letter.value, &headers).ok()?;
    }
    rebuilt.finish().ok().map(Bytes::copy_from_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letters(now_ms: i64) -> Vec<u8> {
        let mut batch = BatchBuilder::new();
        batch.push(now_ms, Some(b"key"), Some(b"value"), &[(b"offset", Some(b"7"))]).unwrap();
        batch.push(now_ms, None, None, &[(b"offset", Some(b"8"))]).unwrap();
        batch.finish().unwrap().to_vec()
    }

    #[test]
    fn letters_from_a_clock_that_is_ahead_change_only_their_timestamps() {
        assert_eq!(with_timestamp(&letters(43_201_000), 1_000).unwrap(), letters(1_000));
    }

    #[test]
    fn a_corrupt_batch_gets_no_new_checksum() {
        let mut batch = letters(1_000);
        *batch.last_mut().unwrap() ^= 1;
        assert_eq!(with_timestamp(&batch, 2_000), None);
    }
}
