//! `--headline` and `--backends`: the published figures in one run of bounded length, as Markdown
//! tables and SVG plots.
//!
//! Unlike the general comparison, the run takes one experiment at a time through all systems, so
//! that each row is complete before the next begins and a failure loses only its own samples.

mod budget;
mod contender;
mod experiment;
mod figure;
mod latency_plot;
mod markdown;
mod plan;
mod request;
mod results;
mod session;
mod svg;
mod table;
mod throughput_plot;

pub use experiment::PAIRS;
pub use figure::{Latencies, rounded};
pub use latency_plot::{Series, percentile_rows};
pub use request::Request;
pub use results::redraw;
pub use session::run;
