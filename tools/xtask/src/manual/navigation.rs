//! Derives the site's navigation, mdBook's `SUMMARY.md`, from the manual's index pages.
//!
//! tidy checks that those list every page, so there is no second list to maintain. A `##` heading
//! of an index begins a part, and a list item with a label such as `**Install:**` is a group.

use super::api;
use super::book::{FRONT_PAGE, QUOTED, linked_file};
use crate::tidy::{INDEXES, Page};
use std::collections::BTreeMap;

/// A link of an index, and the place that it has there.
struct Entry<'a> {
    /// `None` in the introduction.
    part: Option<&'a str>,
    group: Option<&'a str>,
    path: String,
}

/// Lists each of `pages` exactly once, at its first place in an index or else in the appendix.
pub fn summary(pages: &BTreeMap<String, String>) -> String {
    let mut unlisted: BTreeMap<&str, &str> =
        pages.iter().map(|(path, text)| (path.as_str(), title(path, text))).collect();
    let mut take = |path: &str| unlisted.remove(path).map(|title| format!("[{title}]({path})"));
    let entries = entries(pages);

    // The parts choose first, because the introduction also recommends some of their pages.
    let front_page = take(FRONT_PAGE);
    let index = take(INDEXES[0]);
    let parts = parts(&entries, &mut take);

    let mut summary = "# Summary\n\n".to_owned();
    let introduction = entries.iter().filter_map(|entry| take(&entry.path));
    for link in front_page.into_iter().chain(index).chain(introduction) {
        summary += &format!("{link}\n");
    }
    summary += &parts;

    summary += "\n# Appendix\n\n";
    if let Some(link) = take(api::PAGE) {
        summary += &format!("- {link}\n");
    }
    summary += "- [Linked files]()\n";
    for path in unlisted.keys() {
        let name = path.strip_prefix(QUOTED).and_then(|it| it.strip_suffix(".md")).unwrap_or(path);
        summary += &format!("  - [`{name}`]({path})\n");
    }
    summary
}

/// `take` returns the link to a page, unless the page is listed already.
fn parts(entries: &[Entry<'_>], mut take: impl FnMut(&str) -> Option<String>) -> String {
    let mut text = String::new();
    let mut current_part = None;
    let mut current_group = None;
    for entry in entries {
        let Some(part) = entry.part else { continue };
        let Some(link) = take(&entry.path) else { continue };

        if entry.part != current_part {
            text += &format!("\n# {part}\n\n");
            current_group = None;
        }
        if let Some(group) = entry.group
            && entry.group != current_group
        {
            text += &format!("- [{group}]()\n");
        }
        current_part = entry.part;
        current_group = entry.group;

        let indent = if entry.group.is_some() { "  " } else { "" };
        text += &format!("{indent}- {link}\n");
    }
    text
}

/// The links of the indexes, in order. Each index continues the last part of the one before.
fn entries(pages: &BTreeMap<String, String>) -> Vec<Entry<'_>> {
    let mut entries = Vec::new();
    let mut part = None;
    for index in INDEXES {
        let mut group = None;
        for line in pages.get(index).into_iter().flat_map(|text| text.lines()) {
            if let Some(heading) = line.strip_prefix("## ") {
                part = Some(heading);
            }
            // An indented line continues a list item.
            if !line.starts_with(' ') {
                group = label(line);
            }
            for link in Page::parse(line.trim()).links {
                let path = linked_file(index, &link.text);
                entries.extend(path.map(|path| Entry { part, group, path }));
            }
        }
    }
    entries
}

fn label(line: &str) -> Option<&str> {
    let (label, _) = line.strip_prefix("- **")?.split_once(":**")?;
    Some(label)
}

fn title<'a>(path: &'a str, text: &'a str) -> &'a str {
    text.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INDEX: &str = "\
# Manual

Read [this](start.md) and [that](operate/deployment.md).

## Operate

- **Install:** [a](operate/deployment.md), [a again](operate/deployment.md#hosts),
  [b](operate/sizing.md)
- [c](glossary.md), [web](https://example.com)

## Internals

See [the internals](internals/README.md).
";

    const SUMMARY: &str = "\
# Summary

[Millrace](README.md)
[Manual](docs/README.md)
[Start](docs/start.md)

# Operate

- [Install]()
  - [Deployment](docs/operate/deployment.md)
  - [Sizing](docs/operate/sizing.md)
- [Glossary](docs/glossary.md)

# Internals

- [Inside](docs/internals/README.md)
- [Storing]()
  - [Raft](docs/internals/raft.md)

# Appendix

- [API](api-reference.md)
- [Linked files]()
  - [`net/README.md`](net/README.md)
  - [`net/a.rs`](source/net/a.rs.md)
";

    #[test]
    fn every_page_is_listed_once_under_its_title_and_in_the_order_of_the_indexes() {
        let pages = [
            (FRONT_PAGE, "# Millrace"),
            (api::PAGE, "# API"),
            (INDEXES[0], INDEX),
            (INDEXES[1], "# Inside\n\n- **Storing:** [d](raft.md), [c](../glossary.md)"),
            ("docs/start.md", "# Start"),
            ("docs/operate/deployment.md", "# Deployment"),
            ("docs/operate/sizing.md", "# Sizing"),
            ("docs/glossary.md", "# Glossary"),
            ("docs/internals/raft.md", "# Raft"),
            ("net/README.md", "# net"),
            ("source/net/a.rs.md", "# `net/a.rs`"),
        ];
        let pages = pages.map(|(path, text)| (path.to_owned(), text.to_owned()));
        assert_eq!(summary(&pages.into()), SUMMARY);
    }
}
