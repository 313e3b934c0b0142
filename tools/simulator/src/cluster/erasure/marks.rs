//! Values that can be found in any file, and the batches that hold them.

use record::BatchBuilder;

const PREFIX: &[u8] = b"marked value #";

/// The number of a value. It is sent only once, so an acknowledged value has no duplicate.
pub type Mark = u64;

/// A batch with one record for each mark, which is also its key.
pub fn batch_of(marks: &[Mark], value_bytes: usize) -> Vec<u8> {
    let mut batch = BatchBuilder::new();
    for mark in marks {
        let mut value = [PREFIX, &mark.to_be_bytes()].concat();
        value.resize(value.len().max(value_bytes), b'.');
        let now_ms = runtime::time::wall_clock_ms();
        batch.push(now_ms, Some(&mark.to_be_bytes()), Some(&value), &[]).expect("it is small");
    }
    batch.finish().expect("nothing is compressed").to_vec()
}

/// The marks in any bytes.
pub fn marks_in(content: &[u8]) -> impl Iterator<Item = Mark> {
    let mark_at = |at: usize| content[at + PREFIX.len()..].first_chunk().copied();
    memchr::memmem::find_iter(content, PREFIX).filter_map(mark_at).map(Mark::from_be_bytes)
}
