//! The checker's verdict on a run.

use crate::epoch_bumps::{EpochBumps, follows_from};
use anyhow::{Context, Result};
use checker::{Anomaly, Metrics, Options, Report};
use std::fs::File;
use std::io::BufReader;
use std::path::Path;

/// Maximum number of anomalies listed individually; the rest are only counted.
const LISTED_MAX: usize = 20;

/// The prefix of lines that report an explained duplicate.
pub const EXPLAINED: &str = "librdkafka bumped its own epoch and resent";

pub struct Verdict {
    pub metrics: Metrics,
    pub anomalies: usize,
    /// Descriptions of the first anomalies.
    pub description: Vec<String>,
    /// Descriptions of duplicates that the client caused itself ([`crate::epoch_bumps`]); not anomalies.
    pub explained: Vec<String>,
}

/// Checks a history; `read_to_the_end` is whether the final reads completed.
pub fn check_history(path: &Path, read_to_the_end: bool) -> Result<Verdict> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let history = checker::json::read(BufReader::with_capacity(1 << 20, file), read_to_the_end)?;
    let Report { anomalies, metrics } = checker::check_with(&history, Options::default());
    let epoch_bumps = match anomalies.is_empty() {
        true => EpochBumps::default(),
        false => EpochBumps::beside(path)?,
    };
    let (explained, mut anomalies): (Vec<_>, Vec<_>) =
        anomalies.into_iter().partition(|a| epoch_bumps.explain(a, &history));
    anomalies.retain(|anomaly| !follows_from(&explained, anomaly, &history));
    let in_words = |anomalies: Vec<Anomaly>| {
        let report = Report { anomalies, ..Report::default() };
        report.describe(&history, LISTED_MAX).lines().map(str::to_owned).collect()
    };
    let found = anomalies.len();
    Ok(Verdict {
        metrics,
        anomalies: found,
        description: in_words(anomalies),
        explained: in_words(explained),
    })
}

/// Checks the history of an earlier run.
pub fn check_again(path: &Path) -> Result<bool> {
    let verdict = check_history(path, true)?;
    println!("{:#?}", verdict.metrics);
    verdict.explained.iter().for_each(|description| println!("{EXPLAINED}: {description}"));
    verdict.description.iter().for_each(|description| println!("{description}"));
    println!("{} anomalies", verdict.anomalies);
    Ok(verdict.anomalies == 0)
}
