//! The top-level commands.

pub use crate::connect::{Connect, Output};
use crate::error_format::ErrorFormat;
use crate::examples::examples;
use crate::{
    acl, cluster, consume, debug, drive, group, perf, produce, profile, quota, role, schema, store,
    top, topic, txn, user,
};
use clap::Subcommand;
use std::io::ErrorKind;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, inspect, change and delete topics
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace topic create orders --partitions 6",
        "millrace topic describe orders",
    ))]
    Topic(topic::Args),
    /// Change the replicas or the leader of one partition
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace partition move orders 0 --to 4,2,3",
        "millrace partition transfer-leader orders 0 --to 2",
    ))]
    Partition(crate::partition::Command),
    /// Write the lines of standard input as records
    #[command(after_help = examples!(
        "echo hello | millrace produce orders",
        "echo 38=100 | millrace produce orders --key AAPL -H desk=tokyo",
        "millrace produce users --key-separator : < users.txt",
        "millrace consume orders --isolation read_committed -o json | millrace produce copy -i json",
    ))]
    Produce(produce::Args),
    /// Read records
    #[command(after_help = examples!(
        "millrace consume orders --last 10 --follow",
        "millrace consume orders refunds --from -1h --until -30m",
        "millrace consume orders --group billing --follow --format '%t %p %o %k=%s\\n'",
        "millrace consume orders --value-schema order.proto --where 'value.price > 100'",
    ))]
    Consume(consume::Args),
    /// Inspect, reposition and delete groups of every type
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace group describe billing",
        "millrace group seek billing --to start",
    ))]
    Group(group::Command),
    /// Register, check and delete the schemas of the schema registry
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace schema register orders-value order.avsc",
        "millrace schema list",
    ))]
    Schema(schema::Command),
    /// List, describe and abort transactions
    #[command(subcommand)]
    #[command(after_help = examples!("millrace txn list --topic orders"))]
    Txn(txn::Command),
    /// Check and configure the cluster, and manage replica placement
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace cluster health",
        "millrace cluster config set log.retention.ms=86400000",
    ))]
    Cluster(cluster::Command),
    /// Load the topics and group offsets of a stopped Kafka cluster from its data directories
    #[command(after_help = examples!(
        "millrace import /mnt/kafka-1 /mnt/kafka-2 /mnt/kafka-3 --dry-run",
        "millrace import /var/lib/kafka --kafka-config server.properties -b millrace-1:9092",
    ))]
    Import(crate::import::Args),
    /// Mirror topics of another cluster, and promote them
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace link create dc1 --source kafka-1:9092 --topics orders,payments",
        "millrace link promote dc1",
    ))]
    Link(crate::link::Command),
    /// List, empty and cordon the log directories of nodes, and move replicas between them
    #[command(subcommand)]
    #[command(after_help = examples!("millrace drive list", "millrace drive empty 1 /mnt/b"))]
    Drive(drive::Command),
    /// Confirm the object store of tiered storage, and delete its unknown objects
    #[command(subcommand)]
    #[command(after_help = examples!("millrace store confirm", "millrace store clean --dry-run"))]
    Store(store::Command),
    /// Upload what a restore needs, and show what it would lack
    #[command(subcommand)]
    #[command(after_help = examples!("millrace backup now", "millrace backup status"))]
    Backup(crate::backup::Command),
    /// Allow and deny operations
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace acl add --allow User:alice --producer --topic orders",
    ))]
    Acl(acl::Command),
    /// Manage users with SCRAM passwords
    #[command(subcommand)]
    #[command(after_help = examples!("millrace user set alice < password.txt"))]
    User(user::Command),
    /// Manage the members of roles
    #[command(subcommand)]
    #[command(after_help = examples!("millrace role add traders alice bob"))]
    Role(role::Command),
    /// Limit the throughput of clients
    #[command(subcommand)]
    #[command(after_help = examples!("millrace quota set --user alice producer_byte_rate=1048576"))]
    Quota(quota::Command),
    /// Watch shards, topics and consumer lag
    #[command(after_help = examples!(
        "millrace top",
        "millrace top --metrics node1:9644,node2:9644 --once",
    ))]
    Top(top::Args),
    /// Measure the throughput and latency of any Kafka-protocol cluster
    #[command(subcommand)]
    #[command(after_help = examples!("millrace perf e2e load --rate 10000 --duration 30s"))]
    Perf(perf::Command),
    /// Save connection settings under a name
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace profile set prod --bootstrap kafka1:9093 --tls",
        "millrace profile use prod",
    ))]
    Profile(profile::Command),
    /// Collect diagnostics
    #[command(subcommand)]
    #[command(after_help = examples!("millrace debug bundle", "millrace debug latency"))]
    Debug(debug::Command),
}

/// Runs a command and returns its exit code: 0, or 1 after printing the error on standard error.
pub fn run(command: Command, errors: ErrorFormat) -> i32 {
    let done = match command {
        Command::Topic(args) => topic::run(args),
        Command::Partition(command) => crate::partition::run(command),
        Command::Produce(args) => produce::run(args),
        Command::Consume(args) => consume::run(args),
        Command::Group(command) => group::run(command),
        Command::Schema(command) => schema::run(command),
        Command::Txn(command) => txn::run(command),
        Command::Cluster(command) => cluster::run(command),
        Command::Import(args) => crate::import::run(args),
        Command::Link(command) => crate::link::run(command),
        Command::Drive(command) => drive::run(command),
        Command::Store(command) => store::run(command),
        Command::Backup(command) => crate::backup::run(command),
        Command::Acl(command) => acl::run(command),
        Command::User(command) => user::run(command),
        Command::Role(command) => role::run(command),
        Command::Quota(command) => quota::run(command),
        Command::Top(args) => top::run(&args),
        Command::Perf(command) => perf::run(command),
        Command::Profile(command) => profile::run(command),
        Command::Debug(command) => debug::run(command),
    };
    match done {
        Ok(()) => 0,
        Err(error) if output_closed(&error) => 0,
        Err(error) => {
            errors.report(&error);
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
            "millrace topic alter t",
            "millrace topic trim t",
            "millrace group seek g",
            "millrace group seek g --to start --to-group h",
            "millrace topic list --regex",
            "millrace topic create --regex t",
            "millrace consume t --where price>1",
            "millrace consume t --value-message M",
            "millrace consume t --value-schema f --value-encoding hex",
            "millrace consume t --group g --partition 0",
            "millrace consume t --format %s -o json",
            "millrace perf produce t --rate 0",
            "millrace consume t --from soon",
            "millrace consume t --from 2024-02-31",
        ] {
            assert!(!accepts(line), "{line}");
        }
    }
}
