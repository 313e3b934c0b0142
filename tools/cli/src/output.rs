//! Tables and JSON on standard output.

use anyhow::Result;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use serde_json::Value;
use std::fmt::Display;
use std::io::Write;

/// Prints a table without borders, so that it works with `cut` and `sort`. The first row is the
/// header.
pub fn table(columns: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Result<()> {
    let mut table = Table::new();
    table.load_preset(NOTHING);
    table.set_header(columns.to_vec());
    for row in rows {
        table.add_row(row);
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
    writeln!(out, "{}", serde_json::to_string_pretty(value)?)?;
    Ok(())
}

/// Prints plain lines. A closed output is an error, not a panic as with `println!`.
pub fn lines<T: Display>(lines: impl IntoIterator<Item = T>) -> Result<()> {
    let mut out = std::io::stdout().lock();
    for line in lines {
        writeln!(out, "{line}")?;
    }
    Ok(())
}

/// Prints a line and ignores a closed output, for programs that must keep running.
pub fn print_line(line: impl Display) {
    let _ = lines([line]);
}

/// Prints the result of a command as one line or as JSON.
pub fn done(output: crate::command::Output, sentence: &str, value: &Value) -> Result<()> {
    match output {
        crate::command::Output::Json => json(value),
        crate::command::Output::Table => {
            writeln!(std::io::stdout().lock(), "{sentence}")?;
            Ok(())
        }
    }
}

/// Prints a message for the user on standard error; write errors are ignored.
pub fn note(sentence: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{sentence}");
}

/// An unknown number is printed as a dash.
pub fn number_or_dash(number: Option<i64>) -> String {
    number.map_or_else(|| "-".to_owned(), |number| number.to_string())
}

pub fn list(numbers: &[i32]) -> String {
    numbers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

/// Escapes control characters in a name that other users chose, so it cannot drive the terminal.
pub fn printable(text: &str) -> String {
    let escape = |c: char| if c.is_control() { c.escape_debug().to_string() } else { c.into() };
    text.chars().map(escape).collect()
}
