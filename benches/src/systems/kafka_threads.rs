//! The sizes of Kafka's thread pools. Which are faster depends on the load.

const KEYS: [&str; 2] = ["num.network.threads", "num.io.threads"];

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
    /// The sizes to measure.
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
}
