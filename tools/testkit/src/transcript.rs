//! Transcript tests: a text file lists commands to a state machine, each followed by its output.
//!
//! A line `> command` is executed. Comments (`#`) and empty lines are kept, and all other lines are
//! output. Run with `UPDATE_TRANSCRIPTS=1` to rewrite the files.

/// Executes the commands of `text` and returns the transcript that they produce. `execute` gets the
/// words of a command, and appends its output.
pub fn replay(text: &str, mut execute: impl FnMut(&[&str], &mut String)) -> String {
    let mut out = String::new();
    for line in text.lines().filter(|line| line.is_empty() || line.starts_with(['#', '>'])) {
        out.extend([line, "\n"]);
        if let Some(command) = line.strip_prefix("> ") {
            execute(&command.split_whitespace().collect::<Vec<_>>(), &mut out);
        }
    }
    out
}

/// Compares the transcript at `path` with what `run` makes of it.
///
/// # Panics
/// If they differ, or the file cannot be read or written.
pub fn check(path: &str, run: impl FnOnce(&str) -> String) {
    let expected = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let actual = run(&expected);
    if std::env::var_os("UPDATE_TRANSCRIPTS").is_some() {
        std::fs::write(path, actual).unwrap_or_else(|error| panic!("{path}: {error}"));
    } else {
        assert!(actual == expected, "{path} now reads:\n{actual}");
    }
}

/// Defines a test for each named file in `$folder`, which is relative to the crate's `tests`.
#[macro_export]
macro_rules! transcripts {
    ($run:path, $folder:literal; $($name:ident),* $(,)?) => {$(
        #[test]
        fn $name() {
            let path =
                concat!(env!("CARGO_MANIFEST_DIR"), "/tests/", $folder, "/", stringify!($name), ".txt");
            $crate::transcript::check(path, $run);
        }
    )*};
}
