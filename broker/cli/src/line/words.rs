//! Finds the subcommand and the options in the words of a command line, even if it is incomplete or
//! invalid, which clap cannot do.
//!
//! Connection flags before a subcommand are moved after it. clap's global arguments would also add
//! them to the server commands, and clash with the commands that define a flag of the same name.

use crate::connect::Connect;
use clap::{Arg, ArgAction, Args, Command};
use std::ffi::OsString;

/// A command that has only the flags which may precede a subcommand.
pub fn connection_flags() -> Command {
    Connect::augment_args(Command::new("millrace"))
}

pub struct Words<'a> {
    /// The innermost subcommand that the words name.
    pub command: &'a Command,
    /// The names of the subcommands, outermost first.
    pub path: Vec<&'a str>,
    /// The words in the order that clap accepts.
    pub reordered: Vec<OsString>,
    /// The known options, with their values.
    pub options: Vec<(Arg, Option<String>)>,
    pub positionals: Vec<String>,
    /// Whether `--` has been read.
    only_positionals: bool,
}

impl<'a> Words<'a> {
    /// The first word is the program.
    pub fn read(root: &'a Command, words: impl IntoIterator<Item = OsString>) -> Words<'a> {
        let mut rest = words.into_iter().peekable();
        let mut read = Words {
            command: root,
            path: Vec::new(),
            reordered: rest.next().into_iter().collect(),
            options: Vec::new(),
            positionals: Vec::new(),
            only_positionals: false,
        };
        let (flags, mut leading) = (connection_flags(), Vec::new());
        while read.command.has_subcommands()
            && let Some(word) = rest.peek().map(|it| it.to_string_lossy().into_owned())
        {
            let command = read.command;
            if read.take_option(&flags, &word) {
                leading.extend(rest.next());
            } else if let Some(inner) = command.find_subcommand(&word) {
                read.command = inner;
                read.path.push(inner.get_name());
                read.reordered.extend(rest.next());
            } else {
                break;
            }
        }
        // Without a complete subcommand nothing runs, and an error about a flag would mislead.
        if !read.command.has_subcommands() {
            read.reordered.append(&mut leading);
        }
        for word in rest {
            read.take(&word.to_string_lossy());
            read.reordered.push(word);
        }
        read
    }

    /// The last value of the option with this long name.
    pub fn value(&self, long: &str) -> Option<&str> {
        self.options.iter().rfind(|(arg, _)| arg.get_long() == Some(long))?.1.as_deref()
    }

    /// The argument that a further word would be the value of.
    pub fn next_argument(&self) -> Option<&Arg> {
        let positionals = || self.command.get_positionals();
        let repeated = || positionals().last().filter(|it| is_repeated(it));
        self.awaiting_value()
            .or_else(|| positionals().nth(self.positionals.len()))
            .or_else(repeated)
    }

    fn awaiting_value(&self) -> Option<&Arg> {
        let (arg, value) = self.options.last()?;
        (value.is_none() && arg.get_action().takes_values()).then_some(arg)
    }

    fn take(&mut self, word: &str) {
        let command = self.command;
        if !self.only_positionals && self.take_option(command, word) {
            return;
        }
        if self.only_positionals || !word.starts_with('-') {
            self.positionals.push(word.to_owned());
        }
        self.only_positionals |= word == "--";
    }

    /// Returns whether the word consists of options of `command`, or is the value of one.
    fn take_option(&mut self, command: &Command, word: &str) -> bool {
        if self.awaiting_value().is_some()
            && let Some((_, value)) = self.options.last_mut()
        {
            *value = Some(word.to_owned());
            return true;
        }
        let options = match word.strip_prefix("--") {
            Some(long) => long_option(command, long).map(|option| vec![option]),
            None => word.strip_prefix('-').and_then(|shorts| short_options(command, shorts)),
        };
        let is_option = options.as_ref().is_some_and(|it| !it.is_empty());
        self.options.extend(options.into_iter().flatten());
        is_option
    }
}

fn is_repeated(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Append)
}

/// `name` or `name=value`.
fn long_option(command: &Command, word: &str) -> Option<(Arg, Option<String>)> {
    let (name, value) = word.split_once('=').map_or((word, None), |(name, it)| (name, Some(it)));
    let is_named = |arg: &&Arg| {
        arg.get_long() == Some(name) || arg.get_all_aliases().is_some_and(|it| it.contains(&name))
    };
    Some((command.get_arguments().find(is_named)?.clone(), value.map(str::to_owned)))
}

/// Letters such as `Fo`, `ojson` or `o=json`.
fn short_options(command: &Command, word: &str) -> Option<Vec<(Arg, Option<String>)>> {
    let (mut letters, mut options) = (word.chars(), Vec::new());
    while let Some(letter) = letters.next() {
        let arg = command.get_arguments().find(|arg| arg.get_short() == Some(letter))?;
        let rest = letters.as_str();
        if arg.get_action().takes_values() && !rest.is_empty() {
            options.push((arg.clone(), Some(rest.strip_prefix('=').unwrap_or(rest).to_owned())));
            break;
        }
        options.push((arg.clone(), None));
    }
    Some(options)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Subcommand;

    fn root() -> Command {
        crate::Command::augment_subcommands(Command::new("m")).subcommand_required(true)
    }

    fn read<'a>(root: &'a Command, line: &str) -> Words<'a> {
        Words::read(root, line.split(' ').map(OsString::from))
    }

    #[test]
    fn connection_flags_move_after_the_subcommand_and_nothing_else_moves() {
        let root = root();
        for (line, reordered) in [
            ("m -b a:1 --tls topic list", "m topic list -b a:1 --tls"),
            ("m --profile topic topic -ojson delete t", "m topic delete --profile topic -ojson t"),
            ("m --bootstrap-server=a:1 consume -- -t", "m consume --bootstrap-server=a:1 -- -t"),
            ("m -b=a:1 cluster config unset k", "m cluster config unset -b=a:1 k"),
            ("m topic delete list -b a:1", "m topic delete list -b a:1"),
            ("m --dry-run topic delete t", "m --dry-run topic delete t"),
            ("m -b a:1 topic lst", "m topic lst"),
            ("m -b a:1 --help", "m --help"),
        ] {
            let expected: Vec<OsString> = reordered.split(' ').map(OsString::from).collect();
            assert_eq!(read(&root, line).reordered, expected, "{line}");
        }
    }

    /// Otherwise a command could run without the flags that preceded it.
    #[test]
    fn a_command_with_subcommands_never_runs_by_itself() {
        let root = root();
        let mut commands = vec![&root];
        while let Some(command) = commands.pop() {
            let is_only_a_group =
                command.is_subcommand_required_set() && command.get_arguments().count() == 0;
            assert!(!command.has_subcommands() || is_only_a_group, "{}", command.get_name());
            commands.extend(command.get_subcommands());
        }
    }

    #[test]
    fn an_option_is_found_in_every_spelling_but_not_in_a_value() {
        let root = root();
        for (line, output) in [
            ("m -o json topic lst", Some("json")),
            ("m consume t --unknown --output=json", Some("json")),
            ("m consume t -Fo json", Some("json")),
            ("m consume t --format -ojson", None),
            ("m consume -- -o json", None),
        ] {
            assert_eq!(read(&root, line).value("output"), output, "{line}");
        }
    }
}
