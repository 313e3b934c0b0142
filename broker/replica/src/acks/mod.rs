//! The results of appends, and when they may be sent.

pub(crate) mod acknowledger;
pub(crate) mod append_error;
pub(crate) mod append_part;
mod produce_timeouts;
pub(crate) mod queued_acks;
pub(crate) mod replica_acks;
