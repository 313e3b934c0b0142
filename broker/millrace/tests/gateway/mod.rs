//! The HTTP gateway on running nodes.

mod bulk;
mod clustered;
mod consumers;
mod events;
mod guards;
pub mod http;
mod http2;
mod operation;
mod otlp;
mod overload;
mod rest;
mod skipping;
mod stopping;
mod upload;
