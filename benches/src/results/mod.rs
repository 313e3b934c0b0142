//! What a run has measured, and the figures and comparisons that follow from it.

mod comparison;
mod figure;
mod metric;
pub mod regression;
mod run;
mod sample;
mod statistics;

pub use comparison::{Comparison, PAIRS, Row};
pub use figure::{Figure, Latencies, range_text, rounded};
pub use regression::Suspicion;
pub use run::{Results, Section, Setup};
pub use sample::Sample;
pub use statistics::{bootstrap_interval, median, range};
