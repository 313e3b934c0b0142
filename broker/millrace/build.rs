//! Sets `MILLRACE_COMMIT` for `--version`: the commit that this build was made from, or `unknown`.
//!
//! Cargo reruns a script whose watched file is missing at every build, so only existing files are
//! watched. The state of the working tree is not reported, which would mean watching all of it.

use std::env;
use std::path::Path;
use std::process::Command;

const VARIABLE: &str = "MILLRACE_COMMIT";
const DIGITS: usize = 12;

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    // The simulator has no command line, and should not be rebuilt after every commit.
    if env::var_os("CARGO_CFG_SIMULATION").is_some() {
        return;
    }
    // A script runs in its package's directory.
    let root = Path::new("../..").canonicalize().unwrap_or_default();
    let given = env::var(VARIABLE).ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(|| from_git(&root)).or_else(|| from_cargo_checkout(&root));
    let commit: String = commit.as_deref().unwrap_or("unknown").chars().take(DIGITS).collect();
    println!("cargo::rustc-env={VARIABLE}={commit}");
}

fn from_git(root: &Path) -> Option<String> {
    // Unpacked sources may lie inside an unrelated repository.
    if !root.join(".git").exists() {
        return None;
    }
    let commit = git(root, &["rev-parse", "HEAD"])?;
    let branch = git(root, &["symbolic-ref", "--quiet", "HEAD"]);
    let path_of = |name: &str| Some(root.join(git(root, &["rev-parse", "--git-path", name])?));
    // A packed branch has no file until the next commit creates one in its directory.
    let branch = branch.and_then(|name| {
        path_of(&name)?.ancestors().find(|path| path.exists()).map(Path::to_owned)
    });
    let watched = [path_of("HEAD"), path_of("reftable"), branch].into_iter().flatten();
    for path in watched.filter(|path| path.exists()) {
        println!("cargo::rerun-if-changed={}", path.display());
    }
    Some(commit)
}

/// `cargo install --git` needs no git program, and names its checkout after the commit.
fn from_cargo_checkout(root: &Path) -> Option<String> {
    let name = root.file_name()?.to_str()?;
    let is_commit = name.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_commit && root.join(".cargo-ok").exists()).then(|| name.to_owned())
}

fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(root).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
