//! Builds earlier commits from git history, once for each profile, and keeps only the binaries.

use crate::{broker, pgo, step};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

/// The commits of releases 0.1, 0.2 and so on.
pub const COMMITS: [&str; 5] = ["c2a64c2", "b4192baa", "9ebdb257", "d312d99e", "c6ad39c7"];
/// Takes the place of the profile in the name of a `dist` build with profile-guided optimization.
const TRAINED: &str = "trained";

/// The commit of a release such as `0.4` or `v0.4.0`. Any other name is left to git.
fn commit_of(name: &str) -> &str {
    let version = name.strip_prefix('v').unwrap_or(name);
    let minor = version.strip_prefix("0.").map(|rest| rest.strip_suffix(".0").unwrap_or(rest));
    let commit = minor.and_then(|it| COMMITS.get(it.parse::<usize>().ok()?.checked_sub(1)?));
    commit.copied().unwrap_or(name)
}

fn hash_of(name: &str) -> Result<String> {
    let mut resolve = step::command("git");
    resolve.args(["rev-parse", "--quiet", "--verify", &format!("{}^{{commit}}", commit_of(name))]);
    let hash = step::output(&mut resolve).with_context(|| {
        format!("{name} is no release or commit of this clone; if it is shallow, run git fetch --unshallow")
    })?;
    Ok(hash.trim().to_owned())
}

fn folder() -> PathBuf {
    step::target_dir().join("releases")
}

fn binary_of(releases: &Path, hash: &str, kind: &str) -> PathBuf {
    releases.join(format!("millrace-{hash}-{kind}"))
}

fn find_optimized(releases: &Path, hash: &str) -> Option<PathBuf> {
    let binaries = [TRAINED, broker::DIST, "release"].map(|kind| binary_of(releases, hash, kind));
    binaries.into_iter().find(|binary| binary.exists())
}

/// For a test of behaviour, which any optimized build that exists already serves too.
pub fn find_or_build(name: &str, profile: &str) -> Result<PathBuf> {
    match find_optimized(&folder(), &hash_of(name)?) {
        Some(binary) => Ok(binary),
        None => build(name, profile),
    }
}

/// A `dist` build is trained if that of the working tree would be, and with the same loads.
pub fn build(name: &str, profile: &str) -> Result<PathBuf> {
    let hash = hash_of(name)?;
    let hash = hash.as_str();
    let releases = folder();
    let trainer = (profile == broker::DIST).then(|| pgo::Tools::find().ok()).flatten();
    let kind = if trainer.is_some() { TRAINED } else { profile };
    let binary = binary_of(&releases, hash, kind);
    if binary.exists() {
        return Ok(binary);
    }
    let tree = releases.join(hash);
    fs::create_dir_all(&tree)?;
    let (archive, target) = (tree.join("source.tar"), tree.join("target"));
    step::must(step::command("git").args(["archive", "--output"]).arg(&archive).arg(hash))?;
    step::must(step::command("tar").current_dir(&tree).arg("-xf").arg(&archive))?;
    let cargo_build = || {
        let mut build = step::cargo();
        build.current_dir(&tree).env("CARGO_TARGET_DIR", &target).env("MILLRACE_COMMIT", hash);
        build.args(["build", "--locked", "--bin=millrace", "--profile", profile]);
        // With the features of an install. Release 0.1 has no package of this name.
        build.args(tree.join("broker/millrace").exists().then_some("--package=millrace"));
        build
    };
    let built = match trainer {
        Some(tools) => tools.build(&target, &cargo_build),
        None => step::must(&mut cargo_build()).map(|()| broker::binary_in(&target, profile)),
    };
    fs::rename(
        built.with_context(|| format!("cannot build {name} with the profile {profile}"))?,
        &binary,
    )?;
    fs::remove_dir_all(&tree)?;
    Ok(binary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_is_named_by_its_version_and_anything_else_by_git() {
        assert_eq!(["0.4", "0.4.0", "v0.4.0"].map(commit_of), ["d312d99e"; 3]);
        let others = ["0.0", "0.4.1", "0.99", "main~2"];
        assert_eq!(others.map(commit_of), others);
    }

    #[test]
    fn only_an_optimized_build_of_the_same_commit_is_reused() {
        let releases = tempfile::tempdir().unwrap();
        let releases = releases.path();
        fs::write(binary_of(releases, "a", "dev"), "").unwrap();
        fs::write(binary_of(releases, "b", TRAINED), "").unwrap();

        assert_eq!(find_optimized(releases, "a"), None);
        assert_eq!(find_optimized(releases, "b"), Some(binary_of(releases, "b", TRAINED)));
    }
}
