//! The examples at the end of each help page.

/// The `after_help` of a command, from shell lines.
macro_rules! examples {
    ($($line:literal),+ $(,)?) => {
        concat!("Examples:", $("\n  ", $line),+)
    };
}

pub(crate) use examples;

#[cfg(test)]
mod tests {
    use crate::Command;
    use clap::{CommandFactory, Parser};

    #[derive(Debug, Parser)]
    struct Program {
        #[command(subcommand)]
        _command: Command,
    }

    /// Splits at spaces outside single quotes, and stops at a pipe or a redirection.
    fn words(line: &str) -> Vec<&str> {
        let parts = line.split('\'').enumerate().flat_map(|(at, part)| match at % 2 {
            0 => part.split_whitespace().collect(),
            _ => vec![part],
        });
        parts.take_while(|word| !["|", "<", ">"].contains(word)).collect()
    }

    fn assert_parses(line: &str) {
        let words = crate::reorder(&Program::command(), &words(line));
        Program::try_parse_from(words).unwrap_or_else(|e| panic!("{line}\n{e}"));
    }

    fn check_examples(command: &clap::Command, path: &str) {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let examples =
            help.strip_prefix("Examples:\n").unwrap_or_else(|| panic!("{path} has none"));
        for line in examples.lines() {
            assert!(line.contains(&format!(" {path}")), "not an example of {path}: {line}");
            for (at, _) in line.match_indices(" millrace ") {
                assert_parses(&line[at..]);
            }
        }
        for child in command.get_subcommands() {
            check_examples(child, &format!("{path} {}", child.get_name()));
        }
    }

    #[test]
    fn every_help_page_has_examples_that_parse() {
        Program::command().debug_assert();
        for command in Program::command().get_subcommands() {
            check_examples(command, &format!("millrace {}", command.get_name()));
        }
    }

    #[test]
    fn the_commands_in_the_guide_parse() {
        let page = include_str!("../../../docs/reference/cli.md");
        let (guide, _generated) = page.split_once("<!--").unwrap();
        let blocks = guide.lines().filter(|line| line.starts_with("    "));
        for line in blocks.map(|line| line.split(" # ").next().unwrap()) {
            for (at, _) in line.match_indices(" millrace ") {
                assert_parses(&line[at..]);
            }
        }
    }
}
