//! The tools, the Java consumers and Streams of the Kafka release after the reference. They offer
//! API versions that Millrace does not serve, and must fall back to older ones.

use crate::cache::Cache;
use crate::jars::Jars;
use crate::outcome::Report;
use crate::run::Suites;
use crate::{group_protocols, share_groups, tools};
use anyhow::Result;

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    let jars = Jars::install_next_release(&suites.cache)?;
    let suites = Suites { brokers: suites.brokers.clone(), jars, cache: Cache::open()? };
    tools::run(&suites, report)?;
    group_protocols::run_with(&suites, &["java"], report)?;
    share_groups::run_with(&suites, &["java"], report)
}
