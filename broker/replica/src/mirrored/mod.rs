//! Fills read-only topics with the batches of another cluster, at their original offsets.

mod append;
mod open_transactions;
mod plan;
#[cfg(test)]
mod tests;

pub use append::{
    MirroredAppend, MirroredAppendError, MirroredAppender, MirroredPosition, PlacedAppend,
};
pub(crate) use open_transactions::abort_mirrored_transactions;
