//! `millrace __complete SHELL LINE [WORD]`: prints the names that fit at the end of a command line.
//!
//! Any client may have chosen a name. Those that could not stay one inert word are not offered.

use super::shell_line::ShellLine;
use crate::connect::Connect;
use crate::line::{Words, connection_flags};
use crate::output::{lines, printable};
use crate::profile::Profiles;
use anyhow::Result;
use clap::{Arg, Command, FromArgMatches};
use client::GroupAdmin;
use std::ffi::OsString;
use std::sync::mpsc;
use std::time::Duration;

/// The first argument with which the completion scripts call the program.
pub const COMPLETE_COMMAND: &str = "__complete";
/// The shell does not respond while it waits for the cluster.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Names {
    Topics,
    Groups,
    Profiles,
}

impl Names {
    /// What an argument of the subcommand at `path` takes.
    pub(super) fn of(path: &[&str], arg: &Arg) -> Option<Names> {
        match (path, arg.get_id().as_str()) {
            (_, "profile") | (["profile", _], "name") => Some(Names::Profiles),
            // These name new topics, or those of another cluster.
            (["topic", "create"] | ["link", "create"] | ["import"] | ["restore"], _) => None,
            (_, "topic" | "topics") => Some(Names::Topics),
            (_, "group" | "to_group") => Some(Names::Groups),
            _ => None,
        }
    }

    fn look_up(self, flags: Vec<String>, typed: &str) -> Result<Vec<String>> {
        let client = || {
            let matches = connection_flags().no_binary_name(true).try_get_matches_from(flags)?;
            Connect::from_arg_matches(&matches)?.client()
        };
        Ok(match self {
            Names::Profiles => Profiles::of_user()?.names()?,
            Names::Groups => {
                GroupAdmin::of(&mut client()?).list()?.iter().map(|it| it.id.clone()).collect()
            }
            Names::Topics => {
                let names = client()?.topics()?.into_iter().map(|topic| topic.name);
                names.filter(|name| !name.starts_with('_') || typed.starts_with('_')).collect()
            }
        })
    }
}

/// The name that is being typed.
#[derive(Debug, PartialEq, Eq)]
struct Request {
    names: Names,
    /// The connection flags of the line.
    flags: Vec<String>,
    /// The start of the word if it is `--option=`.
    option: String,
    /// The names before this one in a list, with their commas.
    listed: String,
    typed: String,
}

impl Request {
    fn at_end_of(root: &Command, line: &ShellLine) -> Option<Request> {
        let (option, value) = match line.current.split_once('=') {
            Some((option, value)) if option.starts_with("--") => (Some(option), value),
            _ if line.current.starts_with('-') => return None,
            _ => (None, line.current.as_str()),
        };
        let finished = line.finished.iter().map(String::as_str).chain(option);
        let words = Words::read(root, finished.map(OsString::from));
        let arg = words.next_argument().filter(|arg| option.is_none() || !arg.is_positional())?;
        let names = Names::of(&words.path, arg)?;
        // Of these names, only those of topics cannot contain a comma.
        let comma = value.rfind(',').filter(|_| names == Names::Topics);
        let (listed, typed) = value.split_at(comma.map_or(0, |at| at + 1));
        let option = option.map(|it| format!("{it}=")).unwrap_or_default();
        let (listed, typed) = (listed.to_owned(), typed.to_owned());
        Some(Request { names, flags: flags_of(&words), option, listed, typed })
    }

    /// No names if the cluster fails or does not respond in time.
    fn candidates(&self) -> Vec<String> {
        let (names, flags, typed) = (self.names, self.flags.clone(), self.typed.clone());
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || sender.send(names.look_up(flags, &typed).unwrap_or_default()));
        let mut names = receiver.recv_timeout(LOOKUP_TIMEOUT).unwrap_or_default();
        names.retain(|name| name.starts_with(&self.typed) && is_offered(name));
        names
    }
}

/// A name that starts with a dash would become a flag, and a line break would make two names.
fn is_offered(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('-') && printable(name) == name
}

fn flags_of(words: &Words<'_>) -> Vec<String> {
    let known = connection_flags();
    let flag = |(arg, value): &(Arg, Option<String>)| {
        let long = arg.get_long()?;
        known.get_arguments().find(|it| it.get_long() == Some(long))?;
        Some(value.as_ref().map_or(format!("--{long}"), |value| format!("--{long}={value}")))
    };
    words.options.iter().filter_map(flag).collect()
}

/// Prints one candidate on each line. Returns the exit code: 1 if no name belongs at the cursor.
/// `WORD` is the end of the line that bash replaces.
pub fn complete(root: &Command, arguments: &[String]) -> u8 {
    let [shell, text, replaced @ ..] = arguments else { return 1 };
    let home = std::env::var("HOME").ok();
    let split = |text: &str| ShellLine::split(text, home.as_deref());
    let Some(request) = Request::at_end_of(root, &split(text)) else { return 1 };
    let kept = replaced.first().and_then(|word| text.strip_suffix(word.as_str())).map(split);
    let Request { option, listed, .. } = &request;
    let candidates = request.candidates().into_iter().filter_map(|name| match shell.as_str() {
        "bash" => kept.as_ref()?.continuation(&format!("{option}{listed}{name}")),
        "fish" => Some(format!("{listed}{name}")),
        _ => Some(format!("{option}{listed}{name}")),
    });
    u8::from(lines(candidates).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Subcommand;

    fn request(line: &str) -> Option<Request> {
        let root = crate::Command::augment_subcommands(Command::new("m"));
        Request::at_end_of(&root, &ShellLine::split(line, None))
    }

    #[test]
    fn the_position_in_the_line_decides_which_names_are_offered() {
        for (line, names) in [
            ("m topic delete a b ", Some(Names::Topics)),
            ("m -b a:1 consume --from -1h o", Some(Names::Topics)),
            ("m consume t -g ", Some(Names::Groups)),
            ("m group seek g --to-group ", Some(Names::Groups)),
            ("m group seek g --topics=", Some(Names::Topics)),
            ("m --profile ", Some(Names::Profiles)),
            ("m topic create t --profile ", Some(Names::Profiles)),
            ("m profile use ", Some(Names::Profiles)),
            ("m topic create ", None),
            ("m topic ", None),
            ("m group describe g ", None),
            ("m consume --from ", None),
            ("m consume --fr", None),
            ("m consume --unknown=", None),
        ] {
            assert_eq!(request(line).map(|it| it.names), names, "{line}");
        }
    }

    #[test]
    fn names_come_from_the_cluster_that_the_line_names() {
        let request = request("m --tls group seek -ba:1 g --dry-run --topic=a,b").unwrap();
        assert_eq!(request.flags, ["--tls", "--bootstrap=a:1"]);
        assert_eq!([request.option, request.listed, request.typed], ["--topic=", "a,", "b"]);
    }

    #[test]
    fn names_that_would_not_stay_text_are_not_offered() {
        assert!(["", "--yes", "a\nb", "a\tb", "\x1b[2J"].iter().all(|name| !is_offered(name)));
        assert!(is_offered("a b$é"));
    }
}
