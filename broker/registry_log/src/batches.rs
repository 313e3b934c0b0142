//! Record batches of `_schemas`: reading them into a store, and building a conditional one.

use record::{
    BatchBuilder, BatchError, BuildError, Decompressor, FetchedBatch, FetchedBatches, Records,
};

use crate::entry::Entry;
use crate::store::Store;

/// The topic. It has one partition.
pub const TOPIC: &str = "_schemas";
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// Applies the batches of a fetch at [`Store::next_offset`]. The caller repeats that until the store
/// has reached `end`, the high watermark.
///
/// If compaction has overtaken a loaded store, a tombstone may be gone unseen. The store is then
/// reset to `log_start`, so callers must not serve from it before it has reached `end` again.
///
/// # Errors
/// If a batch is corrupt.
pub fn read_batches(
    store: &mut Store,
    bytes: &[u8],
    log_start: i64,
    end: i64,
) -> Result<(), BatchError> {
    let mut decompressor = Decompressor::new(DECOMPRESSED_BYTES_MAX);
    for fetched in FetchedBatches::new(bytes, store.next_offset, []) {
        let FetchedBatch { batch, has_records } = fetched?;
        let header = &batch.header;
        let missing = header.next_offset() - store.next_offset - i64::from(header.records_count);
        if store.is_loaded && missing > 0 {
            *store = Store::starting_at(log_start);
            return Ok(());
        }
        if has_records {
            let plain =
                decompressor.decompress(header.attributes.codec()?, batch.records_bytes())?;
            for record in Records::new(header, plain) {
                let record = record?;
                let entry = record.key.and_then(|key| Entry::decode(key, record.value));
                entry.into_iter().for_each(|entry| store.apply(entry));
            }
        }
        store.next_offset = header.next_offset();
    }
    store.is_loaded |= store.next_offset >= end;
    Ok(())
}

/// A batch that the leader of `_schemas` appends only if its log ends where `store` does.
///
/// The condition travels as the base offset, plus one because every producer sends zero. A broker
/// that does not know this rejects the batch.
///
/// # Errors
/// If the entries do not fit into a batch.
pub fn conditional_batch(
    store: &Store,
    entries: &[Entry],
    now_ms: i64,
) -> Result<Vec<u8>, BuildError> {
    let mut batch = BatchBuilder::new().base_offset(store.next_offset + 1);
    for entry in entries {
        let (key, value) = entry.encode();
        batch.push(now_ms, Some(&key), value.as_deref(), &[])?;
    }
    batch.finish().map(<[u8]>::to_vec)
}
