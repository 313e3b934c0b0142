//! The commands that run no broker.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Subcommand};
use cli::ErrorFormat;

use super::{manual, restore};
use crate::cli::args::Args;

pub const AFTER_HELP: &str = "Examples:
  millrace dev
  millrace topic create orders --partitions 3
  echo hello | millrace produce orders
  millrace consume orders
  millrace --profile prod topic list";

const RESTORE_EXAMPLES: &str = "Examples:
  millrace restore --server-config millrace-cluster/hosts/host-a/server.properties --dry-run
  millrace restore --server-config millrace-cluster/hosts/host-a/server.properties --verify
  millrace restore file:///mnt/cold --until 2026-01-31T12:00:00Z --secrets-key-file backup.key
  millrace restore file:///mnt/cold --topic events -b millrace-1:9092";

const COMPLETIONS_EXAMPLES: &str = "Examples:
  millrace completions bash > ~/.local/share/bash-completion/completions/millrace
  millrace completions fish > ~/.config/fish/completions/millrace.fish";

const MAN_EXAMPLES: &str = "Examples:
  millrace man ~/.local/share/man/man1";

#[derive(Subcommand)]
pub(in crate::cli) enum Command {
    /// Load the topics, group offsets and settings of a lost cluster from its object store into a new cluster.
    #[command(after_help = RESTORE_EXAMPLES)]
    Restore(Box<restore::RestoreArgs>),
    /// Print the completion script for a shell.
    #[command(after_help = COMPLETIONS_EXAMPLES)]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the man pages of all commands.
    #[command(after_help = MAN_EXAMPLES)]
    Man {
        /// The directory for the pages; it is created if necessary.
        dir: PathBuf,
    },
    #[command(flatten)]
    Client(Box<cli::Command>),
}

/// Returns the exit code.
pub(in crate::cli) fn run(command: Command, errors: ErrorFormat) -> i32 {
    match command {
        Command::Restore(args) => restore::run(&args, errors),
        Command::Completions { shell } => manual::print_completions(Args::command(), shell),
        Command::Man { dir } => manual::write_man_pages(Args::command(), &dir),
        Command::Client(command) => cli::run(*command, errors),
    }
}

/// Parses the command line, or runs an internal command and returns its exit code.
pub(in crate::cli) fn parse() -> Result<(Args, ErrorFormat), ExitCode> {
    // These are not subcommands, so that neither completions nor man pages offer them.
    let mut words = std::env::args_os().skip(1);
    let first = words.next().unwrap_or_default();
    if first == schema_worker::COMMAND {
        return Err(schema_worker::run(words.next().and_then(|it| it.to_str()?.parse().ok())));
    }
    if first == cli::COMPLETE_COMMAND {
        let words: Vec<_> = words.map(|word| word.to_string_lossy().into_owned()).collect();
        return Err(ExitCode::from(cli::complete(&Args::command(), &words)));
    }
    Ok(cli::parse(std::env::args_os()))
}
