//! Runs a measurement on new Millrace nodes for each size of a scenario.

use std::fs::OpenOptions;
use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Settings;
use crate::systems::{Cluster, Place, System};

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(60);

/// The sizes given by `--partitions`, or else the scenario's own.
pub fn sizes<'a>(settings: &'a Settings, quick: &'a [i32], full: &'a [i32]) -> &'a [i32] {
    match (settings.partitions.is_empty(), settings.quick) {
        (false, _) => &settings.partitions,
        (true, true) => quick,
        (true, false) => full,
    }
}

/// Starts new nodes for each size, and kills them after `measure`.
pub fn for_each_size<T>(
    place: &Place,
    sizes: &[i32],
    measure: impl Fn(&mut Cluster, usize) -> Result<T>,
) -> Result<Vec<T>> {
    let run_size = |size: &i32| {
        let dir = tempfile::Builder::new().prefix("size-").tempdir_in(&place.dir)?;
        let mut cluster = Cluster::format(System::Millrace, dir.path(), place)?;
        if place.nodes == 1 {
            let mut file =
                OpenOptions::new().append(true).open(cluster.members()[0].config_file())?;
            writeln!(file, "millrace.metrics.listen={}", metrics_address(&cluster))?;
        }
        cluster.start()?;
        let result = measure(&mut cluster, usize::try_from(*size)?);
        let result = result.with_context(|| cluster.log_tail())?;
        cluster.kill()?;
        Ok(result)
    };
    sizes.iter().map(run_size).collect()
}

/// Where a single node serves its metrics: on its peer port, which it does not use otherwise.
pub fn metrics_address(cluster: &Cluster) -> SocketAddr {
    cluster.members()[0].peer
}

/// The page of all metrics.
pub fn scrape(http: SocketAddr) -> Result<String> {
    let (status, page) = testkit::http::get(http, "/metrics", SCRAPE_TIMEOUT)?;
    ensure!(status == 200 && page.ends_with("# EOF\n"), "the scrape failed with status {status}");
    Ok(page)
}

/// The stalls of all shards on a page of metrics.
pub fn stalls(page: &str) -> Result<f64> {
    let samples = page.lines().filter(|line| line.starts_with("millrace_shard_stalls_total{"));
    samples.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?)).sum()
}
