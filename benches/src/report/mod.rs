//! The report of a run, as tables, plots and JSON.

mod files;
mod latency_plot;
mod layouts;
mod page;
mod svg;
mod tables;
mod throughput_plot;

pub use files::{redraw, write_report};
pub use page::markdown;
