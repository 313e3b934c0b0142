//! The `millrace` binary: a broker (`dev`, `start`), a host check (`check`), and a client.

use std::process::ExitCode;

fn main() -> ExitCode {
    millrace::cli::run()
}
