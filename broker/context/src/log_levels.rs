//! The log levels of the process, as Kafka's broker loggers.
//!
//! A logger is a crate or a module. Without a level of its own it inherits that of the nearest
//! enclosing logger, or of `root`. Changes last until the process exits, as in Kafka.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::successors;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The logger from which all others inherit.
pub const ROOT_LOGGER: &str = "root";
/// The levels, in Log4j's spelling. `FATAL` disables a logger like `OFF`.
pub const LOG_LEVELS: [&str; 7] = ["DEBUG", "ERROR", "FATAL", "INFO", "OFF", "TRACE", "WARN"];

/// The loggers that exist even if the configured filter does not name them.
const LOGGERS: [&str; 25] = [
    ROOT_LOGGER,
    "api",
    "api::rejections",
    "api::requests",
    "authentication",
    "cluster",
    "cluster::isr_monitor",
    "cluster::reassignment",
    "console",
    "context",
    "coordinator_runtime",
    "coordinator_runtime::group_log",
    "http_server",
    "metadata",
    "millrace",
    "monitoring",
    "raft",
    "raft_group",
    "registry",
    "replica",
    "rpc",
    "runtime",
    "server",
    "share",
    "storage",
];

type Levels = BTreeMap<String, &'static str>;

/// The levels that are set, and the way to put them into effect.
pub struct LogLevels {
    levels: Mutex<Levels>,
    /// The loggers of the configured filter. They stay listed after their level is deleted.
    configured: Vec<String>,
    apply: Box<dyn Fn(&str) + Send + Sync>,
}

impl LogLevels {
    /// Starts from `levels`. `apply` gets each new state as a `tracing` filter.
    pub fn new(levels: Levels, apply: impl Fn(&str) + Send + Sync + 'static) -> LogLevels {
        let configured = levels.keys().cloned().collect();
        LogLevels { levels: Mutex::new(levels), configured, apply: Box::new(apply) }
    }

    /// Whether a logger of this name exists.
    pub fn has(&self, logger: &str) -> bool {
        self.loggers().any(|name| name == logger)
    }

    /// Every logger with its effective level.
    pub fn describe(&self) -> Levels {
        let levels = self.lock();
        let effective = |logger: &str| {
            let enclosing = successors(Some(logger), |name| Some(name.rsplit_once("::")?.0));
            enclosing
                .chain([ROOT_LOGGER])
                .find_map(|name| levels.get(name).copied())
                .unwrap_or("OFF")
        };
        self.loggers().map(|logger| (logger.to_owned(), effective(logger))).collect()
    }

    /// Sets the levels of loggers, or with `None` lets them inherit again.
    pub fn alter(&self, changes: &[(&str, Option<&'static str>)]) {
        let mut levels = self.lock();
        for &(logger, level) in changes {
            match level {
                Some(level) => levels.insert(logger.to_owned(), level),
                None => levels.remove(logger),
            };
        }
        let directive = |(logger, level): (&String, &&str)| {
            let level = if *level == "FATAL" { "OFF" } else { level };
            if logger == ROOT_LOGGER { level.to_owned() } else { format!("{logger}={level}") }
        };
        (self.apply)(&levels.iter().map(directive).collect::<Vec<_>>().join(","));
    }

    fn loggers(&self) -> impl Iterator<Item = &str> {
        self.configured.iter().map(String::as_str).chain(LOGGERS)
    }

    fn lock(&self) -> MutexGuard<'_, Levels> {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for LogLevels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lock().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_logger_inherits_until_it_has_a_level_of_its_own() {
        let filter = Arc::new(Mutex::new(String::new()));
        let applied = filter.clone();
        let start = [(ROOT_LOGGER.to_owned(), "INFO"), ("rpc::link".to_owned(), "WARN")];
        let levels = LogLevels::new(start.into(), move |it| *applied.lock().unwrap() = it.into());
        levels.alter(&[("api", Some("DEBUG")), ("rpc::link", None), ("server", Some("FATAL"))]);
        assert_eq!(*filter.lock().unwrap(), "api=DEBUG,INFO,server=OFF");
        let all = levels.describe();
        assert_eq!(
            [all["api::requests"], all["rpc::link"], all["root"]],
            ["DEBUG", "INFO", "INFO"]
        );
        assert!(levels.has("rpc::link") && !levels.has("kafka.server"));
    }
}
