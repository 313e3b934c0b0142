//! Runs the external commands of a task.
//!
//! Every command runs in the repository root with the caller's environment. `CARGO` is the cargo
//! that started xtask, so a toolchain override also applies to child processes.

use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The root of the repository: two folders above this crate.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).unwrap_or(here).to_path_buf()
}

/// Cargo's target directory, the parent of the profile directories.
pub fn target_dir() -> PathBuf {
    match std::env::var_os("CARGO_TARGET_DIR") {
        Some(dir) => root().join(dir),
        None => root().join("target"),
    }
}

pub fn cargo() -> Command {
    command(std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()))
}

/// Selected beside other packages, it makes them share the debug build of the whole workspace.
pub const UNIFY: &str = "--package=unify";

/// Builds a package's binary in the shared debug build, and returns a command that runs it.
pub fn tool(name: &str) -> Result<Command> {
    must(cargo().args(["build", UNIFY, "--package", name, "--bin", name]))?;
    built(name)
}

/// A program of the debug build, which lies beside xtask wherever cargo is configured to put it.
pub fn built(path: &str) -> Result<Command> {
    Ok(command(std::env::current_exe()?.with_file_name(path)))
}

pub fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    // `cargo run` describes xtask's package in the environment. ring's build script watches these
    // variables, so passing them on would rebuild it and its dependents after each direct build.
    for (name, _) in std::env::vars_os() {
        let is_of_package =
            |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        if name.to_str().is_some_and(is_of_package) {
            command.env_remove(name);
        }
    }
    command
}

/// Prints the command line, so that the user can run it separately.
pub fn show(command: &Command) {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let line: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    eprintln!("$ {}", line.join(" "));
}

/// Runs a command with inherited output; returns true if it exits with 0.
pub fn succeeds(command: &mut Command) -> Result<bool> {
    show(command);
    let status = command.status().with_context(|| not_started(command))?;
    Ok(status.success())
}

pub fn must(command: &mut Command) -> Result<()> {
    if succeeds(command)? {
        return Ok(());
    }
    bail!("{} failed", command.get_program().to_string_lossy())
}

/// Standard output of a command that has to succeed.
pub fn output(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| not_started(command))?;
    if !output.status.success() {
        show(command);
        bail!("{} failed", command.get_program().to_string_lossy());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a command and passes each line of its standard output to `each`; returns true if it exits
/// with 0.
pub fn watched(command: &mut Command, mut each: impl FnMut(&str) -> Result<()>) -> Result<bool> {
    show(command);
    let child = command.stdout(Stdio::piped()).spawn();
    let mut child = child.with_context(|| not_started(command))?;
    let output = child.stdout.take().context("no standard output")?;
    for line in BufReader::new(output).lines() {
        each(&line?)?;
    }
    Ok(child.wait()?.success())
}

/// Takes every `NAME VALUE` or `NAME=VALUE` out of arguments that are otherwise forwarded.
pub fn take_option(args: &[String], name: &str) -> Result<(Vec<String>, Vec<String>)> {
    let (mut values, mut rest) = (Vec::new(), Vec::new());
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match arg.split_once('=') {
            Some((option, given)) if option == name => values.push(given.to_owned()),
            None if arg == name => {
                values.push(args.next().with_context(|| format!("{name} needs a value"))?.clone());
            }
            _ => rest.push(arg.clone()),
        }
    }
    Ok((values, rest))
}

fn not_started(command: &Command) -> String {
    format!("cannot start {}", command.get_program().to_string_lossy())
}
