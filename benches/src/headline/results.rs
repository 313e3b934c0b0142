//! Everything that a headline run has measured so far, and the files that present it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::contender::Contender;
use super::experiment::Experiment;
use super::{latency_plot, markdown, throughput_plot};
use crate::limits::HostSpeed;
use crate::sample::Sample;
use crate::systems::{Durability, System};

#[derive(Serialize, Deserialize)]
pub struct Results {
    pub conditions: Vec<(String, String)>,
    pub backends_only: bool,
    pub is_quick: bool,
    /// The back end that `millrace.io.backend=auto` chose.
    pub default_backend: String,
    pub seconds: f64,
    pub sections: Vec<Section>,
}

/// The results of one experiment.
#[derive(Serialize, Deserialize)]
pub struct Section {
    pub experiment: Experiment,
    pub replicas: u16,
    /// Measured between this experiment's own rounds.
    pub host: Option<HostSpeed>,
    pub samples: Vec<Sample>,
    pub failures: Vec<String>,
    pub notes: Vec<String>,
}

impl Results {
    pub fn new(conditions: Vec<(String, String)>, backends_only: bool, is_quick: bool) -> Results {
        let (default_backend, sections) = ("auto".to_owned(), Vec::new());
        Results { conditions, backends_only, is_quick, default_backend, seconds: 0.0, sections }
    }

    pub fn section(&self, experiment: Experiment) -> Option<&Section> {
        self.sections.iter().find(|section| section.experiment == experiment)
    }

    /// The path of the Markdown report.
    pub fn page(&self, dir: &Path) -> PathBuf {
        dir.join(if self.backends_only { "backends.md" } else { "headline.md" })
    }

    /// Writes the raw results, then the tables and the plots that have data.
    pub fn write(&self, dir: &Path) -> Result<()> {
        let mut files = vec![
            (self.page(dir).with_extension("json"), Some(serde_json::to_string(self)?)),
            (self.page(dir), Some(markdown::page(self))),
        ];
        if !self.backends_only {
            files.push((dir.join("latency.svg"), latency_plot::draw(self)));
            files.push((dir.join("throughput.svg"), throughput_plot::draw(self)));
        }
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        for (path, text) in files.into_iter().filter_map(|(path, text)| Some((path, text?))) {
            let written = std::fs::write(&path, text);
            written.with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(())
    }
}

/// Writes the tables and plots of an earlier run to `dir`.
pub fn redraw(json: &Path, dir: &Path) -> Result<()> {
    let read = || -> Result<Results> { Ok(serde_json::from_slice(&std::fs::read(json)?)?) };
    let results = read().with_context(|| format!("cannot read the results {}", json.display()))?;
    println!("{}", markdown::page(&results));
    results.write(dir)
}

impl Section {
    pub fn new(experiment: Experiment, replicas: u16) -> Section {
        let (samples, failures, notes) = (vec![], vec![], vec![]);
        Section { experiment, replicas, host: None, samples, failures, notes }
    }

    pub fn title(&self) -> String {
        self.experiment.title(self.replicas)
    }

    pub fn samples_of(
        &self,
        system: System,
        durability: Durability,
    ) -> impl Iterator<Item = &Sample> + Clone {
        self.samples.iter().filter(move |it| it.system == system && it.durability == durability)
    }

    pub fn name_of(contender: &Contender) -> String {
        format!("{} {}", contender.system.name(), contender.variant).trim_end().to_owned()
    }

    /// Records the failure of a step.
    pub fn check<T>(&mut self, contender: &Contender, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.fail(&Section::name_of(contender), &format!("{error:#}"))).ok()
    }

    pub fn fail(&mut self, step: &str, error: &str) {
        eprintln!("FAILED: {}, {step}: {error}", self.title());
        self.failures.push(format!("{step} failed: {}", error.replace('\n', " ")));
    }
}

#[cfg(test)]
impl Section {
    pub fn add_example(
        &mut self,
        (system, variant): super::plan::Entrant,
        durability: Durability,
        metrics: &[(&str, f64)],
    ) {
        let mut sample = Sample::new(self.experiment.scenario(), "example", system, durability);
        sample.variant = variant.to_owned();
        metrics.iter().for_each(|(metric, value)| sample.set(metric, *value));
        self.samples.push(sample);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_with_one_durability_per_system_are_redrawn_in_their_own_columns() {
        let json = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/headline-0.3.0.json");
        let dir = tempfile::tempdir().unwrap();
        redraw(&json, dir.path()).unwrap();
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
        let row = "| 1,000 records/s | produce p50 |  | 29.8 ms † |  | 428 µs † |  |  | 0.014 |";
        assert!(read("headline.md").contains(row));
        assert!(read("throughput.svg").contains(">608 MB/s<"));
        assert_eq!(read("latency.svg").matches(">Millrace<").count(), 1);
    }
}
