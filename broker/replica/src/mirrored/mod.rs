//! Fills read-only topics with the batches of another cluster, at their original offsets.

pub(crate) mod append;
pub(crate) mod part;
mod plan;
#[cfg(test)]
mod tests;
