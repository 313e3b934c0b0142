//! Blocking HTTP and HTTPS requests with reqwest, for OAuth key sets and for the client library.
//!
//! Each request has a connection, a thread and a tokio runtime of its own, so no executor runs on
//! the caller's thread and nothing outlives the request. Proxies and redirects are not followed.

#![forbid(unsafe_code)]

mod request;

pub use request::{Request, Response};
