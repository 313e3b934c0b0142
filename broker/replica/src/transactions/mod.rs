//! Begins and ends transactions on partitions.

pub(crate) mod mirrored;
pub(crate) mod writer;
