//! Tiered storage on the built binary.

mod bad_items;
mod lifecycle;
mod ownership;
mod restore;
#[cfg(feature = "s3-tests")]
mod s3;
mod site;
mod starts;
mod tiers;
