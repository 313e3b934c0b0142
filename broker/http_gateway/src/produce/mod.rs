//! Writes the records of one request to one topic: [`produce`].

mod batches;
mod delivery;
mod outcome;
mod quotas;
mod request;
mod sealed;
mod sequences;
mod skipped;
mod turns;

pub(crate) use batches::Batches;
pub(crate) use outcome::Outcome;
pub(crate) use request::{Producer, produce};
