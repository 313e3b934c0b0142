//! Reads committed records for event streams and consumer instances: [`Fetcher`].
//!
//! `client::Consumer` would hold a thread while it waits, and any number of decompressed records.

mod fetch;
mod fetcher;
mod json;
pub(crate) mod offsets;
mod page;
mod permits;
mod request;
mod schemas;
mod sending;
mod watches;

pub(crate) use fetcher::{Fetcher, Progress};
pub(crate) use json::{push_base64, push_json, push_string};
pub(crate) use page::{Field, Format, Shown, Step};
pub(crate) use permits::FetchPermits;
pub(crate) use sending::{Text, send_page};
pub(crate) use watches::Watches;
