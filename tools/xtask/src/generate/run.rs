//! The list of generated files, and how each is written and checked.
//!
//! tidy checks the sources and the table of crates. The API matrix and the reference pages come
//! from built code, and the C header from cbindgen, so tests check them and tidy has nothing to
//! build.

use super::{crates, guard, messages, schemas};
use crate::tally::Tally;
use crate::tidy::Tree;
use crate::{proto_doc, step};
use anyhow::{Context, Result};
use clap::ValueEnum;
use std::fs;

/// Makes the tests of the reference pages and of the C header write them instead of comparing them.
const WRITE_REFERENCE: &str = "MILLRACE_WRITE_REFERENCE";

#[derive(clap::Args)]
pub struct Args {
    /// Only these parts (default: all)
    parts: Vec<Part>,
    /// Write nothing; fail if a file is out of date
    #[arg(long)]
    check: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Rust sources from Kafka's message schemas, such as the request guard's table
    Sources,
    /// The API matrix of docs/reference/protocol.md
    Matrix,
    /// The reference pages in docs/: configuration keys, metrics, command line
    Reference,
    /// The C header, net/millrace-c/include/millrace.h
    Header,
    /// The table of crates in broker/README.md
    Crates,
}

pub fn run(args: &Args) -> Result<bool> {
    let mut tally = Tally::default();
    let parts = if args.parts.is_empty() { Part::value_variants() } else { &args.parts };
    for part in parts {
        let findings = match (part, args.check) {
            (Part::Sources, true) => compare_sources()?,
            (Part::Sources, false) => write_sources().map(|()| Vec::new())?,
            (Part::Matrix, true) => proto_doc::check()?,
            (Part::Matrix, false) => proto_doc::write().map(|()| Vec::new())?,
            (Part::Crates, true) => crates::compare(&Tree::read()?)?,
            (Part::Crates, false) => crates::write(&Tree::read()?).map(|()| Vec::new())?,
            (Part::Reference, check) => {
                tally.run(&mut comparing_tests("millrace", "reference::", check))?;
                continue;
            }
            (Part::Header, check) => {
                tally.run(&mut comparing_tests("millrace-c", "header::", check))?;
                continue;
            }
        };
        findings.iter().for_each(|finding| println!("{finding}"));
        tally.passed += u64::from(findings.is_empty());
        tally.failed += findings.len() as u64;
    }
    println!("{tally}");
    Ok(tally.green())
}

/// Path and content of each generated source.
fn sources() -> Result<Vec<(String, String)>> {
    let schemas = schemas::load()?;
    Ok([vec![guard::render(&schemas)?], messages::render(&schemas)?].concat())
}

fn changed_sources() -> Result<Vec<(String, String)>> {
    let mut sources = sources()?;
    sources.retain(|(path, content)| {
        !fs::read_to_string(step::root().join(path)).is_ok_and(|stored| stored == *content)
    });
    Ok(sources)
}

pub fn compare_sources() -> Result<Vec<String>> {
    let finding = |(path, _)| format!("{path} is out of date; run cargo xtask generate sources");
    Ok(changed_sources()?.into_iter().map(finding).collect())
}

/// Leaves current files untouched, so that cargo does not rebuild them.
fn write_sources() -> Result<()> {
    for (path, content) in changed_sources()? {
        fs::write(step::root().join(&path), content)
            .with_context(|| format!("cannot write {path}"))?;
        println!("wrote {path}");
    }
    Ok(())
}

fn comparing_tests(package: &str, filter: &str, check: bool) -> std::process::Command {
    let mut test = step::cargo();
    test.args(["test", step::UNIFY, "--package", package, "--test", "integration", filter]);
    match check {
        true => test.env_remove(WRITE_REFERENCE),
        false => test.env(WRITE_REFERENCE, "1"),
    };
    test
}
