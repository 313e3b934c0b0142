//! A row of the table of scenarios.

use anyhow::{Result, ensure};

use crate::results::Sample;
use crate::stage::{Settings, Stage};
use crate::systems::{Place, System};

type OnStage = fn(&mut Stage<'_>) -> Result<Vec<Sample>>;

/// The nodes on which a scenario runs.
#[derive(Clone, Copy)]
pub enum Run {
    /// Warm nodes, which it shares with other scenarios; once for each durability.
    Shared(OnStage),
    /// Nodes that have had no load; once for each durability.
    New(OnStage),
    /// Those that it starts itself.
    Own(fn(&Place, &Settings) -> Result<Vec<Sample>>),
}

#[derive(Clone, Copy)]
pub struct Scenario {
    pub name: &'static str,
    /// An alias of the name, and the scenario's id in JSON.
    pub number: u8,
    pub about: &'static str,
    pub run: Run,
    /// The metrics of its headline rows; empty if it has none.
    pub headline: &'static [&'static str],
    /// The headline measures it once, with each system's default durability.
    pub ignores_durability: bool,
    /// The warm-up does not make a JVM compile its code.
    pub needs_rehearsal: bool,
    pub needs_tls: bool,
    /// It repeats its measurement itself.
    pub has_one_round: bool,
    node_range: (u16, u16),
    is_millrace_only: bool,
    runs_remotely: bool,
}

/// Why a scenario cannot run here. The report says so, and the run does not fail.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotApplicable(pub &'static str);

impl Scenario {
    pub const fn new(name: &'static str, number: u8, run: Run, about: &'static str) -> Scenario {
        Scenario {
            name,
            number,
            about,
            run,
            headline: &[],
            ignores_durability: false,
            needs_rehearsal: false,
            needs_tls: false,
            has_one_round: false,
            node_range: (1, u16::MAX),
            is_millrace_only: false,
            runs_remotely: false,
        }
    }

    pub const fn headline(self, headline: &'static [&'static str]) -> Scenario {
        Scenario { headline, ..self }
    }

    pub const fn any_durability(self) -> Scenario {
        Scenario { ignores_durability: true, ..self }
    }

    pub const fn rehearsed(self) -> Scenario {
        Scenario { needs_rehearsal: true, ..self }
    }

    pub const fn with_tls(self) -> Scenario {
        Scenario { needs_tls: true, ..self.rehearsed() }
    }

    pub const fn one_round(self) -> Scenario {
        Scenario { has_one_round: true, ..self }
    }

    pub const fn on_nodes(self, count: u16) -> Scenario {
        Scenario { node_range: (count, count), ..self }
    }

    pub const fn on_cluster(self) -> Scenario {
        Scenario { node_range: (3, u16::MAX), ..self }
    }

    pub const fn millrace_only(self) -> Scenario {
        Scenario { is_millrace_only: true, ..self }
    }

    /// For a scenario that needs only a plaintext listener, and leaves nothing but topics.
    pub const fn also_remote(self) -> Scenario {
        Scenario { runs_remotely: true, ..self }
    }

    pub fn is_called(&self, word: &str) -> bool {
        word == self.name || word.parse() == Ok(self.number)
    }

    /// The nodes that it runs on if `--nodes` asks for this many.
    pub fn nodes(&self, wanted: u16) -> u16 {
        wanted.clamp(self.node_range.0, self.node_range.1)
    }

    /// # Errors
    /// [`NotApplicable`].
    pub fn applies(&self, place: &Place) -> Result<()> {
        let is_possible = place.system == System::Millrace || !self.is_millrace_only;
        ensure!(is_possible, NotApplicable("it does not apply to Kafka"));
        let is_possible = place.remote.is_none() || self.runs_remotely;
        ensure!(is_possible, NotApplicable("it does not apply with --bootstrap"));
        Ok(())
    }
}
