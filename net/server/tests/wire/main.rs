//! Tests the server on real or simulated sockets, with a service that each test controls.

mod harness;

mod bad_input;
mod deadlines;
mod limits;
mod login;
mod moves;
mod order;
mod stop;
