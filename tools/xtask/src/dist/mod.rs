//! `cargo xtask dist`: a tarball and a Debian package of a stripped release build.

mod contents;
mod debian;
mod run;

pub use run::{Args, run};
