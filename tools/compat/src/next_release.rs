//! The Java suites again, with the clients, tools and Streams of Kafka 4.4. The other suites use
//! Kafka 4.3, whose clients send older API versions.

use crate::cache::Cache;
use crate::clients::{CLIENTS, java_program};
use crate::jars::Jars;
use crate::outcome::Report;
use crate::run::{Suites, run_client};
use crate::{cluster_tools, exactly_once, group_protocols, share_groups, tools};
use anyhow::{Context, Result};

fn with_next_jars(suites: &Suites) -> Result<Suites> {
    let jars = Jars::install_next_release(&suites.cache)?;
    Ok(Suites { brokers: suites.brokers.clone(), jars, cache: Cache::open()? })
}

/// The everyday tools and the newer group protocols.
pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    let suites = with_next_jars(suites)?;
    tools::run(&suites, report)?;
    group_protocols::run_with(&suites, &["java"], report)?;
    share_groups::run_with(&suites, &["java"], report)
}

/// The client's scenarios, and exactly once with Streams and Connect.
pub fn run_clients(suites: &Suites, report: &mut Report) -> Result<()> {
    let suites = with_next_jars(suites)?;
    let java = CLIENTS.iter().find(|client| client.name == "java").context("no Java client")?;
    run_client(java, java_program(&suites.jars), &suites, report)?;
    exactly_once::run(&suites, report)
}

pub fn run_cluster_tools(suites: &Suites, report: &mut Report) -> Result<()> {
    cluster_tools::run(&with_next_jars(suites)?, report)
}
