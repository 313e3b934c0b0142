//! `millrace completions` and `millrace man`: shell completions and man pages, generated from the
//! definition of the command line.
#![allow(clippy::disallowed_methods, reason = "commands in the process's main thread")]

use std::path::Path;
use std::{fs, io};

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

use crate::cli::run_node::report_failure;

/// Prints the completion script; returns the exit code.
pub(super) fn print_completions(command: Command, shell: Shell) -> i32 {
    let mut command = cli::with_connection_flags(command);
    // The generator panics if it cannot write, as to a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "millrace", &mut script);
    let script = String::from_utf8_lossy(&script);
    cli::print_line(cli::add_name_completion(&shell.to_string(), &command, &script).trim_end());
    0
}

/// Writes one page per command into `dir`; returns the exit code.
pub(super) fn write_man_pages(command: Command, dir: &Path) -> i32 {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    match fs::create_dir_all(dir).and_then(|()| write_pages(&command, dir)) {
        Ok(()) => 0,
        Err(error) => report_failure(&format!("cannot write to {}: {error}", dir.display())),
    }
}

fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    let source = concat!("Millrace ", env!("CARGO_PKG_VERSION"));
    // An empty date would shift the later fields of the title line.
    let page = Man::new(command.clone()).date(" ").source(source).manual("Millrace Manual");
    let mut roff = Vec::new();
    page.render(&mut roff)?;
    // The library puts the end of the help into a section named EXTRA, and lets it be reflowed.
    let roff = String::from_utf8_lossy(&roff).replace(".SH EXTRA\nExamples:", ".SH EXAMPLES\n.nf");
    fs::write(dir.join(page.get_filename()), roff)?;
    let mut visible = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
    visible.try_for_each(|subcommand| write_pages(subcommand, dir))
}
