//! `cargo xtask manual`: builds the manual into a site with mdBook, beside the API reference.
//!
//! The pages are written to be read as files, so they contain nothing for mdBook. The site has the
//! layout of the repository, and is built from a copy of the pages and of what they link to.

mod api;
mod book;
mod navigation;
mod run;

pub use run::{Args, run};
