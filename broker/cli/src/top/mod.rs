//! `millrace top`: a live view of shards, topics and consumer lag.
//!
//! A thread takes samples, two samples make a report, and the screen draws the latest report.

mod command;
mod report;
mod sample;
mod screen;

pub use command::{Args, run};
