//! Everything that a run has measured so far. Its fields are those of the JSON report.

use serde::{Deserialize, Serialize};

use super::metric::{METRICS, Metric};
use super::sample::Sample;
use crate::driver::Suite;
use crate::limits::HostSpeed;
use crate::scenarios::{SCENARIOS, Scenario};

#[derive(Default, Serialize, Deserialize)]
pub struct Results {
    /// The name of the suite, and of the report's files.
    #[serde(default)]
    pub name: String,
    /// The names of one side or two. A ratio is the second over the first.
    #[serde(default)]
    pub sides: Vec<String>,
    pub conditions: Vec<(String, String)>,
    #[serde(default)]
    pub setup: Setup,
    pub backends_only: bool,
    pub is_quick: bool,
    #[serde(default)]
    pub is_unfinished: bool,
    /// The back end that `millrace.io.backend=auto` chose.
    pub default_backend: String,
    pub seconds: f64,
    /// The host's own speed before each round.
    #[serde(default)]
    pub probes: Vec<HostSpeed>,
    pub sections: Vec<Section>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Setup {
    pub systems: Vec<String>,
    pub seconds: f64,
    pub warm_up: f64,
    pub pairs: usize,
    pub broker_cpus: String,
    pub load_cpus: String,
    pub replicas: u16,
}

/// The results of one scenario.
#[derive(Default, Serialize, Deserialize)]
pub struct Section {
    #[serde(rename = "experiment")]
    pub scenario: String,
    pub replicas: u16,
    /// The median of the probes.
    pub host: Option<HostSpeed>,
    pub samples: Vec<Sample>,
    pub failures: Vec<String>,
    pub notes: Vec<String>,
    /// The rounds that have ended.
    #[serde(skip)]
    pub rounds: usize,
}

impl Results {
    pub fn compares_builds(&self) -> bool {
        self.name == Suite::Against.name()
    }

    pub fn samples(&self) -> impl Iterator<Item = &Sample> {
        self.sections.iter().flat_map(|section| &section.samples)
    }

    pub fn failures(&self) -> Vec<&String> {
        self.sections.iter().flat_map(|section| &section.failures).collect()
    }

    pub fn section_mut(&mut self, scenario: &str) -> &mut Section {
        let at = self.sections.iter().position(|section| section.scenario == scenario);
        let at = at.unwrap_or_else(|| {
            self.sections.push(Section::new(scenario, 0));
            self.sections.len() - 1
        });
        &mut self.sections[at]
    }

    pub fn add_probe(&mut self, probe: HostSpeed) {
        self.probes.push(probe);
        let host = HostSpeed::median(&self.probes);
        self.sections.iter_mut().for_each(|section| section.host = host);
    }

    /// The metrics that the report shows for a section.
    pub fn metrics(&self, section: &Section) -> Vec<&'static Metric> {
        let headline = section.definition().map_or(&[][..], |it| it.headline);
        let shows_all = headline.is_empty() || self.name == Suite::General.name();
        let is_shown = |it: &&Metric| {
            shows_all || headline.contains(&it.name) || it.is_count() && self.compares_builds()
        };
        METRICS.iter().filter(is_shown).collect()
    }
}

impl Setup {
    pub fn conditions(&self) -> [(String, String); 3] {
        let Setup { seconds, warm_up, pairs, .. } = self;
        let windows = format!("{pairs} of {seconds} s; a JVM is warmed up for {warm_up} s");
        [("broker CPUs", &self.broker_cpus), ("load CPU", &self.load_cpus), ("windows", &windows)]
            .map(|(name, value)| (name.to_owned(), value.clone()))
    }
}

impl Section {
    pub fn new(scenario: &str, replicas: u16) -> Section {
        Section { scenario: scenario.to_owned(), replicas, ..Section::default() }
    }

    /// `None` if the results are from a later version.
    pub fn definition(&self) -> Option<&'static Scenario> {
        SCENARIOS.iter().find(|it| it.name == self.scenario)
    }

    pub fn title(&self) -> String {
        match self.replicas {
            0 | 1 => self.scenario.clone(),
            nodes => format!("{} on {nodes} nodes", self.scenario),
        }
    }

    pub fn note(&mut self, note: String) {
        eprintln!("    {note}");
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    pub fn fail(&mut self, side: &str, error: &anyhow::Error) {
        eprintln!("FAILED: {}, {side}: {error:#}", self.scenario);
        self.failures.push(format!("{side} failed: {error:#}").replace('\n', " "));
    }
}

#[cfg(test)]
impl Results {
    /// Both sides' values of one metric of `ingest`, by round.
    pub fn example(suite: Suite, metric: &str, rounds: &[[f64; 2]]) -> Results {
        use crate::systems::{Durability, System};
        let sides = ["Kafka", "Millrace"].map(str::to_owned).into();
        let mut results = Results { name: suite.name().to_owned(), sides, ..Results::default() };
        for (pair, values) in rounds.iter().enumerate() {
            for (side, system) in [System::Kafka, System::Millrace].into_iter().enumerate() {
                let mut sample = Sample::new("maximum", system, Durability::Synced);
                sample.set(metric, values[side]);
                results.section_mut("ingest").samples.push(Sample { side, pair, ..sample });
            }
        }
        results
    }
}
