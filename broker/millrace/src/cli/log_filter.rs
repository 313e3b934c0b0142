//! Parses `millrace.log.level`.

use std::collections::BTreeMap;

use context::{LOG_LEVELS, ROOT_LOGGER};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

/// The crates that the filter target `broker` stands for, each with its modules under that name.
const LAYERS: [(&str, &[&str]); 9] = [
    ("millrace", &["node", "console"]),
    ("metadata", &["metadata"]),
    ("context", &["node"]),
    ("replica", &["shard", "partition", "fetch"]),
    ("cluster", &["cluster"]),
    ("coordinator_runtime", &["groups"]),
    ("api", &["handlers", "fetch"]),
    ("monitoring", &["metadata", "cluster"]),
    ("http_server", &["console"]),
];

/// Checks a filter and spells out its layers.
///
/// # Errors
/// One sentence if it does not parse.
pub(super) fn parse(text: &str) -> Result<String, String> {
    let invalid =
        |why: String| format!("`{text}` is not a log level or filter ({why}); try `info`");
    // `EnvFilter` would treat any other word as a module name and silence all other modules.
    if !text.contains('=') && !text.split(',').any(|part| part.parse::<LevelFilter>().is_ok()) {
        return Err(invalid("it contains no level".to_owned()));
    }
    let filter = with_layers(text);
    EnvFilter::try_new(&filter).map_err(|e| invalid(e.to_string()))?;
    Ok(filter)
}

/// The level that a parsed filter gives each logger.
pub(super) fn levels(filter: &str) -> BTreeMap<String, &'static str> {
    let name = |text: &str| {
        let level = text.parse::<LevelFilter>().ok()?.to_string();
        LOG_LEVELS.into_iter().find(|name| name.eq_ignore_ascii_case(&level))
    };
    let level = |directive: &str| match directive.rsplit_once('=') {
        Some((logger, level)) => (logger.to_owned(), name(level).unwrap_or("TRACE")),
        None => match name(directive) {
            Some(level) => (ROOT_LOGGER.to_owned(), level),
            None => (directive.to_owned(), "TRACE"),
        },
    };
    filter.split(',').map(str::trim).filter(|it| !it.is_empty()).map(level).collect()
}

/// Adds to a parsed filter the directives that apply released logger names to moved code.
pub(super) fn with_aliases(filter: &str) -> String {
    let set = levels(filter);
    let mut added = context::with_aliases(&set);
    // `levels` does not keep the spans and fields of a directive intact.
    added.retain(|logger, _| !set.contains_key(logger) && !logger.contains('['));
    added.iter().fold(filter.to_owned(), |all, (logger, level)| format!("{all},{logger}={level}"))
}

/// Expands each directive for `broker` or `broker::MODULE` to the crates that hold that code.
fn with_layers(filter: &str) -> String {
    let expand = |directive: &str| {
        let (target, level) = directive.split_once('=').unwrap_or((directive, "trace"));
        let mut path = target.trim().split("::");
        if path.next() != Some("broker") {
            return vec![directive.to_owned()];
        }
        let module = path.next();
        let layers = LAYERS.iter().filter(|(_, has)| module.is_none_or(|it| has.contains(&it)));
        layers.map(|(layer, _)| format!("{layer}={level}")).collect()
    };
    filter.split(',').flat_map(expand).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn the_target_broker_covers_the_layers() {
        let expanded = with_layers("info,broker::cluster=debug,rpc=off");
        assert_eq!(expanded, "info,cluster=debug,monitoring=debug,rpc=off");
        assert_eq!(with_layers("broker=warn").matches("=warn").count(), LAYERS.len());
    }

    #[test]
    fn each_directive_is_the_level_of_a_logger() {
        let levels = levels(&parse("warn,broker::groups=debug,rpc::link=off,server").unwrap());
        let levels: Vec<_> = levels.iter().map(|(name, level)| format!("{name}={level}")).collect();
        assert_eq!(
            levels,
            ["coordinator_runtime=DEBUG", "root=WARN", "rpc::link=OFF", "server=TRACE"]
        );
    }

    #[test]
    fn released_names_control_the_code_that_left_them() {
        for (filter, target, is_enabled) in [
            ("storage=debug", "local_store::wal::reader", true),
            ("storage::wal=debug", "local_store::wal::reader", true),
            ("storage::wal=debug", "local_store::log::removal", false),
            ("storage=debug,local_store=warn", "local_store::wal::reader", false),
            ("debug,replica=warn", "upkeep::retention", false),
            ("replica=debug", "recovery::offline::rebuild", true),
            ("warn,replica::offline=debug", "replica::spill::spills", true),
            ("warn,replica::drives=debug", "upkeep::free_space", true),
            ("replica=debug", "recovery::repair", false),
            ("replica=debug", "tiering::upload", true),
            ("replica=debug", "tiering::catalog::writer", false),
            ("remote_catalog=debug", "tiering::catalog::writer", true),
            ("tiering=debug", "tiering::catalog::writer", true),
            ("cluster=debug", "recovery::catch_up::groups", true),
            ("cluster::reassignment=debug", "recovery::reassignment::sealing", true),
            ("cluster=warn,cluster::link=debug", "cluster::raft_transport", true),
            ("coordinator_runtime::group_log=debug", "groups::group_log", true),
            ("coordinator_runtime=debug", "transactions::marker_sender", true),
            ("broker=debug", "upkeep::scrubber", true),
            ("broker::groups=debug", "groups::group_log", true),
        ] {
            let targets: Targets = with_aliases(&parse(filter).unwrap()).parse().unwrap();
            assert_eq!(
                targets.would_enable(target, &Level::DEBUG),
                is_enabled,
                "{filter} {target}"
            );
        }
        assert_eq!(with_aliases("info,api=debug"), "info,api=debug");
    }
}
