//! `docs/reference/cli.md`: the help of every command of the binary.
//!
//! The options that most commands share are printed once, and each command links to those that it
//! takes. tidy checks the manual's command lines against this page, so it relies on the layout.

use std::process::Command;

use crate::node::process::binary;

/// A command that takes all shared options.
const SAMPLE: [&str; 2] = ["topic", "list"];
/// The title of each set of shared options, and the prefixes of their long names.
const SHARED: [(&str, &[&str]); 3] = [
    ("Connection", &["--bootstrap", "--profile", "--yes"]),
    ("Security", &["--command-config", "--tls", "--sasl-"]),
    ("Output", &["--output"]),
];

#[test]
fn the_command_line_page_is_current() {
    let sample = help(&SAMPLE);
    let shared = SHARED.map(|(title, prefixes)| {
        let is_shared = |item: &&Item| prefixes.iter().any(|it| item.long_name().starts_with(it));
        (title, sample.iter().filter(is_shared).collect::<Vec<_>>())
    });
    let mut page = String::new();
    for (title, options) in &shared {
        page += &format!("\n## {title} options\n\n```text\n{}\n```\n", text(options));
    }
    page += &sections(&[], &shared);
    assert!(page.contains("## millrace topic create\n"), "subcommands are missing");
    assert_eq!(page.matches("--sasl-token <").count(), 1, "shared options are repeated");
    super::assert_current("cli.md", &page);
}

/// An option with all lines of its description, or any other single line of a help page.
struct Item(Vec<String>);

impl Item {
    /// Empty unless the item is an option.
    fn long_name(&self) -> &str {
        let first = &self.0[0];
        let is_option = first.starts_with("  -") || first.starts_with("      --");
        let name = first.split(' ').find(|word| word.starts_with("--"));
        name.filter(|_| is_option).unwrap_or("")
    }

    /// clap aligns and wraps the same option differently from one command to the next.
    fn has_the_words_of(&self, other: &Item) -> bool {
        self.0.join(" ").split_whitespace().eq(other.0.join(" ").split_whitespace())
    }
}

fn help(words: &[&str]) -> Vec<Item> {
    // The help shows the values of environment variables and wraps at `COLUMNS`.
    let output = Command::new(binary()).args(words).arg("--help").env_clear().output().unwrap();
    assert!(output.status.success(), "{words:?}");
    let mut items: Vec<Item> = Vec::new();
    for line in String::from_utf8(output.stdout).unwrap().lines().map(str::trim_end) {
        match items.last_mut().filter(|item| !item.long_name().is_empty()) {
            Some(_) if line.is_empty() => {}
            Some(option) if line.starts_with("          ") => option.0.push(line.to_owned()),
            Some(_) if !line.starts_with(' ') => {
                items.extend([Item(vec![String::new()]), Item(vec![line.to_owned()])]);
            }
            _ => items.push(Item(vec![line.to_owned()])),
        }
    }
    items
}

/// Joins the items, without the headings that have nothing left below them.
fn text(items: &[&Item]) -> String {
    let lines: Vec<String> = items.iter().map(|item| item.0.join("\n")).collect();
    let text = lines.join("\n");
    let is_bare_heading = |part: &&str| part.ends_with(':') && !part.contains([' ', '\n']);
    text.split("\n\n").filter(|part| !is_bare_heading(part)).collect::<Vec<_>>().join("\n\n")
}

/// The help of a command, followed by that of its subcommands.
fn sections(words: &[&str], shared: &[(&str, Vec<&Item>)]) -> String {
    let help = help(words);
    let mut own: Vec<&Item> = help.iter().filter(|item| item.long_name() != "--help").collect();
    let mut links = Vec::new();
    for (title, options) in shared {
        if options.iter().all(|option| own.iter().any(|item| item.has_the_words_of(option))) {
            own.retain(|item| !options.iter().any(|option| item.has_the_words_of(option)));
            links.push(format!("[{0}](#{0}-options)", title.to_lowercase()));
        }
    }
    let title = [&["millrace"], words].concat().join(" ");
    let mut page = format!("\n## {title}\n\n```text\n{}\n```\n", text(&own));
    if !links.is_empty() {
        page += &format!("\nShared options: {}.\n", links.join(", "));
    }
    let lines = help.iter().map(|item| item.0[0].as_str());
    let commands = lines.skip_while(|line| *line != "Commands:").skip(1);
    for line in commands.take_while(|line| !line.is_empty()) {
        // A wrapped description is indented further and yields an empty name.
        let name = line.strip_prefix("  ").and_then(|line| line.split(' ').next()).unwrap();
        if !["", "help"].contains(&name) {
            page += &sections(&[words, &[name]].concat(), shared);
        }
    }
    page
}
