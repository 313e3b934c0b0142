//! The top-level commands and their shared options.

use crate::output::note;
use crate::security_flags::SecurityFlags;
use crate::{acl, cluster, consume, group, produce, quota, role, topic, txn, user};
use clap::{Args, Subcommand, ValueEnum};
use client::Client;
use std::io::ErrorKind;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, describe and delete topics
    #[command(subcommand)]
    Topic(topic::Command),
    /// Write the lines of standard input as records
    Produce(produce::Args),
    /// Read records
    Consume(consume::Args),
    /// List and describe groups of every type
    #[command(subcommand)]
    Group(group::Command),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(txn::Command),
    /// Check the cluster and manage replica placement
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Allow and deny operations
    #[command(subcommand)]
    Acl(acl::Command),
    /// Manage users with SCRAM passwords
    #[command(subcommand)]
    User(user::Command),
    /// Manage the members of roles
    #[command(subcommand)]
    Role(role::Command),
    /// Limit the throughput of clients
    #[command(subcommand)]
    Quota(quota::Command),
}

#[derive(Debug, Args)]
pub struct Connect {
    /// A node of the cluster; several are separated by commas
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        default_value = "localhost:9092",
        env = "MILLRACE_BOOTSTRAP"
    )]
    pub bootstrap: String,
    /// How results are printed
    #[arg(short, long, value_enum, default_value = "table")]
    pub output: Output,
    #[command(flatten)]
    pub security: SecurityFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Output {
    Table,
    Json,
}

impl Connect {
    pub fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::connect_with(&self.bootstrap, &self.security.load()?)?)
    }
}

/// Runs a command and returns its exit code: 0, or 1 after printing the error on standard error.
pub fn run(command: Command) -> i32 {
    let done = match command {
        Command::Topic(command) => topic::run(command),
        Command::Produce(args) => produce::run(args),
        Command::Consume(args) => consume::run(args),
        Command::Group(command) => group::run(command),
        Command::Txn(command) => txn::run(command),
        Command::Cluster(command) => cluster::run(command),
        Command::Acl(command) => acl::run(command),
        Command::User(command) => user::run(command),
        Command::Role(command) => role::run(command),
        Command::Quota(command) => quota::run(command),
    };
    match done {
        Ok(()) => 0,
        Err(error) if output_closed(&error) => 0,
        Err(error) => {
            note(&format!("millrace: {error:#}"));
            1
        }
    }
}

/// A closed pipe, as in `millrace consume t | head`, is not a failure.
fn output_closed(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<std::io::Error>()
        .is_some_and(|error| error.kind() == ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::Command;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Program {
        #[command(subcommand)]
        _command: Command,
    }

    fn accepts(line: &str) -> bool {
        Program::try_parse_from(line.split(' ')).is_ok()
    }

    #[test]
    fn the_commands_in_the_readme_parse() {
        for line in [
            "millrace topic create t",
            "millrace topic create t --partitions 3 --replication 1 --config retention.ms=1000 --config cleanup.policy=delete",
            "millrace topic list -o json --bootstrap other:9092",
            "millrace topic describe t",
            "millrace topic delete t",
            "millrace topic alter t --replication 3 --dry-run",
            "millrace cluster health --wait 60 -o json",
            "millrace cluster drain 3 --dry-run",
            "millrace cluster balance --dry-run -o json",
            "millrace cluster remove 3 --dry-run",
            "millrace cluster remove 3 --timeout 60 --bootstrap other:9092",
            "millrace produce t --key-separator : --null NULL --codec zstd --header a=b",
            "millrace consume t --from 2026-01-01T00:00:00Z --count 5 -o json",
            "millrace consume t --partition 1 --from 17",
            "millrace consume t --isolation read_committed",
            "millrace txn list --topic t",
            "millrace txn abort x",
            "millrace txn abort --topic t --partition 0 --start-offset 5",
            "millrace group list",
            "millrace group describe g -o table",
        ] {
            assert!(accepts(line), "{line}");
        }
    }

    #[test]
    fn invalid_commands_are_rejected() {
        for line in [
            "millrace topic",
            "millrace topic create",
            "millrace produce t --codec rar",
            "millrace txn abort",
            "millrace txn abort --topic t",
            "millrace txn abort x --topic t --partition 0 --start-offset 5",
            "millrace consume t --from soon",
            "millrace consume t --from 2024-02-31",
        ] {
            assert!(!accepts(line), "{line}");
        }
    }
}
