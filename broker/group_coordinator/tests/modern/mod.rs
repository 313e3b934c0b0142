//! Tests of consumer, share and streams groups.

mod client;
mod interleavings;
mod limits;
mod records;
mod script;
mod show;
