//! Tests of logs and file systems without a broker: their syncs, and what a power cut leaves.

mod drives;
mod extents;
mod indexes;
mod process;
