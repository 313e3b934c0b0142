//! Checks that each `millrace` command line in a document names commands and options that exist.
//!
//! The commands come from the generated part of the command reference, which the broker's tests
//! keep equal to `--help`, so tidy does not have to build the binary. Values and required arguments
//! are not checked, because prose names commands without them.

use super::markdown::{GENERATED, Page};
use super::run::Findings;
use super::tree::Tree;
use anyhow::{Context, Result};
use std::collections::BTreeMap;

const REFERENCE: &str = "docs/reference/cli.md";
/// Names the commands of earlier releases too.
const CHANGELOG: &str = "CHANGELOG.md";
/// The words after which a shell expects a command.
const BEFORE_COMMAND: [&str; 9] = ["$", "|", "||", "&&", ";", "(", "do", "then", "sudo"];

/// The options of a command, each with whether it takes a value.
type Options = BTreeMap<String, bool>;

/// The sections of the reference by title: commands such as `millrace topic list`, and the sets of
/// shared options.
struct Reference(BTreeMap<String, Options>);

pub fn commands_exist(tree: &Tree) -> Result<Findings> {
    let text = tree.text(REFERENCE)?;
    let (_, generated) =
        text.split_once(GENERATED).with_context(|| format!("{REFERENCE} has no generated part"))?;
    let reference = Reference::parse(generated);
    let mut findings = Findings::new();
    for document in tree.documents() {
        let document = document?;
        if document.path == CHANGELOG {
            continue;
        }
        let page = Page::parse_hand_written(&document.text);
        for code in page.block_lines.iter().chain(&page.spans) {
            let problems = reference.problems(&code.text).into_iter();
            findings.extend(problems.map(|it| format!("{}:{}: {it}", document.path, code.line)));
        }
    }
    Ok(findings)
}

impl Reference {
    fn parse(generated: &str) -> Self {
        let mut sections: BTreeMap<String, Options> = BTreeMap::new();
        for section in generated.split("\n## ").skip(1) {
            let (title, body) = section.split_once('\n').unwrap_or((section, ""));
            let mut options = own_options(body);
            for (anchor, _) in body.split("](#").skip(1).filter_map(|it| it.split_once(')')) {
                let shared = sections.get(&anchor.replace('-', " "));
                options.extend(shared.cloned().unwrap_or_default());
            }
            sections.insert(title.to_lowercase(), options);
        }
        Self(sections)
    }

    /// One message for each invalid `millrace` command in a line of shell.
    fn problems(&self, line: &str) -> Vec<String> {
        let words = words(line);
        let follows_prefix = |at: usize| {
            let before = words[..at].iter().rev().find(|word| !is_assignment(word));
            before.is_none_or(|word| BEFORE_COMMAND.contains(&word.as_str()))
        };
        let starts = (0..words.len()).filter(|at| words[*at] == "millrace" && follows_prefix(*at));
        starts.filter_map(|at| self.problem(&words[at + 1..])).collect()
    }

    /// The shared options may also precede a subcommand.
    fn shared_option(&self, name: &str) -> Option<&bool> {
        let mut shared = self.0.iter().filter(|(title, _)| !title.starts_with("millrace"));
        shared.find_map(|(_, options)| options.get(name))
    }

    fn problem(&self, arguments: &[String]) -> Option<String> {
        let ends = |word: &str| word == "--" || word.starts_with(['|', '&', ';', ')', '<', '>']);
        let words = arguments.iter().map(|word| word.trim_matches(['[', ']', '.']));
        let mut words = words.take_while(|word| !ends(word));
        let mut command = "millrace".to_owned();
        while let Some(word) = words.next() {
            let name = word.split('=').next().unwrap_or(word);
            let is_group = self.0.keys().any(|title| title.starts_with(&format!("{command} ")));
            if is_option(name) {
                let leading = || self.shared_option(name).filter(|_| is_group);
                match self.0.get(&command)?.get(name).or_else(leading) {
                    Some(true) if name == word => drop(words.next()),
                    Some(_) => {}
                    None if ["-h", "--help"].contains(&name) => {}
                    None => return Some(format!("`{command}` has no option {name}")),
                }
            } else if is_group {
                // Anything else is a placeholder, or not a command line at all.
                if !word.starts_with(|c: char| c.is_ascii_lowercase()) || word == "help" {
                    return None;
                }
                command = format!("{command} {word}");
                if !self.0.contains_key(&command) {
                    return Some(format!("`{command}` is not in {REFERENCE}"));
                }
            }
        }
        None
    }
}

/// Reads entries such as `  -b, --bootstrap <HOST:PORT>  A node [alias: --bootstrap-server]`.
fn own_options(help: &str) -> Options {
    let mut options = Options::new();
    let mut takes_value = false;
    for line in help.lines() {
        let mut names = Vec::new();
        if line.starts_with("  -") || line.starts_with("      --") {
            let synopsis = line.trim_start().split("  ").next().unwrap_or(line);
            takes_value = synopsis.contains(" <");
            names.extend(synopsis.split([',', ' ', '[', '.']));
        }
        let aliases = line.split("[alias").skip(1).filter_map(|it| it.split(']').next());
        names.extend(aliases.flat_map(|it| it.split([',', ' '])));
        let names = names.into_iter().filter(|name| is_option(name));
        options.extend(names.map(|name| (name.to_owned(), takes_value)));
    }
    options
}

fn is_option(word: &str) -> bool {
    word.starts_with('-') && word.trim_start_matches('-').starts_with(char::is_alphabetic)
}

fn is_assignment(word: &str) -> bool {
    let is_variable = |name: &str| name.chars().all(|c| c.is_ascii_uppercase() || c == '_');
    word.split_once('=').is_some_and(|(name, _)| is_variable(name))
}

/// Splits a line of shell into words, up to a comment. Quotes stay part of their word.
fn words(line: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut quote = None;
    for c in line.chars() {
        let last = words.len() - 1;
        match (quote, c) {
            (None, '#') if words[last].is_empty() => break,
            (None, ' ') => words.push(String::new()),
            (None, ';' | '(' | ')') => words.extend([c.to_string(), String::new()]),
            _ => words[last].push(c),
        }
        quote = match (quote, c) {
            (None, '\'' | '"') => Some(c),
            (Some(open), _) if open == c => None,
            _ => quote,
        };
    }
    words.retain(|word| !word.is_empty());
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "
## Connection options
  -b, --bootstrap <HOST:PORT>  A node [alias: --bootstrap-server]
## millrace
  -V, --version  Print version
## millrace topic
## millrace topic trim
      --before <POSITION>
          The first record to keep
          [aliases: --to, --until]
      --dry-run  Only print, as with --pretend
Shared options: [connection](#connection-options).
";

    #[test]
    fn commands_with_known_options_and_other_uses_of_the_name_pass() {
        for line in [
            "millrace --version",
            "millrace topic",
            "millrace -b a:1 topic trim t",
            "millrace COMMAND --help",
            "millrace topic trim t --before -x --dry-run -b a:1 --bootstrap-server=a:1 # --no",
            "millrace topic trim 'a --b' [--until POSITION]... | sort --reverse",
            "systemctl enable millrace --now",
            "millrace -> api",
        ] {
            assert_eq!(Reference::parse(PAGE).problems(line), Findings::new(), "{line}");
        }
    }

    #[test]
    fn unknown_commands_and_options_are_found_wherever_a_command_can_begin() {
        for (line, problem) in [
            ("millrace topics", "`millrace topics` is not in"),
            ("$ millrace topic cut t", "`millrace topic cut` is not in"),
            ("echo a | A_B=c millrace topic trim t --pretend", "has no option --pretend"),
            ("for t in a; do millrace topic trim $t --dry-run -x; done", "has no option -x"),
            ("id=$(millrace topic --dry-run)", "`millrace topic` has no option --dry-run"),
            ("millrace -b a:1 topic cut", "`millrace topic cut` is not in"),
        ] {
            let problems = Reference::parse(PAGE).problems(line);
            assert!(problems.len() == 1 && problems[0].contains(problem), "{line}: {problems:?}");
        }
    }
}
