//! The log levels of the process, as Kafka's broker loggers.
//!
//! A logger is a crate or a module. Without a level of its own it inherits that of the nearest
//! enclosing logger, or of `root`. Changes last until the process exits, as in Kafka.
//! Code that has left a released logger still follows it, unless its new logger has a level.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::successors;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The logger from which all others inherit.
pub const ROOT_LOGGER: &str = "root";
/// The levels, in Log4j's spelling. `FATAL` disables a logger like `OFF`.
pub const LOG_LEVELS: [&str; 7] = ["DEBUG", "ERROR", "FATAL", "INFO", "OFF", "TRACE", "WARN"];

/// The loggers that exist even if the configured filter does not name them.
const LOGGERS: [&str; 31] = [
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
    "groups",
    "http_server",
    "local_store",
    "metadata",
    "millrace",
    "monitoring",
    "raft",
    "raft_group",
    "recovery",
    "registry",
    "replica",
    "rpc",
    "runtime",
    "server",
    "share",
    "storage",
    "tiering",
    "transactions",
    "upkeep",
];

/// Released loggers, each with a module that now holds some of its code. A module comes before
/// those inside it.
const ALIASES: [(&str, &str); 16] = [
    ("storage", "local_store"),
    ("replica", "upkeep"),
    ("replica::drives", "recovery::drives"),
    ("replica::drives::space", "upkeep::free_space"),
    ("replica::offline", "recovery::offline"),
    ("replica::offline", "replica::spill"),
    ("replica::remote", "tiering"),
    ("remote_catalog", "tiering::catalog"),
    ("cluster::catch_up", "recovery::catch_up"),
    ("cluster::corrupt_source", "recovery::copy"),
    ("cluster::reassignment", "recovery::reassignment"),
    ("cluster::repair", "recovery::repair"),
    ("cluster::leaders", "cluster::leadership_transfers"),
    ("cluster::link", "cluster::raft_transport"),
    ("coordinator_runtime", "groups"),
    ("coordinator_runtime::transactions", "transactions"),
];

type Levels = BTreeMap<String, &'static str>;

/// `levels`, and the levels that moved code takes from its released loggers.
pub fn with_aliases(levels: &Levels) -> Levels {
    // As in a `tracing` filter, the longest name that is a prefix of the target decides.
    let effective = |levels: &Levels, target: &str| {
        let enclosing = levels.iter().rfind(|(name, _)| target.starts_with(*name));
        enclosing.map(|(_, level)| level).or(levels.get(ROOT_LOGGER)).map_or("OFF", |level| *level)
    };
    let mut all = levels.clone();
    for (released, current) in ALIASES {
        if levels.keys().any(|name| current.starts_with(name) && !released.starts_with(name)) {
            continue;
        }
        let level = effective(levels, released);
        if level != effective(&all, current) {
            all.insert(current.to_owned(), level);
        }
        for (name, level) in levels {
            if let Some(module) = name.strip_prefix(released).filter(|it| it.starts_with("::")) {
                all.entry(format!("{current}{module}")).or_insert(*level);
            }
        }
    }
    all
}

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
        let levels = with_aliases(&self.lock());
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

    #[test]
    fn a_new_logger_is_described_with_the_level_of_its_released_one() {
        let levels = LogLevels::new([(ROOT_LOGGER.to_owned(), "INFO")].into(), |_| {});
        levels.alter(&[("replica", Some("DEBUG")), ("tiering", Some("WARN"))]);
        let all = levels.describe();
        assert_eq!([all["upkeep"], all["tiering"], all["local_store"]], ["DEBUG", "WARN", "INFO"]);
        levels.alter(&[("replica", None)]);
        assert_eq!(levels.describe()["upkeep"], "INFO");
    }
}
