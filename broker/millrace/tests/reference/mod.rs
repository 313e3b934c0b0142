//! The generated parts of the pages in `docs/reference` match the build. `cargo xtask generate`
//! runs these tests with `MILLRACE_WRITE_REFERENCE=1`, which makes them write the pages instead.

mod cli;
mod configuration;
mod metrics;

/// The text of a page above this line is written by hand.
const MARKER: &str = "<!-- `cargo xtask generate` writes the rest of this page. -->\n";

/// Compares what follows the marker in `docs/reference/FILE` with `generated`.
fn assert_current(file: &str, generated: &str) {
    let path =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(file);
    let page = std::fs::read_to_string(&path).unwrap();
    let (opening, stored) =
        page.split_once(MARKER).unwrap_or_else(|| panic!("{file} lacks the line {MARKER}"));
    if std::env::var_os("MILLRACE_WRITE_REFERENCE").is_some() {
        return std::fs::write(path, [opening, MARKER, generated].concat()).unwrap();
    }
    let changed = generated.lines().zip(stored.lines()).find(|(new, old)| new != old);
    assert!(generated == stored, "{file} is out of date; run cargo xtask generate: {changed:?}");
}

/// Escapes text for a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "&lt;").replace('*', "\\*")
}
