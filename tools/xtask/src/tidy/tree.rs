//! The input of the checks: all files that git does not ignore, and cargo's crate metadata.

use crate::step;
use anyhow::{Context, Result};
use cargo_metadata::{Metadata, MetadataCommand};

const PLATFORMS: [&str; 2] = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu"];

pub struct Tree {
    /// Paths from the root, with `/`, sorted.
    pub files: Vec<String>,
    pub metadata: Metadata,
}

/// A source file of ours with its text.
pub struct Source<'a> {
    pub path: &'a str,
    pub text: String,
}

impl Tree {
    pub fn read() -> Result<Self> {
        let mut git = step::command("git");
        let list = step::output(git.args(["ls-files", "-co", "--exclude-standard"]))?;
        let mut files: Vec<String> = list.lines().map(str::to_owned).collect();
        files.retain(|path| step::root().join(path).is_file());
        files.sort();
        // Libraries have other dependencies on platforms that Millrace does not run on.
        let platforms = PLATFORMS.map(|it| format!("--filter-platform={it}"));
        let metadata =
            MetadataCommand::new().current_dir(step::root()).other_options(platforms).exec();
        Ok(Self { files, metadata: metadata.context("cargo metadata")? })
    }

    pub fn text(&self, path: &str) -> Result<String> {
        std::fs::read_to_string(step::root().join(path))
            .with_context(|| format!("cannot read {path}"))
    }

    /// Every Markdown file.
    pub fn documents(&self) -> impl Iterator<Item = Result<Source<'_>>> {
        let paths = self.files.iter().filter(|path| path.ends_with(".md"));
        paths.map(|path| Ok(Source { path, text: self.text(path)? }))
    }

    /// Every Rust file of the repository, including test programs for third-party clients.
    pub fn sources(&self) -> impl Iterator<Item = Result<Source<'_>>> {
        let paths = self.files.iter().filter(|path| path.ends_with(".rs"));
        paths.map(|path| Ok(Source { path, text: self.text(path)? }))
    }
}
