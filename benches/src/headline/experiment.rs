//! The experiments of a headline run: their order, their windows, and their rows.

use serde::{Deserialize, Serialize};

use crate::systems::{Durability, System};

/// In the order of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Experiment {
    Latency,
    Unbatched,
    Ingest,
    Replicated,
    Tls,
    Transactions,
    FanOut,
    Deletion,
    Shards,
    Backlog,
    StartUp,
    Failover,
}

/// The variant of Millrace with its default settings, and of any remote system.
pub const PLAIN: &str = "";
pub const UNPRIVILEGED: &str = "unprivileged";
pub const EPOLL: &str = "epoll";
pub const GLOMMIO: &str = "glommio";

/// A row of the table: its label, its metric, and the variant of Millrace.
pub type RowSpec = (&'static str, &'static str, &'static str);

/// The like-for-like comparisons and their names, from left to right.
pub const PAIRS: [(Durability, &str); 2] =
    [(Durability::Memory, "neither syncs"), (Durability::Synced, "both sync")];

/// By default Millrace syncs before it acknowledges, and Kafka does not.
pub fn default_durability(system: System) -> Durability {
    match system {
        System::Kafka => Durability::Memory,
        System::Millrace => Durability::Synced,
    }
}

impl Experiment {
    /// In the order of a run. The clusters come first, because their duration is the hardest to
    /// predict. The latency is measured when the shared JVM is warmest, but before transactions and
    /// TLS make it recompile its request path.
    pub const ALL: [Experiment; 12] = [
        Experiment::Replicated,
        Experiment::Failover,
        Experiment::Ingest,
        Experiment::Backlog,
        Experiment::Unbatched,
        Experiment::Deletion,
        Experiment::FanOut,
        Experiment::Latency,
        Experiment::Transactions,
        Experiment::Tls,
        Experiment::StartUp,
        Experiment::Shards,
    ];

    /// The scenario, the seconds of a window, and the shares of the lead-in and of the rehearsal.
    fn parameters(self) -> (u8, f64, f64, f64) {
        match self {
            Experiment::Latency => (1, 3.0, 1.0, 0.25),
            Experiment::Unbatched => (6, 2.0, 1.0, 0.05),
            Experiment::Ingest | Experiment::Replicated => (4, 3.0, 1.0, 0.0),
            Experiment::Tls => (40, 2.0, 1.0, 0.2),
            Experiment::Transactions => (17, 2.0, 0.5, 0.25),
            Experiment::FanOut => (13, 2.0, 0.5, 0.1),
            Experiment::Deletion => (24, 3.0, 1.0, 0.0),
            Experiment::Shards => (22, 1.0, 1.0, 0.0),
            Experiment::Backlog => (23, 1.5, 0.2, 0.0),
            Experiment::StartUp => (15, 0.0, 1.0, 0.0),
            Experiment::Failover => (14, 0.0, 1.0, 0.0),
        }
    }

    pub fn scenario(self) -> u8 {
        self.parameters().0
    }

    pub fn window_seconds(self) -> f64 {
        self.parameters().1
    }

    /// A load that fills no queues needs only a part of the lead-in.
    pub fn lead_in_share(self) -> f64 {
        self.parameters().2
    }

    /// Unmeasured load before Kafka's first window, as a share of the warm-up, for code that the
    /// warm-up does not reach. On one CPU the JVM also completes its queue of compilations only
    /// under a light load.
    pub fn rehearsal_share(self) -> f64 {
        self.parameters().3
    }

    /// Whether it runs on the nodes that stay from one experiment to the next.
    pub fn is_shared(self) -> bool {
        matches!(self, Experiment::Tls | Experiment::Transactions) || self.runs_remotely()
    }

    /// Remote nodes have no TLS listener, and must not be left with transactional ids.
    pub fn runs_remotely(self) -> bool {
        matches!(self, Experiment::Deletion | Experiment::FanOut) || self.compares_backends()
    }

    /// Whether a window leaves so much to flush or remove that the next one would notice.
    pub fn writes_bulk(self) -> bool {
        use Experiment::{Backlog, Deletion, Ingest, Replicated, Tls};
        matches!(self, Ingest | Replicated | Tls | Backlog | Deletion)
    }

    /// Whether durability cannot matter, so that each system runs only with its default.
    pub fn is_measured_once(self) -> bool {
        matches!(self, Experiment::Backlog | Experiment::StartUp | Experiment::Failover)
    }

    /// The metrics by which Kafka's thread pools are chosen: the first row, and the tail latency,
    /// which may favour the other size.
    pub fn deciding_metrics(self) -> Vec<&'static str> {
        let mut metrics = self.rows().iter().map(|(_, metric, _)| *metric);
        metrics.next().into_iter().chain(metrics.filter(|it| *it == "produce p99")).collect()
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
            Experiment::Backlog => "backlog read",
            Experiment::Tls => "ingest over TLS",
            Experiment::Transactions => "transactions over 16 partitions",
            Experiment::FanOut => "4 MB/s to 50 consumers",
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
            Experiment::Backlog => &[
                ("from the page cache", "MB/s out", PLAIN),
                ("its CPU per GB", "CPU per GB", PLAIN),
                ("first read after writing", "MB/s out, first read", PLAIN),
                ("cold, from the disk", "MB/s out, cold", PLAIN),
            ],
            Experiment::Tls => &[RATE, CPU],
            Experiment::Transactions => &[
                ("throughput", "transactions/s", PLAIN),
                ("commit p50", "commit p50", PLAIN),
                ("CPU per transaction", "CPU per transaction", PLAIN),
            ],
            Experiment::FanOut => &[
                ("end-to-end p50", "end-to-end p50", PLAIN),
                ("end-to-end p99", "end-to-end p99", PLAIN),
                ("delivered", "MB/s out", PLAIN),
                CPU,
            ],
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
