//! One build of test binaries: the cargo commands that share it, and what it contains.

use super::case::Binary;
use crate::{sim, step};
use anyhow::Result;
use cargo_metadata::Message;
use std::process::Command;

pub struct Build {
    cargo: fn() -> Command,
    /// Empty for the whole workspace.
    packages: Vec<String>,
    options: Vec<String>,
}

#[derive(Default)]
pub struct Artifacts {
    pub binaries: Vec<Binary>,
    pub has_doc_tests: bool,
}

impl Build {
    pub fn real(packages: &[String], features: Option<&str>) -> Build {
        let features = features.map(|features| format!("--features={features}"));
        let unify = (!packages.is_empty()).then(|| step::UNIFY.to_owned());
        let options = features.into_iter().chain(unify).collect();
        Build { cargo: step::cargo, packages: packages.to_vec(), options }
    }

    pub fn simulated(packages: &[&str]) -> Build {
        let owned = |words: &[&str]| words.iter().map(ToString::to_string).collect();
        Build { cargo: sim::cargo, packages: owned(packages), options: owned(&sim::PROFILE) }
    }

    pub fn cargo_test(&self) -> Command {
        let mut test = (self.cargo)();
        test.args(["test", "--no-fail-fast"]).args(&self.options);
        test.args(self.packages.is_empty().then_some("--workspace"));
        test.args(self.packages.iter().flat_map(|name| ["--package", name]));
        test
    }

    /// Returns `None` if the build fails; cargo has then printed why.
    pub fn compile(&self) -> Result<Option<Artifacts>> {
        let mut cargo = self.cargo_test();
        cargo.args(["--no-run", "--message-format=json-render-diagnostics"]);
        let mut artifacts = Artifacts::default();
        let is_built = step::watched(&mut cargo, |line| {
            // A procedural macro may print other lines.
            if !line.starts_with('{') {
                return Ok(());
            }
            let Message::CompilerArtifact(artifact) = serde_json::from_str(line)? else {
                return Ok(());
            };
            // Crates are named after their folders.
            let folder = artifact.manifest_path.with_file_name("");
            let package = folder.file_name().unwrap_or_default().to_owned();
            let is_selected = artifact.profile.test || self.packages.contains(&package);
            artifacts.has_doc_tests |= is_selected && artifact.target.doctest;
            if let Some(path) = artifact.executable.filter(|_| artifact.profile.test) {
                let binary = Binary { package, folder: folder.into(), path: path.into() };
                artifacts.binaries.push(binary);
            }
            Ok(())
        })?;
        Ok(is_built.then_some(artifacts))
    }
}
