//! Tiered storage on the built binary.

mod lifecycle;
mod restore;
mod s3;
mod tiers;
