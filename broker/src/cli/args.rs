//! Commands and options.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};

use super::{audit_log, check, logs, recover, run_cluster, run_node};

/// Millrace: an event-streaming broker that speaks the Apache Kafka protocol.
#[derive(Parser)]
#[command(name = "millrace", version = check::version(), about, max_term_width = 100)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a broker for development: no configuration file, topics are created on first use.
    Dev(DevArgs),
    /// Run a broker from a server.properties file (Kafka's keys; ours begin with `millrace.`).
    Start(StartArgs),
    /// Continue a cluster from one surviving node after a majority is permanently lost.
    Recover(RecoverArgs),
    /// Check this host and report what to change before running a broker on it.
    Check(CheckArgs),
    #[command(flatten)]
    Client(Box<cli::Command>),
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

#[derive(clap::Args)]
pub(super) struct StartArgs {
    /// The server.properties file.
    #[arg(long, short)]
    pub config: PathBuf,
    /// Override a key of the file; repeatable.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Fail to start if any key is unknown, instead of logging a warning.
    #[arg(long)]
    pub strict: bool,
    /// If the data directory is empty, bootstrap a new cluster with this node as its only voter;
    /// other nodes join through controller.quorum.bootstrap.servers.
    #[arg(long)]
    pub standalone: bool,
    /// Shut down gracefully when the parent process exits for any reason.
    #[arg(long, hide = true)]
    pub with_parent: bool,
}

#[derive(clap::Args)]
pub(super) struct RecoverArgs {
    /// The server.properties file of the surviving node, which must be stopped.
    #[arg(long, short)]
    pub config: PathBuf,
    /// Override a key of the file; repeatable.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Abandon all other nodes and any data that only they have. Without this flag, the command
    /// only reports what would be lost.
    #[arg(long)]
    pub yes_lose_data: bool,
}

#[derive(clap::Args)]
struct CheckArgs {
    /// The data directory the broker will use.
    #[arg(long, default_value = ".")]
    data: PathBuf,
    /// Output format.
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    output: Output,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Table,
    Json,
}

/// Parses the command line and runs the command.
pub fn run() -> ExitCode {
    let code = match Args::parse().command {
        Command::Dev(args) if args.nodes > 1 => run_cluster::dev(args),
        Command::Dev(args) => run_node::dev(args),
        Command::Start(args) => run_node::start(args),
        Command::Recover(args) => recover::run(args),
        Command::Check(args) => {
            check::report(&check::inspect(&args.data), args.output == Output::Json)
        }
        Command::Client(command) => cli::run(*command),
    };
    audit_log::flush();
    logs::flush();
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}
