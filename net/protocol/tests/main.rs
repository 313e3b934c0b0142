//! Integration tests of `protocol`, in one binary: each further binary costs a link step.

mod bombs;
mod golden;
mod hot_paths;
mod lenient;
mod tables;
