//! Integration tests of `rpc`, in one binary: each further binary costs a link step.

#[cfg(simulation)]
mod faults;
mod hostile;
mod peers;
mod secured;
mod support;
