//! The generated reference pages in `docs/reference` match the build. `cargo xtask generate` runs
//! these tests with `MILLRACE_WRITE_REFERENCE=1`, which makes them write the pages instead.

mod cli;
mod configuration;
mod metrics;

/// Compares `docs/reference/FILE` with a page of this title and body.
fn assert_current(file: &str, title: &str, body: &str) {
    let path =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(file);
    let page = format!("# {title}\n\n<!-- Written by `cargo xtask generate`. -->\n\n{body}");
    if std::env::var_os("MILLRACE_WRITE_REFERENCE").is_some() {
        return std::fs::write(path, page).unwrap();
    }
    let stored = std::fs::read_to_string(path).unwrap_or_default();
    let changed = page.lines().zip(stored.lines()).find(|(new, old)| new != old);
    assert!(page == stored, "{file} is out of date; run cargo xtask generate: {changed:?}");
}

/// Escapes text for a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('<', "&lt;").replace('*', "\\*")
}
