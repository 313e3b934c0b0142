//! Integration tests of `coordinator`, in one binary: each further binary costs a link step.

mod bounds;
mod golden;
mod interleavings;
mod modern;
mod transactional;
mod transcripts;
mod world;
