//! `millrace::embedded`: clusters inside this test's own process.

mod clients;
mod failures;
mod host;
mod records;
