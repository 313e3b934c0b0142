//! Parses the command line of the process.

use super::words::{Words, connection_flags};
use crate::error_format::ErrorFormat;
use clap::error::ErrorKind;
use clap::{Command, Parser};
use std::ffi::OsString;

/// Parses words whose first is the program, and returns how their errors are to be printed. Prints
/// the help or a usage error, and exits, as [`Parser::parse`] does.
pub fn parse<P: Parser>(words: impl IntoIterator<Item = OsString>) -> (P, ErrorFormat) {
    let mut root = P::command();
    let words = Words::read(&root, words);
    let format = match words.value("output") {
        Some("json") => ErrorFormat::Json,
        _ => ErrorFormat::Text,
    };
    let reordered = words.reordered;
    let parsed = root.try_get_matches_from_mut(reordered).and_then(|mut matches| {
        P::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut root))
    });
    match parsed {
        Ok(parsed) => (parsed, format),
        Err(error) if format == ErrorFormat::Json && is_mistake(&error) => {
            format.report_message(&first_paragraph(&error));
            std::process::exit(error.exit_code())
        }
        Err(error) => error.exit(),
    }
}

/// The words with the connection flags after the subcommand, where clap accepts them.
pub fn reorder(root: &Command, words: &[&str]) -> Vec<OsString> {
    Words::read(root, words.iter().map(|word| OsString::from(*word))).reordered
}

/// Adds the flags that may precede a subcommand, for the generators of completion scripts.
pub fn with_connection_flags(root: Command) -> Command {
    root.args(connection_flags().get_arguments().cloned())
}

fn is_mistake(error: &clap::Error) -> bool {
    error.use_stderr() && error.kind() != ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
}

/// The message without the usage and the tips after it.
fn first_paragraph(error: &clap::Error) -> String {
    let text = error.to_string();
    let lines = text.trim_start_matches("error: ").lines().take_while(|line| !line.is_empty());
    lines.map(str::trim).collect::<Vec<_>>().join(" ")
}
