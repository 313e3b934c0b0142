//! Log output: text for people, JSON lines for machines, both on standard error.

use std::io::{self, IsTerminal, Write};
use std::sync::{Arc, OnceLock};

use config::LogFormat;
use tracing::{Level, Metadata};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::MakeWriter;

use super::log_queue::LogQueue;

const QUEUED_BYTES_MAX: usize = 1 << 20;

static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();

/// Installs the subscriber. `level` is a filter such as `info` or `info,server=debug`. The
/// environment variable `MILLRACE_LOG` overrides it.
///
/// # Errors
/// One sentence if the filter does not parse.
pub fn install(format: LogFormat, level: &str) -> Result<(), String> {
    let text = std::env::var("MILLRACE_LOG").unwrap_or_else(|_| level.to_owned());
    let invalid =
        |why: String| format!("`{text}` is not a log level or filter ({why}); try `info`");
    // `EnvFilter` would treat any other word as a module name and silence all other modules.
    if !text.contains('=') && !text.split(',').any(|part| part.parse::<LevelFilter>().is_ok()) {
        return Err(invalid("it contains no level".to_owned()));
    }
    let filter = EnvFilter::try_new(with_layers(&text)).map_err(|e| invalid(e.to_string()))?;
    let notice = if format == LogFormat::Json { dropped_as_json } else { dropped_as_text };
    let queue = LogQueue::start(io::stderr(), QUEUED_BYTES_MAX, notice);
    let _ = QUEUE.set(queue.map_err(|e| format!("cannot start the log thread: {e}"))?);
    // By default the subscriber reports its errors with `eprintln!`, which panics on a closed pipe.
    let builder = tracing_subscriber::fmt().log_internal_errors(false);
    let builder = builder.with_env_filter(filter).with_writer(QueuedLines);
    let installed = match format {
        LogFormat::Json => builder.json().try_init(),
        LogFormat::Text => builder.with_ansi(io::stderr().is_terminal()).try_init(),
    };
    installed.map_err(|e| format!("logging is already set up: {e}"))
}

/// The crates that the filter target `broker` stands for, each with its modules under that name.
const LAYERS: [(&str, &[&str]); 8] = [
    ("millrace", &["node", "console"]),
    ("metadata", &["metadata"]),
    ("context", &["node"]),
    ("replica", &["shard", "partition", "fetch"]),
    ("cluster", &["cluster"]),
    ("coordinator_runtime", &["groups"]),
    ("api", &["handlers", "fetch"]),
    ("http_server", &["console"]),
];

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

/// Waits briefly until the queued lines are written.
pub fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.flush();
    }
}

/// Prints a message of the command itself, after the log lines so far. Never panics.
pub fn print_message(message: &str) {
    let line = format!("millrace: {message}\n");
    let _ = match QUEUE.get() {
        Some(_) => Line { flush: true }.write_all(line.as_bytes()),
        None => io::stderr().write_all(line.as_bytes()),
    };
}

/// Prints to standard output, after the log lines so far, without making the calling shard wait.
#[allow(clippy::disallowed_methods, reason = "the write may block for ever, so it gets a thread")]
pub fn print_output(text: String) {
    let print = move || {
        flush();
        let _ = io::stdout().write_all(text.as_bytes());
    };
    if let Err(error) = std::thread::Builder::new().spawn(print) {
        tracing::warn!(%error, "failed to print to standard output");
    }
}

fn dropped_as_text(lines: u64) -> String {
    format!("WARN dropped {lines} log lines because standard error was not being read\n")
}

fn dropped_as_json(lines: u64) -> String {
    let message = "dropped log lines because standard error was not being read";
    let fields = serde_json::json!({ "message": message, "lines": lines });
    format!("{}\n", serde_json::json!({ "level": "WARN", "fields": fields }))
}

struct QueuedLines;

impl MakeWriter<'_> for QueuedLines {
    type Writer = Line;

    fn make_writer(&self) -> Line {
        Line { flush: false }
    }

    /// An error may be the last line before the process exits.
    fn make_writer_for(&self, metadata: &Metadata<'_>) -> Line {
        Line { flush: *metadata.level() == Level::ERROR }
    }
}

struct Line {
    flush: bool,
}

impl Write for Line {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(queue) = QUEUE.get() {
            queue.push(line);
        }
        if self.flush {
            flush();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_broker_covers_the_layers() {
        assert_eq!(with_layers("info,broker::cluster=debug,rpc=off"), "info,cluster=debug,rpc=off");
        assert_eq!(with_layers("broker=warn").matches("=warn").count(), LAYERS.len());
    }
}
