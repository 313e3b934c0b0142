//! Log output: text for people, JSON lines for machines, both on standard error.
//!
//! With the JSON format, the command's own messages, its output and panics are JSON lines too.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use config::LogFormat;
use context::{LogLevels, NodeContext, NodeSetup};
use tracing::{Level, Metadata};
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::{MakeWriter, format};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, reload};

use super::log_filter;
use super::log_format::{finish_json, json_line, write_field};
use super::log_queue::LogQueue;
use super::version;

const QUEUED_BYTES_MAX: usize = 1 << 20;

static QUEUE: OnceLock<Arc<LogQueue>> = OnceLock::new();
static LEVELS: OnceLock<LogLevels> = OnceLock::new();
static IS_JSON: AtomicBool = AtomicBool::new(false);
/// Set if lines name their node: JSON lines, and those of a cluster, whose logs get merged.
static NODE_ID: OnceLock<i32> = OnceLock::new();

/// Chooses the format from a configuration that has not been validated, so that its errors have
/// that format too.
pub fn expect_format(properties: &str, overrides: &[String]) {
    let lines = properties.lines().chain(overrides.iter().map(String::as_str));
    let mut values = lines.filter_map(|line| line.trim().strip_prefix("millrace.log.format"));
    if let Some(value) = values.next_back() {
        IS_JSON.store(value.trim_start_matches([' ', '\t', '=', ':']) == "json", Ordering::Relaxed);
    }
}

fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Installs the subscriber. `level` is a filter such as `info` or `info,server=debug`. The
/// environment variable `MILLRACE_LOG` overrides it.
///
/// # Errors
/// One sentence if the filter does not parse.
pub fn install(format: LogFormat, level: &str) -> Result<(), String> {
    IS_JSON.store(format == LogFormat::Json, Ordering::Relaxed);
    let text = std::env::var("MILLRACE_LOG").unwrap_or_else(|_| level.to_owned());
    let directives = log_filter::parse(&text)?;
    let queue = LogQueue::start(io::stderr(), QUEUED_BYTES_MAX, dropped_notice);
    let _ = QUEUE.set(queue.map_err(|e| format!("cannot start the log thread: {e}"))?);
    // By default the subscriber reports its errors with `eprintln!`, which panics on a closed pipe.
    let output =
        tracing_subscriber::fmt::layer().log_internal_errors(false).with_writer(QueuedLines);
    let output = match format {
        LogFormat::Json => output.json().boxed(),
        LogFormat::Text => {
            let fields = format::debug_fn(write_field).delimited(" ");
            output.with_ansi(io::stderr().is_terminal()).fmt_fields(fields).boxed()
        }
    };
    let (filter, handle) = reload::Layer::new(filter_of(&directives));
    let installed = tracing_subscriber::registry().with(filter).with(output).try_init();
    installed.map_err(|e| format!("logging is already set up: {e}"))?;
    let apply = move |directives: &str| drop(handle.reload(filter_of(directives)));
    let _ = LEVELS.set(LogLevels::new(log_filter::levels(&directives), apply));
    if is_json() {
        std::panic::set_hook(Box::new(report_panic));
    }
    Ok(())
}

fn filter_of(directives: &str) -> EnvFilter {
    // Where errors are disabled, the runtime prints the reason of a fail-stop as plain text.
    let fail_stop =
        if is_json() { ",runtime::linux::launch=error,runtime::shards=error" } else { "" };
    let directives = log_filter::with_aliases(directives);
    EnvFilter::builder().parse_lossy(format!("{directives}{fail_stop}"))
}

/// Connects a node to the log.
pub fn attach(setup: &mut NodeSetup) {
    (setup.build, setup.log_levels) = (Some((version::RELEASE, version::commit())), LEVELS.get());
}

/// Logs what is starting.
pub fn log_start(node: &NodeContext) {
    let (config, version, commit) = (&node.config, version::RELEASE, version::commit());
    tracing::info!(
        version,
        commit,
        node = config.node_id,
        pid = std::process::id(),
        shards = node.metrics.shards.len(),
        data_dir = %config.data_dir.display(),
        listeners = config.values.get("listeners"),
        voters = config.values.set_value("controller.quorum.voters"),
        "starting Millrace"
    );
    if is_json() || config.quorum.is_clustered() {
        let _ = NODE_ID.set(config.node_id);
    }
}

/// Waits briefly until the queued lines are written.
pub fn flush() {
    if let Some(queue) = QUEUE.get() {
        queue.flush();
    }
}

/// Prints an error of the command itself, after the log lines so far. Never panics.
pub fn print_message(message: &str) {
    print_at(Level::ERROR, message);
}

/// Like [`print_message`], for a problem that the command works around.
pub fn print_warning(message: &str) {
    print_at(Level::WARN, message);
}

fn print_at(level: Level, message: &str) {
    let line = match is_json() {
        true => as_json(level, message),
        false => format!("millrace: {message}\n"),
    };
    match QUEUE.get() {
        Some(queue) => queue.push(line.as_bytes()),
        None => drop(io::stderr().write_all(line.as_bytes())),
    }
    flush();
}

/// Prints to standard output, after the log lines so far, without making the calling shard wait.
#[allow(clippy::disallowed_methods, reason = "the write may block for ever, so it gets a thread")]
pub fn print_output(text: String) {
    if let Err(error) = std::thread::Builder::new().spawn(move || print_lines(&text)) {
        tracing::warn!(%error, "failed to print to standard output");
    }
}

/// Prints lines to standard output, after the log lines so far. Never panics.
pub fn print_lines(text: &str) {
    // A development cluster passes on lines of its nodes, which are JSON already.
    let line = |line: &str| match is_json() && !line.starts_with('{') {
        true => as_json(Level::INFO, line),
        false => format!("{line}\n"),
    };
    flush();
    let _ = io::stdout().write_all(text.lines().map(line).collect::<String>().as_bytes());
}

/// Prints a line of a command's result, which is not a log line and so never wrapped in JSON.
pub fn print_result(line: impl std::fmt::Display) {
    let _ = writeln!(io::stdout(), "{}", encoding::printable::printable_lines(&line.to_string()));
}

fn as_json(level: Level, message: &str) -> String {
    finish_json(&json_line(level, message), NODE_ID.get().copied())
}

fn report_panic(panic: &PanicHookInfo<'_>) {
    let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
    let mut message = format!("thread '{}' {panic}", thread.name().unwrap_or("<unnamed>"));
    if backtrace.status() == BacktraceStatus::Captured {
        message = format!("{message}\n{backtrace}");
    }
    print_message(&message);
}

fn dropped_notice(lines: u64) -> String {
    let message = "log lines because standard error was not being read";
    if !is_json() {
        return format!("WARN dropped {lines} {message}\n");
    }
    let line = as_json(Level::WARN, &format!("dropped {message}"));
    line.replacen("\"fields\":{", &format!("\"fields\":{{\"lines\":{lines},"), 1)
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

/// Takes one whole event per write.
struct Line {
    flush: bool,
}

impl Write for Line {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = match NODE_ID.get() {
            node_id if is_json() => finish_json(&text, node_id.copied()).into(),
            Some(node_id) => format!("{} node_id={node_id}\n", text.trim_end()).into(),
            None => text,
        };
        if let Some(queue) = QUEUE.get() {
            queue.push(line.as_bytes());
        }
        if self.flush {
            flush();
        }
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// The subscriber and the hook belong to the process, so the test starts itself as a child.
    #[test]
    fn a_panic_is_a_json_line() {
        const IS_CHILD: &str = "MILLRACE_TEST_PANIC";
        if std::env::var_os(IS_CHILD).is_some() {
            install(LogFormat::Json, "off").unwrap();
            panic!("first\nsecond");
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["a_panic_is_a_json_line", "--nocapture"]).env(IS_CHILD, "1");
        let stderr = child.env("RUST_BACKTRACE", "0").output().unwrap().stderr;
        let line: serde_json::Value = serde_json::from_slice(&stderr).unwrap();
        let message = line["fields"]["message"].as_str().unwrap();
        assert!(message.contains("panicked at") && message.ends_with("first\nsecond"), "{message}");
    }
}
