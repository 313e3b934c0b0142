//! Reverses a link: the old site's topics become mirrors of the copies that were promoted elsewhere.
//!
//! It runs on the old site, and changes nothing on the new one, which is now the *source*.
//!
//! - `promoted.rs`: the source's record of what it had copied at the promotion;
//! - `last_batches.rs`: the part of that record which the promotion reads from the logs;
//! - `listing.rs`, `summary.rs`: summaries of batches, which both sites compute in the same way;
//! - `comparison.rs`, `findings.rs`: what one partition holds that the source lacks;
//! - `survey.rs`: runs the comparisons, and chooses what happens to each topic;
//! - `differences.rs`, `group_offsets.rs`: what differs besides records;
//! - `offset_removal.rs`: removes the group offsets that the source lacks;
//! - `steps.rs`, `changes.rs`: the two steps, and their metadata records;
//! - `report.rs`: the response to the operator.

mod changes;
mod comparison;
mod differences;
mod findings;
mod group_offsets;
mod last_batches;
mod listing;
mod offset_removal;
mod promoted;
mod report;
mod steps;
mod summary;
mod survey;
mod text;

pub(crate) use group_offsets::OffsetsCall;
pub(crate) use last_batches::read_last_batches;
pub(crate) use listing::ListingCall;
pub use listing::describe_batches;
pub(crate) use offset_removal::RemovalCall;
pub use promoted::describe_promotions;
pub use report::Report;
pub use steps::{Reversal, ReversalRequest, prepare_reversal};
pub(crate) use steps::{UNFINISHED_REVERSAL, reject_unfinished};
