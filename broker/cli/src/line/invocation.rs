//! Derives commands from the running one, so that advice reaches the same cluster with the same login.

use std::ffi::OsString;
use std::fmt;
use std::path::Path;

use clap::Command;
use provisioning::shell_word;

use super::words::{Words, connection_flags};

/// Options whose values are never printed, each with the variable that stands for it.
const SECRETS: [(&str, &str); 2] =
    [("sasl-password", "MILLRACE_SASL_PASSWORD"), ("sasl-token", "MILLRACE_SASL_TOKEN")];

/// A command line. It is displayed as a shell command.
#[derive(Clone, Debug)]
pub struct Invocation {
    subcommand: String,
    positionals: Vec<String>,
    /// Long names, with their values.
    options: Vec<(String, Option<String>)>,
}

impl Invocation {
    /// Reads words that `root` accepts. The first is the program.
    pub fn read(root: &Command, words: impl IntoIterator<Item = OsString>) -> Invocation {
        let Words { path, positionals, options, .. } = Words::read(root, words);
        let options = options.into_iter();
        let options = options.filter_map(|(arg, value)| Some((arg.get_long()?.to_owned(), value)));
        Invocation { subcommand: path.join(" "), positionals, options: options.collect() }
    }

    /// Another subcommand for the same cluster.
    pub fn other(&self, subcommand: &str, positionals: &[&str]) -> Invocation {
        let flags = connection_flags();
        let connects = |name: &str| flags.get_arguments().any(|it| it.get_long() == Some(name));
        Invocation {
            subcommand: subcommand.to_owned(),
            positionals: positionals.iter().map(|it| (*it).to_owned()).collect(),
            options: self.options.iter().filter(|it| connects(&it.0)).cloned().collect(),
        }
    }

    /// Removes the options with these long names.
    pub fn without(mut self, names: &[&str]) -> Invocation {
        self.options.retain(|(name, _)| !names.contains(&name.as_str()));
        self
    }

    /// Adds an option that has a value.
    pub fn with(mut self, name: &str, value: &str) -> Invocation {
        self.options.push((name.to_owned(), Some(value.to_owned())));
        self
    }

    /// Adds an option without a value, unless it is there.
    pub fn with_flag(self, name: &str) -> Invocation {
        let mut changed = self.without(&[name]);
        changed.options.push((name.to_owned(), None));
        changed
    }
}

impl fmt::Display for Invocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "millrace {}", self.subcommand)?;
        let positionals =
            String::from_iter(self.positionals.iter().map(|it| format!(" {}", word(it))));
        let needs_separator = self.positionals.iter().any(|it| it.starts_with('-'));
        if !needs_separator {
            f.write_str(&positionals)?;
        }
        for (name, value) in &self.options {
            match (value, SECRETS.iter().find(|it| it.0 == name)) {
                (None, _) => write!(f, " --{name}")?,
                (Some(_), Some((_, variable))) => write!(f, " --{name} \"${variable}\"")?,
                (Some(value), None) if value.starts_with('-') => {
                    write!(f, " --{name}={}", word(value))?
                }
                (Some(value), None) => write!(f, " --{name} {}", word(value))?,
            }
        }
        if needs_separator { write!(f, " --{positionals}") } else { Ok(()) }
    }
}

/// Addresses, times and configs are common values, and need no quotes.
fn word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-:,=@".contains(c);
    match text {
        "" => "''".to_owned(),
        _ if text.chars().all(is_plain) => text.to_owned(),
        _ => shell_word(Path::new(text)),
    }
}

#[cfg(test)]
mod tests {
    use clap::Subcommand;

    use super::*;

    #[test]
    fn advice_keeps_the_connection_quotes_names_and_hides_secrets() {
        let root = crate::Command::augment_subcommands(Command::new("m"));
        let line = "m -b a:1 import /kafka --topic=t --sasl-password hunter2 --dry-run";
        let read = Invocation::read(&root, line.split(' ').map(OsString::from));
        let login = "--sasl-password \"$MILLRACE_SASL_PASSWORD\"";
        assert_eq!(
            read.other("topic delete", &["-t"]).to_string(),
            format!("millrace topic delete --bootstrap a:1 {login} -- -t")
        );
        let changed = read.without(&["topic"]).with("topic", "-a $b").with_flag("dry-run");
        assert_eq!(
            changed.to_string(),
            format!("millrace import /kafka --bootstrap a:1 {login} --topic='-a $b' --dry-run")
        );
    }
}
