//! Commands and options.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Parser, Subcommand, ValueEnum};

use super::{
    audit_log, check, check_config, examples, logs, measure, optional, recover, run_cluster,
    run_node, version,
};

/// Millrace: an event-streaming broker that speaks the Apache Kafka protocol.
#[derive(Parser)]
#[command(name = "millrace", version = version::line(), about, max_term_width = 100)]
#[command(after_help = optional::AFTER_HELP)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a broker for development: no configuration file, topics are created on first use.
    #[command(after_help = examples::DEV)]
    Dev(DevArgs),
    /// Run a broker from a server.properties file or KAFKA_* variables (Kafka's keys; ours begin
    /// with `millrace.`).
    #[command(after_help = examples::START, group = source().required(true))]
    Start(StartArgs),
    /// Make one stopped node a cluster of its own. To keep all surviving nodes, use `cluster
    /// recover`.
    #[command(after_help = examples::RECOVER, group = source().required(true))]
    Recover(RecoverArgs),
    /// Check this host, or with --config or --env a configuration, without starting a broker.
    #[command(after_help = examples::CHECK, group = source().conflicts_with("data"))]
    Check(CheckArgs),
    #[cfg(feature = "full")]
    #[command(flatten)]
    Optional(optional::Command),
    #[cfg(not(feature = "full"))]
    #[command(external_subcommand)]
    Optional(Vec<String>),
}

#[derive(clap::Args)]
pub(super) struct DevArgs {
    /// Port for clients on 127.0.0.1; 0 lets the system choose.
    #[arg(long, short, default_value_t = 9092)]
    pub port: u16,
    /// Data directory; default: a temporary directory that is removed at a clean shutdown.
    #[arg(long)]
    pub data: Option<PathBuf>,
    /// Number of nodes, each in its own process; client ports start at PORT, and peer ports at
    /// PORT + 1000.
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub nodes: u16,
    /// Number of shards (threads) of each node; default: one per CPU.
    #[arg(long)]
    pub shards: Option<usize>,
    /// Use TLS, a SCRAM login and ACLs: creates certificates and a user, and prints the client
    /// settings.
    #[arg(long)]
    pub secure: bool,
    /// Set any key of server.properties, as in `--set log.retention.ms=60000`; repeatable.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Fail to start if any key is unknown, instead of logging a warning.
    #[arg(long)]
    pub strict: bool,
}

/// The options that name a source of the configuration.
fn source() -> ArgGroup {
    ArgGroup::new("source").args(["config", "env"]).multiple(true)
}

#[derive(clap::Args)]
pub(super) struct ConfigSources {
    /// The node's server.properties file.
    #[arg(long, short)]
    pub config: Option<PathBuf>,
    /// Read keys from KAFKA_* variables, as the apache/kafka image does; they override the file.
    #[arg(long)]
    pub env: bool,
    /// Override a key of the file or the environment; repeatable.
    #[arg(long = "set", value_name = "KEY=VALUE", requires = "source")]
    pub set: Vec<String>,
}

#[derive(clap::Args)]
pub(super) struct StartOptions {
    #[command(flatten)]
    pub sources: ConfigSources,
    /// Fail if any key is unknown, instead of warning about it.
    #[arg(long, requires = "source")]
    pub strict: bool,
    /// If the data directory is empty, bootstrap a new cluster with this node as its only voter;
    /// other nodes join through controller.quorum.bootstrap.servers.
    #[arg(long, requires = "source")]
    pub standalone: bool,
}

#[derive(clap::Args)]
pub(super) struct StartArgs {
    #[command(flatten)]
    pub options: StartOptions,
    /// Shut down gracefully when the parent process exits for any reason.
    #[arg(long, hide = true)]
    pub with_parent: bool,
}

#[derive(clap::Args)]
pub(super) struct RecoverArgs {
    #[command(flatten)]
    pub sources: ConfigSources,
    /// Abandon all other nodes and any data that only they have. Without this flag, the command
    /// only reports what would be lost.
    #[arg(long, alias = "yes-lose-data")]
    pub allow_data_loss: bool,
}

#[derive(clap::Args)]
struct CheckArgs {
    /// The data directory the broker will use.
    #[arg(long, default_value = ".")]
    data: PathBuf,
    #[command(flatten)]
    options: StartOptions,
    /// Measure the drives and CPUs instead, in under a minute, and print the latency and rate to
    /// expect and the settings to change. The node must be stopped.
    #[arg(long)]
    measure: bool,
    /// The longest time for one probe of a drive; tests shorten it.
    #[arg(long, hide = true, default_value_t = 2000)]
    window_ms: u16,
    /// Output format.
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    output: Output,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Table,
    Json,
}

/// Parses the command line and runs the command. `commit` is that of this build.
pub fn run(commit: &'static str) -> ExitCode {
    version::COMMIT.get_or_init(|| commit);
    let (args, errors) = match optional::parse() {
        Ok(parsed) => parsed,
        Err(code) => return code,
    };
    let code = match args.command {
        Command::Dev(args) if args.nodes > 1 => run_cluster::dev(args),
        Command::Dev(args) => run_node::dev(args),
        Command::Start(args) => run_node::start(args),
        Command::Recover(args) => recover::run(args),
        Command::Check(args) => {
            let findings = match &args.options.sources {
                _ if args.measure => {
                    let window = Duration::from_millis(args.window_ms.into());
                    measure::inspect(&args.options, &args.data, window)
                }
                ConfigSources { config: None, env: false, .. } => check::inspect(&args.data),
                _ => check_config::inspect(&args.options),
            };
            check::report(&findings, args.output == Output::Json)
        }
        Command::Optional(command) => optional::run(command, errors),
    };
    audit_log::flush();
    logs::flush();
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

#[cfg(all(test, feature = "full"))]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn parses(line: &str) -> bool {
        let words: Vec<&str> = line.split_whitespace().collect();
        Args::try_parse_from(cli::reorder(&Args::command(), &words)).is_ok()
    }

    #[test]
    fn every_server_command_has_examples_that_parse() {
        let root = Args::command();
        let is_server =
            |command: &&clap::Command| !cli::Command::has_subcommand(command.get_name());
        for command in root.get_subcommands().filter(is_server).chain([&root]) {
            let examples = command.get_after_help().map(ToString::to_string);
            let examples = examples.unwrap_or_else(|| panic!("{} has none", command.get_name()));
            for line in examples.lines().skip(1) {
                let call = &line[line.rfind(" millrace ").unwrap()..];
                assert!(parses(call.split('>').next().unwrap()), "{line}");
            }
        }
    }

    #[test]
    fn options_about_a_configuration_need_a_source_of_one() {
        assert!(parses("millrace check") && parses("millrace start --env -c f"));
        for line in ["start", "recover", "check --strict", "check --set a=b", "check -c f --data d"]
        {
            assert!(!parses(&format!("millrace {line}")), "{line}");
        }
    }
}
