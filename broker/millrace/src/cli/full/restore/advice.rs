//! The commands that a restore suggests. Each is complete: it has the store, the cluster and the login
//! of the running command.

use std::fmt::Write;

use clap::CommandFactory;
use cli::Invocation;
use remote_archive::Archive;
use remote_log::TopicId;

use super::selection::Selection;
use super::target::Target;
use super::topic_choice::Candidate;
use crate::cli::args::Args;

/// The options that choose topics and their names.
const SELECTORS: [&str; 6] = ["topic", "exclude-topic", "topic-id", "deleted", "until", "suffix"];

pub(super) fn this_command() -> Invocation {
    static COMMAND: std::sync::OnceLock<Invocation> = std::sync::OnceLock::new();
    COMMAND.get_or_init(|| Invocation::read(&Args::command(), std::env::args_os())).clone()
}

/// A topic's id as Kafka's tools print it.
pub(super) fn id_text(id: TopicId) -> String {
    metadata::TopicId(id).to_string()
}

/// A restore whose topics have names that are taken.
pub(super) struct Conflict<'a> {
    pub archive: &'a Archive,
    pub selection: &'a Selection,
    pub target: &'a Target,
    pub chosen: &'a [Candidate],
    /// The names that are taken, with any suffix.
    pub taken: &'a [String],
    /// The number of topics that were to be restored.
    pub topics: usize,
}

impl Conflict<'_> {
    /// The ways out, each as a sentence and its commands. The first deletes nothing.
    pub fn advice(&self) -> String {
        let (selection, mut text) = (self.selection, String::new());
        let mut offer = |purpose: &str, commands: &[Invocation]| {
            let _ = write!(text, "\n{purpose}:");
            for command in commands {
                let _ = write!(text, "\n  {command}");
            }
        };
        if self.taken.len() < self.topics {
            let suffix = selection.suffix.as_deref().unwrap_or_default();
            let names = self.taken.iter().map(|name| name.strip_suffix(suffix).unwrap_or(name));
            let command = names.fold(this_command(), |it, name| it.with("exclude-topic", name));
            offer("To restore only the other topics", &[command]);
        }
        offer("To restore under another name, while clients keep running", &[self.beside()]);
        let is_undo = self.target.wrote(&self.archive.catalog) && selection.suffix.is_none();
        for deleted in self.chosen.iter().filter(|it| is_undo && it.is_deleted) {
            let name = &deleted.topic.name;
            let newer = self.target.topics.get(name).filter(|_| self.taken.contains(name));
            if let Some(&newer) = newer {
                let suffix = self.free_suffix(".new");
                let purpose = format!(
                    "To give the deleted topic its name back, and keep the newer records as \
                     {name}{suffix}, stop the clients of {name} and run"
                );
                offer(&purpose, &self.take_name_back(deleted, newer, &suffix));
            }
        }
        text
    }

    /// With a suffix, the target's own topic could be meant too, so the command says which it takes.
    fn beside(&self) -> Invocation {
        let (selection, mut command) = (self.selection, this_command());
        let has_deleted = self.chosen.iter().any(|it| it.is_deleted);
        if has_deleted && selection.until.is_none() {
            command = match self.chosen {
                [_] if selection.topic_ids.is_empty() => command.with_flag("deleted"),
                all => all.iter().fold(command.without(&["topic-id"]), |command, it| {
                    command.with("topic-id", &id_text(it.topic.id))
                }),
            };
        }
        let suffix = self.free_suffix(if has_deleted { ".old" } else { ".restored" });
        command.without(&["suffix"]).with("suffix", &suffix)
    }

    /// Topics cannot be renamed, so the newer topic is copied through the store before it is deleted.
    fn take_name_back(&self, deleted: &Candidate, newer: TopicId, suffix: &str) -> Vec<Invocation> {
        let (name, base) = (deleted.topic.name.as_str(), this_command().without(&["dry-run"]));
        let restore = base.clone().without(&SELECTORS).with("topic", name);
        let reported = self.archive.manifests.newest.as_ref().and_then(|it| it.partition(newer, 0));
        let interval = format!("{}=300000", config::BACKUP_KEY);
        let turn_on = base.other("topic alter", &[name]).with("config", &interval);
        let mut steps =
            Vec::from_iter(reported.is_none_or(|it| !it.is_uploaded).then_some(turn_on));
        steps.extend([
            base.other("backup now", &[]).with("topic", name),
            restore.clone().with("topic-id", &id_text(newer)).with("suffix", suffix),
            base.other("topic delete", &[name]),
            match self.selection.until {
                Some(ms) => restore.with("until", &cli::show_time(ms)),
                None => restore.with("topic-id", &id_text(deleted.topic.id)),
            },
        ]);
        steps
    }

    /// `stem`, or `stem` and a number, so that no topic of the cluster ends with it.
    fn free_suffix(&self, stem: &str) -> String {
        let mut suffixes =
            (1..).map(|n| if n == 1 { stem.to_owned() } else { format!("{stem}{n}") });
        let is_free = |suffix: &String| !self.target.topics.keys().any(|it| it.ends_with(suffix));
        suffixes.find(is_free).expect("the cluster has fewer topics than there are numbers")
    }
}
