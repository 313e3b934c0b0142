//! The program behind `cargo xtask upgrade` and `cargo xtask fixtures`, which build its binaries.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Result, bail};
use upgrade::bucket;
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
        ["rolling", old, new] => upgrade::rolling::run(Path::new(old), Path::new(new)),
        ["fixtures", binary, root, release @ ..] if release.len() <= 1 => {
            let suffix = String::from_iter(release.iter().flat_map(|name| ["-", name]));
            let folder_of = |version| Path::new(root).join(format!("v{version}{suffix}"));
            let (binary, mut version) = (Path::new(binary), 0);
            for kind in Kind::ALL {
                version = fixture::write(binary, kind, folder_of)?;
            }
            if version < bucket::VERSION_MIN {
                return Ok(Kind::ALL.len());
            }
            bucket::write(binary, &folder_of(version))?;
            if version < fixture::DRIVES_VERSION_MIN {
                return Ok(Kind::ALL.len() + 1);
            }
            fixture::write(binary, Kind::DRIVES_KILLED, folder_of).map(|_| Kind::ALL.len() + 2)
        }
        _ => bail!("usage: upgrade rolling OLD NEW | upgrade fixtures BINARY FOLDER [RELEASE]"),
    }
}
