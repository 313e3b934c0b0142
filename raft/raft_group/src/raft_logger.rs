//! Forwards the `raft` crate's `slog` output to `tracing`, with info and debug demoted by one
//! level: an election merits one `info` line from the broker, not three from the consensus core.

use std::fmt;

use slog::{Drain, Level, Logger, Never, OwnedKVList, Record, o};

use crate::ReplicaId;

struct TracingDrain;

impl Drain for TracingDrain {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        let fields = Fields { record, values };
        match record.level() {
            Level::Critical | Level::Error => {
                tracing::error!(target: "raft", "{}{fields}", record.msg());
            }
            Level::Warning => tracing::warn!(target: "raft", "{}{fields}", record.msg()),
            Level::Info => tracing::debug!(target: "raft", "{}{fields}", record.msg()),
            Level::Debug | Level::Trace => {
                tracing::trace!(target: "raft", "{}{fields}", record.msg());
            }
        }
        Ok(())
    }

    fn is_enabled(&self, level: Level) -> bool {
        match level {
            Level::Critical | Level::Error => {
                tracing::enabled!(target: "raft", tracing::Level::ERROR)
            }
            Level::Warning => tracing::enabled!(target: "raft", tracing::Level::WARN),
            Level::Info => tracing::enabled!(target: "raft", tracing::Level::DEBUG),
            Level::Debug | Level::Trace => {
                tracing::enabled!(target: "raft", tracing::Level::TRACE)
            }
        }
    }
}

/// ` key=value` for each field of a record; formatted only if the level is enabled.
struct Fields<'a> {
    record: &'a Record<'a>,
    values: &'a OwnedKVList,
}

impl fmt::Display for Fields<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct Writer<'a, 'b>(&'a mut fmt::Formatter<'b>);
        impl slog::Serializer for Writer<'_, '_> {
            fn emit_arguments(
                &mut self,
                key: slog::Key,
                value: &fmt::Arguments<'_>,
            ) -> slog::Result {
                self.0.write_str(&field(key, &value.to_string())).map_err(slog::Error::from)
            }
        }
        use slog::KV;
        let mut writer = Writer(f);
        self.values.serialize(self.record, &mut writer).map_err(|_| fmt::Error)?;
        self.record.kv().serialize(self.record, &mut writer).map_err(|_| fmt::Error)
    }
}

/// The `raft` crate identifies this replica by its Raft id, which is not the `node.id`.
fn field(key: &str, value: &str) -> String {
    let replica = value.parse().ok().filter(|_| key == "raft_id").map(ReplicaId);
    match replica.and_then(ReplicaId::node) {
        Some(node) => format!(" node={node}"),
        None => format!(" {key}={value}"),
    }
}

pub(crate) fn raft_logger() -> Logger {
    Logger::root(TracingDrain, o!())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_line_names_the_node_instead_of_its_raft_id() {
        assert_eq!(field("raft_id", &ReplicaId::of_node(2).0.to_string()), " node=2");
        assert_eq!(field("term", "3"), " term=3");
    }
}
