//! Tables and JSON on standard output.
//!
//! Every function here escapes what it prints, because any name may have been chosen by a client.

use anyhow::Result;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
pub use encoding::printable::printable;
use encoding::printable::{printable_json, printable_lines};
use serde_json::Value;
use std::fmt::Display;
use std::fs::File;
use std::io::Write;
use std::os::fd::AsFd;

/// Prints a table without borders, so that it works with `cut` and `sort`. The first row is the
/// header.
pub fn table(columns: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Result<()> {
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header(columns.to_vec());
    for row in rows {
        table.add_row(row.iter().map(|cell| printable(cell)));
    }
    // No padding on the left and no blanks at the ends of lines.
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let mut out = std::io::stdout().lock();
    for line in table.lines() {
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

pub fn json(value: &Value) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{}", printable_json(serde_json::to_string_pretty(value)?))?;
    Ok(())
}

/// Prints plain lines. A closed output is an error, not a panic as with `println!`.
pub fn lines<T: Display>(lines: impl IntoIterator<Item = T>) -> Result<()> {
    let mut out = std::io::stdout().lock();
    for line in lines {
        writeln!(out, "{}", printable(&line.to_string()))?;
    }
    Ok(())
}

/// Prints text that may have several lines.
pub fn text(text: &str) -> Result<()> {
    Ok(writeln!(std::io::stdout().lock(), "{}", printable_lines(text))?)
}

/// Prints a line and ignores a closed output, for programs that must keep running.
pub fn print_line(line: impl Display) {
    let _ = text(&line.to_string());
}

/// Prints the result of a command as one line or as JSON.
pub fn done(output: crate::command::Output, sentence: &str, value: &Value) -> Result<()> {
    match output {
        crate::command::Output::Json => json(value),
        crate::command::Output::Table => lines([sentence]),
    }
}

/// Prints a message for the user on standard error; write errors are ignored.
pub fn note(sentence: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{}", printable_lines(sentence));
}

/// An unknown number is printed as a dash.
pub fn number_or_dash(number: Option<i64>) -> String {
    number.map_or_else(|| "-".to_owned(), |number| number.to_string())
}

pub fn list(numbers: &[i32]) -> String {
    numbers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

/// A size such as `1.50 MiB`, or a dash if it is unknown.
pub fn size_or_dash(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| "-".to_owned(), |bytes| indicatif::HumanBytes(bytes).to_string())
}

/// The size of a standard stream that is a regular file.
pub fn file_size(stream: impl AsFd) -> Option<u64> {
    let metadata = File::from(stream.as_fd().try_clone_to_owned().ok()?).metadata().ok()?;
    metadata.is_file().then_some(metadata.len())
}
