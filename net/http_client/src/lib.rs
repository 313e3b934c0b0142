//! Blocking HTTP and HTTPS requests with hyper, for OAuth key sets and for the client library.
//!
//! Each request has a connection, a thread and a tokio runtime of its own, so no executor runs on
//! the caller's thread and nothing outlives the request. Proxies and redirects are not followed.
//! reqwest was rejected because it resolves `.` and `..` in a path, even encoded ones, so a request
//! for a subject of that name would reach another resource.

#![forbid(unsafe_code)]

mod request;

pub use request::{Request, Response};
