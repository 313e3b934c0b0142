//! Integration tests of `coordinator`, in one binary: each further binary costs a link step.

mod bounds;
mod golden;
mod interleavings;
mod transcripts;
mod world;
