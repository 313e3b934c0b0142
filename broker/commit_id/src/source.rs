//! Finds the commit, and the files that change with it.
//!
//! The state of the working tree is not reported, which would mean watching all of it.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

const VARIABLE: &str = "MILLRACE_COMMIT";
const DIGITS: usize = 12;

/// The unused constants make the compiler list the variable and the files as inputs.
pub fn expression() -> String {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let root = package.ancestors().nth(2).unwrap_or(&package);
    let given = env::var(VARIABLE).ok().filter(|commit| !commit.is_empty());
    let watched = if given.is_some() { Vec::new() } else { watched_files(root) };
    let commit =
        given.or_else(|| git(root, &["rev-parse", "HEAD"])).or_else(|| from_cargo_checkout(root));
    let commit: String = commit.as_deref().unwrap_or("unknown").chars().take(DIGITS).collect();
    let mut inputs = format!("const _: Option<&str> = option_env!({VARIABLE:?});");
    for path in watched.iter().filter_map(|path| path.to_str()) {
        inputs += &format!("const _: &[u8] = include_bytes!({path:?});");
    }
    format!("{{ {inputs} {commit:?} }}")
}

fn watched_files(root: &Path) -> Vec<PathBuf> {
    let path_of = |arguments: &[&str]| git(root, arguments).map(|path| root.join(path));
    let file = |name: &str| path_of(&["rev-parse", "--git-path", name]).filter(|it| it.is_file());
    // A packed branch has no file until it moves. The reflog shows that move, or else the index.
    let branch = git(root, &["symbolic-ref", "--quiet", "HEAD"])
        .and_then(|name| [&name, "logs/HEAD", "index"].into_iter().find_map(file));
    [file("HEAD"), file("reftable/tables.list"), branch].into_iter().flatten().collect()
}

/// `cargo install --git` needs no git program, and names its checkout after the commit.
fn from_cargo_checkout(root: &Path) -> Option<String> {
    let name = root.file_name()?.to_str()?;
    let is_commit = name.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_commit && root.join(".cargo-ok").exists()).then(|| name.to_owned())
}

fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    // Unpacked sources may lie inside an unrelated repository.
    if !root.join(".git").exists() {
        return None;
    }
    let output = Command::new("git").current_dir(root).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
