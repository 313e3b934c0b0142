//! The sizes of Kafka's thread pools. Which are faster depends on the load.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::wire::Admin;

const KEYS: [&str; 2] = ["num.network.threads", "num.io.threads"];
/// A running broker only accepts a change by a factor of two, so each passes through these sizes.
const BETWEEN: [&str; 2] = ["2", "4"];
const RESIZE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum KafkaThreads {
    /// Measure both of the following, and compare with the better for each figure
    Best,
    /// One network thread and two request threads, for one CPU
    Fitted,
    /// Kafka's defaults: three network threads and eight request threads
    Default,
}

impl KafkaThreads {
    /// The sizes to measure. A broker that is configured with `Best` starts with the first.
    pub fn candidates(self) -> &'static [KafkaThreads] {
        match self {
            KafkaThreads::Best => &[KafkaThreads::Fitted, KafkaThreads::Default],
            KafkaThreads::Fitted => &[KafkaThreads::Fitted],
            KafkaThreads::Default => &[KafkaThreads::Default],
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            KafkaThreads::Best => "the better of default and fitted",
            KafkaThreads::Fitted => "fitted",
            KafkaThreads::Default => "default",
        }
    }

    fn sizes(self) -> [&'static str; 2] {
        match self {
            KafkaThreads::Best | KafkaThreads::Fitted => ["1", "2"],
            KafkaThreads::Default => ["3", "8"],
        }
    }

    pub(super) fn properties(self) -> String {
        KEYS.iter().zip(self.sizes()).map(|(key, size)| format!("{key}={size}\n")).collect()
    }

    /// Resizes the pools of a running cluster, which keeps its compiled code. Kafka closes the
    /// connections of the network threads that it removes.
    pub fn apply(self, node: SocketAddr) -> Result<()> {
        for (key, size) in [BETWEEN, self.sizes()].into_iter().flat_map(|it| KEYS.iter().zip(it)) {
            let start = Instant::now();
            while let Err(error) = resize(node, key, size) {
                ensure!(start.elapsed() < RESIZE_TIMEOUT, "setting {key}={size}: {error:#}");
                std::thread::sleep(POLL);
            }
        }
        // A broker reports a new size just before its threads change.
        std::thread::sleep(2 * POLL);
        Ok(())
    }
}

/// Fails until every node reports the size.
fn resize(node: SocketAddr, key: &str, size: &str) -> Result<()> {
    let mut admin = Admin::connect(node)?;
    admin.set_config(None, key, size)?;
    for (id, node) in admin.brokers()? {
        let found = Admin::connect(node)?.broker_config(id, key)?;
        ensure!(found.as_deref() == Some(size), "node {id} has {found:?}");
    }
    Ok(())
}
