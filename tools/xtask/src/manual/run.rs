//! Writes the book's sources, runs mdBook on them, and adds the API reference.

use super::api::{self, Library};
use super::book::Book;
use super::navigation;
use crate::tidy::Tree;
use crate::{host, step};
use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use std::fs;
use std::path::Path;
use std::process::Command;

const SETTINGS: &str = include_str!("book.toml");
const STYLE: &str = include_str!("manual.css");
const MDBOOK_PACKAGE: &str = "mdbook=0.5";

#[derive(clap::Args)]
pub struct Args {
    /// The API reference of only this library (may be repeated)
    #[arg(long, value_name = "LIBRARY")]
    api: Vec<Library>,
    /// Leave out the API reference, which type-checks the whole broker
    #[arg(long, conflicts_with = "api")]
    no_api: bool,
}

impl Args {
    fn libraries(&self) -> Vec<Library> {
        if self.no_api {
            return Vec::new();
        }
        let all = Library::value_variants().iter().copied();
        all.filter(|library| self.api.is_empty() || self.api.contains(library)).collect()
    }
}

pub fn run(args: &Args) -> Result<bool> {
    let mut mdbook = find_mdbook()?;
    let libraries = args.libraries();

    let tree = Tree::read()?;
    let mut book = Book::collect(&tree.files, |path| tree.text(path))?;
    if !libraries.is_empty() {
        book.pages.insert(api::PAGE.to_owned(), api::page(&libraries));
    }

    let staging = step::target_dir().join("manual-staging");
    let site = step::target_dir().join("manual");
    stage(&book, &staging)?;
    step::must(mdbook.arg("build").arg(&staging).arg("--dest-dir").arg(&site))?;
    fs::remove_dir_all(&staging)?;

    if !libraries.is_empty() {
        api::build(&libraries, &site)?;
    }
    println!("{}", site.join("index.html").display());
    Ok(true)
}

/// The program in `PATH`, or else conda-forge's, which is installed once into the target directory.
fn find_mdbook() -> Result<Command> {
    if host::on_path("mdbook") {
        return Ok(step::command("mdbook"));
    }
    ensure!(
        host::on_path("micromamba"),
        "mdbook is missing; run `cargo install --locked mdbook`, or install micromamba"
    );

    let prefix = step::target_dir().join("mdbook");
    let mut install = step::command(step::root().join("tools/deploy/install-package"));
    step::must(install.arg(&prefix).arg(MDBOOK_PACKAGE))?;
    Ok(step::command(prefix.join("bin/mdbook")))
}

/// Replaces `staging` with the folder that mdBook reads.
fn stage(book: &Book, staging: &Path) -> Result<()> {
    if staging.exists() {
        fs::remove_dir_all(staging)?;
    }
    write(&staging.join("book.toml"), SETTINGS)?;
    write(&staging.join("manual.css"), STYLE)?;

    let sources = staging.join("src");
    write(&sources.join("SUMMARY.md"), navigation::summary(&book.pages))?;
    for (path, text) in &book.pages {
        write(&sources.join(path), text)?;
    }
    for path in &book.images {
        write(&sources.join(path), fs::read(step::root().join(path))?)?;
    }
    Ok(())
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}
