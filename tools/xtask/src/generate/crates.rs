//! The table of crates in `broker/README.md`, from the layers that tidy enforces.
//!
//! A crate is described by the first sentence of its `lib.rs`, so no second description can age.

use crate::step;
use crate::tidy::{GENERATED, LAYERS, Layer, Tree};
use anyhow::{Context, Result};
use std::fs;

const README: &str = "broker/README.md";

pub fn compare(tree: &Tree) -> Result<Vec<String>> {
    if tree.text(README)? == render(tree)? {
        return Ok(Vec::new());
    }
    Ok(vec![format!("{README} is out of date; run cargo xtask generate crates")])
}

pub fn write(tree: &Tree) -> Result<()> {
    fs::write(step::root().join(README), render(tree)?)
        .with_context(|| format!("cannot write {README}"))
}

fn render(tree: &Tree) -> Result<String> {
    let stored = tree.text(README)?;
    let (opening, _) =
        stored.split_once(GENERATED).with_context(|| format!("{README} has no generated part"))?;

    let mut page = format!("{opening}{GENERATED}\n\n| layer | crate | contents |\n|---|---|---|\n");
    for layer in LAYERS.iter().rev() {
        page += &rows(tree, layer)?;
    }

    page += "\n| layer | does not use these lower layers |\n|---|---|\n";
    for layer in LAYERS.iter().rev().filter(|layer| !layer.avoids.is_empty()) {
        page += &format!("| {} | {} |\n", layer.name, layer.avoids.join(", "));
    }
    Ok(page)
}

fn rows(tree: &Tree, layer: &Layer) -> Result<String> {
    let mut rows = String::new();
    for name in layer.crates.split(' ') {
        let suffix = format!("/{name}/src/lib.rs");
        let root = tree.files.iter().find(|path| path.ends_with(&suffix));
        let root = root.with_context(|| format!("crate {name} has no src/lib.rs"))?;

        let link = match root.strip_prefix("broker/") {
            Some(path) => format!("[{name}]({path})"),
            None => format!("[{}](../{root})", root.trim_end_matches("/src/lib.rs")),
        };
        let label = if rows.is_empty() { layer.name } else { "" };
        rows += &format!("| {label} | {link} | {} |\n", first_sentence(&tree.text(root)?));
    }
    Ok(rows)
}

/// The first sentence of a file's opening comment, without the brackets of rustdoc's links.
fn first_sentence(source: &str) -> String {
    let paragraph: Vec<&str> = source.lines().map_while(|line| line.strip_prefix("//! ")).collect();
    let paragraph = paragraph.join(" ").replace("[`", "`").replace("`]", "`");
    match paragraph.split_once(". ") {
        Some((sentence, _)) => format!("{sentence}."),
        None => paragraph,
    }
}

#[cfg(test)]
mod tests {
    use super::first_sentence;

    #[test]
    fn a_description_is_the_first_sentence_of_the_opening_comment() {
        assert_eq!(
            first_sentence("//! Reads `a.b`\n//! as [`C`]. No I/O.\n"),
            "Reads `a.b` as `C`."
        );
        assert_eq!(first_sentence("//! Reads.\n//!\n//! Writes. Syncs.\n"), "Reads.");
    }
}
