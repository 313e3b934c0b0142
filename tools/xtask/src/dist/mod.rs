//! `cargo xtask dist`: a tarball, a Debian package and a container image of a stripped release
//! build. The first two also hold the C library.

mod contents;
mod debian;
mod image;
mod image_base;
mod library;
mod oci;
mod run;

pub use library::{
    Args as LibraryArgs, Library, PROFILE as LIBRARY_PROFILE, install as install_library,
};
pub use run::{Args, run};
