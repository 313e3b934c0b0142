//! Tests the server on real or simulated sockets, with a service that each test controls.

mod harness;

mod deadlines;
mod limits;
mod order;
mod refusals;
mod stop;
