//! Splits a Markdown page into the parts that the checks read: code, links and heading anchors.
//!
//! This covers the Markdown that the manual uses: `#` headings, fenced and indented blocks, inline
//! links, and code spans in single backticks.

use std::collections::BTreeSet;

/// Ends the hand-written part of a reference page.
pub const GENERATED: &str = "<!-- `cargo xtask generate` writes the rest of this page. -->";

/// A piece of a page, and the number of the line on which it begins.
#[derive(Debug, PartialEq, Eq)]
pub struct Piece {
    pub line: usize,
    pub text: String,
}

#[derive(Default)]
pub struct Page {
    /// The lines of code blocks. A line that ends with a backslash is joined with the next.
    pub block_lines: Vec<Piece>,
    /// The text between backticks, which may continue on the next line.
    pub spans: Vec<Piece>,
    /// The targets of links and images.
    pub links: Vec<Piece>,
    pub anchors: BTreeSet<String>,
}

impl Page {
    pub fn parse(text: &str) -> Self {
        let mut page = Self::default();
        let (mut fenced, mut in_paragraph) = (false, false);
        let mut open_span = None;
        for (line, text) in (1..).zip(text.lines()) {
            if text.trim_start().starts_with("```") {
                (fenced, in_paragraph) = (!fenced, false);
            } else if text.trim().is_empty() {
                (in_paragraph, open_span) = (false, None);
            } else if fenced || (text.starts_with("    ") && !in_paragraph) {
                page.add_block_line(line, text.trim());
            } else {
                in_paragraph = !text.starts_with('#');
                if !in_paragraph {
                    page.add_anchor(text.trim_start_matches('#').trim());
                }
                page.add_prose(line, text.trim(), &mut open_span);
            }
        }
        page
    }

    /// Parses a page without its generated part.
    pub fn parse_hand_written(text: &str) -> Self {
        Self::parse(text.split_once(GENERATED).map_or(text, |(opening, _)| opening))
    }

    fn add_block_line(&mut self, line: usize, text: &str) {
        match self.block_lines.last_mut().filter(|last| last.text.ends_with('\\')) {
            Some(last) => last.text = last.text.trim_end_matches('\\').to_owned() + text,
            None => self.block_lines.push(Piece { line, text: text.to_owned() }),
        }
    }

    fn add_prose(&mut self, line: usize, text: &str, open_span: &mut Option<Piece>) {
        for (index, part) in text.split('`').enumerate() {
            if index > 0 {
                match open_span.take() {
                    Some(span) => self.spans.push(span),
                    None => *open_span = Some(Piece { line, text: String::new() }),
                }
            }
            match open_span {
                Some(span) if index == 0 => span.text += &format!(" {part}"),
                Some(span) => span.text += part,
                None => {
                    let targets = part.split("](").skip(1).filter_map(|it| it.split_once(')'));
                    self.links.extend(targets.map(|(it, _)| Piece { line, text: it.to_owned() }));
                }
            }
        }
    }

    /// Follows GitHub: lower case, `-` for a space, no punctuation, and a number for a repetition.
    fn add_anchor(&mut self, heading: &str) {
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        let anchor = kept.collect::<String>().to_lowercase().replace(' ', "-");
        let mut candidate = anchor.clone();
        for number in 1.. {
            if self.anchors.insert(candidate) {
                break;
            }
            candidate = format!("{anchor}-{number}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(pieces: &[Piece]) -> Vec<(usize, &str)> {
        pieces.iter().map(|piece| (piece.line, piece.text.as_str())).collect()
    }

    #[test]
    fn code_is_found_in_both_kinds_of_block_and_in_spans_that_wrap() {
        let page = Page::parse("a `b\nc` d\n    e `f`\n\n    g \\\n      h\n\n```sh\n# i\n```\n");
        assert_eq!(texts(&page.spans), [(1, "b c"), (3, "f")]);
        assert_eq!(texts(&page.block_lines), [(5, "g h"), (9, "# i")]);
        assert!(page.anchors.is_empty());
    }

    #[test]
    fn links_in_code_are_not_links() {
        let page = Page::parse("[`a`](b.md#c) `[d](e)` ![f](g.png)\n\n    [h](i)\n");
        assert_eq!(texts(&page.links), [(1, "b.md#c"), (1, "g.png")]);
    }

    #[test]
    fn anchors_are_formed_as_on_github() {
        let page = Page::parse("# 1. The `log.dirs` key\n## /ready\n## Limits\n### Limits\n");
        let anchors: Vec<&str> = page.anchors.iter().map(String::as_str).collect();
        assert_eq!(anchors, ["1-the-logdirs-key", "limits", "limits-1", "ready"]);
    }

    #[test]
    fn the_generated_part_can_be_left_out() {
        let page = Page::parse_hand_written(&format!("`a`\n\n{GENERATED}\n\n`b`\n"));
        assert_eq!(texts(&page.spans), [(1, "a")]);
    }
}
