//! The program behind `cargo xtask upgrade` and `cargo xtask fixtures`, which build its binaries.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Result, bail};
use upgrade::fixture::{self, Kind};

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match run(&args.iter().map(String::as_str).collect::<Vec<_>>()) {
        Ok(passed) => {
            println!("{passed} passed, 0 failed");
            ExitCode::SUCCESS
        }
        Err(error) => {
            println!("FAILED: {error:#}\n0 passed, 1 failed");
            ExitCode::FAILURE
        }
    }
}

/// Returns the number of checks that passed.
fn run(args: &[&str]) -> Result<usize> {
    match args {
        ["rolling", old, new] => upgrade::rolling::run(Path::new(old), Path::new(new)).map(|()| 1),
        ["fixtures", binary, folder] => {
            for kind in Kind::ALL {
                let archive = fixture::write(Path::new(binary), kind, Path::new(folder))?;
                println!("wrote {}", archive.display());
            }
            Ok(Kind::ALL.len())
        }
        _ => bail!("usage: upgrade rolling OLD_BINARY NEW_BINARY | upgrade fixtures BINARY FOLDER"),
    }
}
