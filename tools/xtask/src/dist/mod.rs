//! `cargo xtask dist`: a tarball, a Debian package and a container image of a stripped release
//! build.

mod contents;
mod debian;
mod image;
mod image_base;
mod oci;
mod run;

pub use run::{Args, run};
