//! Moves committed batches from the tail caches to segments.

mod cached_writes;
pub(crate) mod flusher;
#[cfg(test)]
mod tests;
