//! What a reversal tells the operator, in the keys of `protocol::link`.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use protocol::link::{DIGEST, EXPIRED, LOST, OBSTACLE, STATE, STOPPED, TOPIC};

use super::comparison::Difference;
use super::differences::Differences;
use super::survey::Pair;

/// The log names so many ranges of lost records.
const LOGGED_MAX: usize = 100;

/// Where a request has left the reversal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// A dry run.
    Planned,
    /// Records would be lost, and the request does not allow that.
    Refused,
    /// The producers are stopped now, and the next request compares again.
    Stopped,
    /// The client has yet to confirm that it has received the final list of lost records.
    Unconfirmed,
    Reversed,
}

/// The result of one step of a reversal.
pub struct Report {
    pub(super) state: State,
    /// The topics are read-only and not mirrored.
    pub(super) is_stopped: bool,
    topics: Vec<String>,
    pub(super) lost: Vec<String>,
    partitions_with_losses: usize,
    expired: Vec<String>,
    pub(super) differences: Differences,
    /// Why the reversal could not finish, if this step does not try to.
    pub(super) obstacle: Option<String>,
}

impl Report {
    /// `kept` names the selected topics of which the source has no promoted copy.
    pub(super) fn new(pairs: &[Pair], kept: &[String], is_stopped: bool) -> Report {
        let paired = pairs.iter().map(|pair| {
            let action = if pair.needs_replacement() { "replace" } else { "continue" };
            format!("{} {action}", pair.ours.name)
        });
        let differences = pairs.iter().flat_map(|pair| &pair.differences);
        Report {
            state: State::Planned,
            is_stopped,
            topics: paired.chain(kept.iter().map(|name| format!("{name} keep"))).collect(),
            lost: ranges(pairs, |it| &it.lost),
            partitions_with_losses: differences.filter(|it| !it.lost.is_empty()).count(),
            expired: ranges(pairs, |it| &it.expired),
            differences: Differences::default(),
            obstacle: None,
        }
    }

    /// Identifies the lost ranges. Another build may compute another, which costs one more request.
    pub(super) fn digest(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.lost.hash(&mut hasher);
        format!("{:x}", hasher.finish())
    }

    /// Logs the records that a finished reversal has discarded.
    pub fn log_losses(&self, link: &str) {
        if self.state == State::Reversed && !self.lost.is_empty() {
            let partitions = self.partitions_with_losses;
            let offsets = self.lost[..self.lost.len().min(LOGGED_MAX)].join(", ");
            tracing::warn!(
                link,
                partitions,
                offsets,
                "a reversal discarded records that were never copied"
            );
        }
    }

    /// The keys and values of the response.
    pub fn into_entries(self) -> impl Iterator<Item = (&'static str, String)> {
        let state = match self.state {
            State::Planned => "planned",
            State::Refused => "refused",
            State::Stopped => "stopped",
            State::Unconfirmed => "unconfirmed",
            State::Reversed => "reversed",
        };
        let head = [
            (STATE, state.into()),
            (STOPPED, self.is_stopped.to_string()),
            (DIGEST, self.digest()),
        ];
        let lists = [(TOPIC, self.topics), (LOST, self.lost), (EXPIRED, self.expired)];
        let lists =
            lists.into_iter().flat_map(|(key, all)| all.into_iter().map(move |it| (key, it)));
        let lists = lists.chain(self.differences.into_entries());
        head.into_iter().chain(self.obstacle.map(|it| (OBSTACLE, it))).chain(lists)
    }
}

fn ranges(pairs: &[Pair], of: fn(&Difference) -> &[Range<i64>]) -> Vec<String> {
    let mut all = Vec::new();
    for pair in pairs {
        for (index, ranges) in pair.differences.iter().map(of).enumerate() {
            let text =
                |it: &Range<i64>| format!("{} {index} {} {}", pair.ours.name, it.start, it.end - 1);
            all.extend(ranges.iter().map(text));
        }
    }
    all
}
