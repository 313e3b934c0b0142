//! Collects the pages of the site: the README, and every file that links lead to from there.
//!
//! Documents and images keep their paths, so links to them stay as they are. Any other file becomes
//! a page that quotes it. A link to a code host would not do: the site is read offline too, and a
//! clone does not know where it is published.

use crate::tidy::{Page, resolve};
use anyhow::{Result, ensure};
use std::collections::{BTreeMap, BTreeSet};

pub const FRONT_PAGE: &str = "README.md";
/// Holds the pages that quote files. `book.toml` keeps it out of the search.
pub const QUOTED: &str = "source/";
const IMAGE_EXTENSIONS: [&str; 2] = [".png", ".svg"];

#[derive(Default)]
pub struct Book {
    /// Markdown by its path in the site.
    pub pages: BTreeMap<String, String>,
    pub images: BTreeSet<String>,
}

impl Book {
    /// `files` has all paths of the repository, and `read` returns the text of one of them.
    pub fn collect(files: &[String], read: impl Fn(&str) -> Result<String>) -> Result<Self> {
        let mut book = Self::default();
        let mut pending = vec![FRONT_PAGE.to_owned()];
        while let Some(document) = pending.pop() {
            if book.pages.contains_key(&document) {
                continue;
            }
            let mut text = read(&document)?;

            for link in Page::parse(&text).links {
                let Some(target) = linked_file(&document, &link.text) else { continue };
                let is_in_target = |file: &&String| file.starts_with(&format!("{target}/"));
                let contents: Vec<&str> =
                    files.iter().filter(is_in_target).map(|it| &**it).collect();
                ensure!(
                    files.contains(&target) || !contents.is_empty(),
                    "{document}:{}: {target} does not exist",
                    link.line
                );

                if target.ends_with(".md") {
                    pending.push(target);
                } else if IMAGE_EXTENSIONS.iter().any(|extension| target.ends_with(extension)) {
                    book.images.insert(target);
                } else {
                    let body =
                        if contents.is_empty() { read(&target)? } else { contents.join("\n") };
                    let page = format!("{QUOTED}{target}.md");
                    text = redirect(&text, &link.text, &from_document(&document, &page));
                    book.pages.insert(page, quote(&target, &body));
                }
            }
            book.pages.insert(document, text);
        }
        Ok(book)
    }
}

/// The file or folder that a link in `document` leads to, unless the link is a URL.
pub fn linked_file(document: &str, link: &str) -> Option<String> {
    if link.contains(':') {
        return None;
    }
    resolve(document, link).split('#').next().map(str::to_owned)
}

/// The relative link from `document` to a path of the site.
fn from_document(document: &str, path: &str) -> String {
    "../".repeat(document.matches('/').count()) + path
}

fn redirect(text: &str, old_link: &str, new_link: &str) -> String {
    text.replace(&format!("]({old_link})"), &format!("]({new_link})"))
}

fn quote(path: &str, body: &str) -> String {
    let language = match path.rsplit_once('.') {
        // mdBook would hide the lines that begin with `# ` in a block of the language `rust`.
        Some((_, "rs")) => "rs",
        Some((_, "yml")) => "yaml",
        Some((_, extension @ ("cpp" | "h" | "java" | "js" | "yaml"))) => extension,
        _ => "text",
    };
    let backticks_max = body.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(backticks_max.max(2) + 1);
    format!("# `{path}`\n\n{fence}{language}\n{}\n{fence}\n", body.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn book_with_guide(guide: &str) -> Result<Book> {
        let texts = BTreeMap::from([
            (FRONT_PAGE, "[guide](pages/guide.md#top) [web](https://example.com)"),
            ("pages/guide.md", guide),
            ("pages/map.svg", ""),
            ("pages/unlinked.md", ""),
            ("net/a.rs", "/// ```\nfn a() {}\n"),
        ]);
        let files: Vec<String> = texts.keys().map(|path| path.to_string()).collect();
        Book::collect(&files, |path| Ok(texts[path].to_owned()))
    }

    #[test]
    fn linked_documents_and_images_keep_their_paths_and_links() {
        let guide = "[back](../README.md) [up](#top) ![map](map.svg)";
        let book = book_with_guide(guide).unwrap();
        assert_eq!(Vec::from_iter(book.pages.keys()), [FRONT_PAGE, "pages/guide.md"]);
        assert_eq!(book.pages["pages/guide.md"], guide);
        assert_eq!(Vec::from_iter(book.images), ["pages/map.svg"]);
    }

    #[test]
    fn a_link_to_a_source_file_leads_to_a_page_that_quotes_it() {
        let book = book_with_guide("[a](../net/a.rs#L2)").unwrap();
        assert_eq!(book.pages["pages/guide.md"], "[a](../source/net/a.rs.md)");
        assert_eq!(
            book.pages["source/net/a.rs.md"],
            "# `net/a.rs`\n\n````rs\n/// ```\nfn a() {}\n````\n"
        );
    }

    #[test]
    fn a_link_to_a_folder_leads_to_a_list_of_its_files() {
        let book = book_with_guide("[net](../net/)").unwrap();
        assert_eq!(book.pages["source/net.md"], "# `net`\n\n```text\nnet/a.rs\n```\n");
    }

    #[test]
    fn a_dead_link_stops_the_build() {
        let error = book_with_guide("\n[b](../net/b.rs)").err().unwrap();
        assert_eq!(error.to_string(), "pages/guide.md:2: net/b.rs does not exist");
    }
}
