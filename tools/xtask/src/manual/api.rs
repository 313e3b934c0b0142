//! The API reference of the released libraries, and the page that leads to it.

use crate::step;
use anyhow::{Context, Result};
use clap::ValueEnum;
use std::fs;
use std::path::Path;

pub const PAGE: &str = "api-reference.md";
/// The folder of rustdoc's output in the site.
const FOLDER: &str = "api";

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Library {
    MillraceClient,
    Client,
    Embedded,
}

impl Library {
    fn cargo_args(self) -> &'static [&'static str] {
        match self {
            Self::MillraceClient => {
                &["--package=millrace-client", "--features=millrace-client/tokio"]
            }
            Self::Client => &["--package=client"],
            Self::Embedded => &["--package=millrace"],
        }
    }

    /// The path by which Rust code names the library.
    fn module(self) -> &'static str {
        match self {
            Self::MillraceClient => "millrace_client",
            Self::Client => "client",
            Self::Embedded => "millrace::embedded",
        }
    }

    fn guide(self) -> &'static str {
        match self {
            Self::MillraceClient => "[The Rust client](docs/develop/rust-client.md)",
            Self::Client => "[The blocking Rust client](docs/develop/blocking-client.md)",
            Self::Embedded => "[A broker inside a test](docs/develop/embedded.md)",
        }
    }
}

pub fn page(libraries: &[Library]) -> String {
    let mut page = "# API reference\n\n| library | guide |\n|---|---|\n".to_owned();
    for library in libraries {
        let module = library.module();
        let folder = module.replace("::", "/");
        page += &format!("| [`{module}`]({FOLDER}/{folder}/index.html) | {} |\n", library.guide());
    }
    page + "\nThe API reference has a search of its own.\n"
}

/// Runs rustdoc, and moves its output into `site`.
pub fn build(libraries: &[Library], site: &Path) -> Result<()> {
    let target = step::target_dir();

    // rustdoc would add the crates of every earlier `cargo doc` to its list and its search.
    step::must(step::cargo().args(["clean", "--quiet", "--doc", "--target-dir"]).arg(&target))?;

    let mut doc = step::cargo();
    doc.args(["doc", "--locked", "--no-deps", "--lib", "--target-dir"]).arg(&target);
    step::must(doc.args(libraries.iter().flat_map(|library| library.cargo_args())))?;

    fs::rename(target.join("doc"), site.join(FOLDER)).context("cannot move rustdoc's output")
}
