//! The experiments of a headline run: their order, their share of its time, and their rows.

use serde::{Deserialize, Serialize};

use crate::systems::{Durability, System};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Experiment {
    Ingest,
    Backlog,
    Deletion,
    Unbatched,
    Latency,
    Shards,
    StartUp,
    Replicated,
    Failover,
}

/// The variant of Millrace with its default settings, and of any remote system.
pub const PLAIN: &str = "";
pub const UNPRIVILEGED: &str = "unprivileged";
pub const EPOLL: &str = "epoll";
pub const GLOMMIO: &str = "glommio";

/// A row of the table: its label, its metric, and the variant of Millrace.
pub type RowSpec = (&'static str, &'static str, &'static str);

/// Millrace syncs before it acknowledges; Kafka has its defaults and does not.
pub fn durability_of(system: System) -> Durability {
    match system {
        System::Kafka => Durability::Memory,
        System::Millrace => Durability::Synced,
    }
}

impl Experiment {
    /// In the order of a run. The latencies come last on the shared JVM, when it is warmest.
    pub const ALL: [Experiment; 9] = [
        Experiment::Ingest,
        Experiment::Backlog,
        Experiment::Unbatched,
        Experiment::Deletion,
        Experiment::Latency,
        Experiment::Shards,
        Experiment::StartUp,
        Experiment::Replicated,
        Experiment::Failover,
    ];

    /// The scenario, the seconds of a window, and the seconds allowed for all rounds.
    fn parameters(self) -> (u8, f64, f64) {
        match self {
            Experiment::Ingest => (4, 3.0, 105.0),
            Experiment::Backlog => (23, 3.0, 105.0),
            Experiment::Deletion => (24, 4.0, 130.0),
            Experiment::Unbatched => (6, 3.0, 70.0),
            Experiment::Latency => (1, 4.0, 135.0),
            Experiment::Shards => (22, 1.5, 40.0),
            Experiment::StartUp => (15, 0.0, 35.0),
            Experiment::Replicated => (4, 4.0, 290.0),
            Experiment::Failover => (14, 0.0, 25.0),
        }
    }

    pub fn scenario(self) -> u8 {
        self.parameters().0
    }

    pub fn window_seconds(self) -> f64 {
        self.parameters().1
    }

    pub fn budget_seconds(self) -> f64 {
        self.parameters().2
    }

    /// Whether it runs on the nodes that stay for the whole run, which may be remote.
    pub fn is_shared(self) -> bool {
        self == Experiment::Deletion || self.compares_backends()
    }

    pub fn compares_backends(self) -> bool {
        use Experiment::{Backlog, Ingest, Latency, Unbatched};
        matches!(self, Ingest | Backlog | Unbatched | Latency)
    }

    /// Whether a variant of Millrace takes part.
    pub fn includes(self, variant: &str) -> bool {
        match variant {
            UNPRIVILEGED => self == Experiment::Latency,
            EPOLL | GLOMMIO => self.compares_backends(),
            _ => true,
        }
    }

    pub fn title(self, replicas: u16) -> String {
        let title = match self {
            Experiment::Ingest | Experiment::Replicated => {
                return format!("ingest, RF {replicas}");
            }
            Experiment::Backlog => "backlog read from the page cache",
            Experiment::Deletion => "20,000 records/s while a topic is deleted",
            Experiment::Unbatched => "one record per request",
            Experiment::Latency => "1,000 records/s",
            Experiment::Shards => "`memory` durability",
            Experiment::StartUp => "process start",
            Experiment::Failover => "`kill -9` of a leader",
        };
        title.to_owned()
    }

    /// Rows whose metric a run did not measure are left out.
    pub fn rows(self) -> &'static [RowSpec] {
        const RATE: RowSpec = ("throughput", "MB/s in", PLAIN);
        const CPU: RowSpec = ("CPU per GB", "CPU per GB", PLAIN);
        const REPLICA: RowSpec = ("smallest replica", "smallest replica", PLAIN);
        const P50: RowSpec = ("produce p50", "produce p50", PLAIN);
        match self {
            Experiment::Ingest => {
                &[RATE, CPU, ("device bytes per byte", "device bytes per byte", PLAIN), REPLICA]
            }
            Experiment::Replicated => &[RATE, CPU, REPLICA],
            Experiment::Backlog => &[("throughput", "MB/s out", PLAIN), CPU],
            Experiment::Deletion => &[
                ("end-to-end p99", "end-to-end p99", PLAIN),
                ("files removed in the window", "removed of the topic", PLAIN),
            ],
            Experiment::Unbatched => &[("throughput", "requests/s", PLAIN)],
            Experiment::Latency => &[
                P50,
                ("produce p50, unprivileged", "produce p50", UNPRIVILEGED),
                ("produce p99", "produce p99", PLAIN),
                ("produce p99, unprivileged", "produce p99", UNPRIVILEGED),
            ],
            Experiment::Shards => &[P50],
            Experiment::StartUp => {
                &[("first acknowledged record", "first ack, empty directory", PLAIN)]
            }
            Experiment::Failover => &[
                ("writes resume, median", "unavailable p50", PLAIN),
                ("writes resume, longest", "unavailable max", PLAIN),
                ("acknowledged records lost", "acknowledged and lost", PLAIN),
            ],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_names_a_known_metric() {
        for (_, name, _) in Experiment::ALL.iter().flat_map(|it| it.rows()) {
            assert!(crate::metric::metric(name).is_some(), "{name}");
        }
    }
}
