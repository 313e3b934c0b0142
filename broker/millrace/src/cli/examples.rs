//! The examples at the end of the help pages of the server commands.

pub(super) const MILLRACE: &str = "Examples:
  millrace dev
  millrace topic create orders --partitions 3
  echo hello | millrace produce orders
  millrace consume orders
  millrace --profile prod topic list";

pub(super) const DEV: &str = "Examples:
  millrace dev
  millrace dev --nodes 3 --data ./cluster
  millrace dev --secure --set log.retention.ms=60000";

pub(super) const START: &str = "Examples:
  millrace start --config /etc/millrace/server.properties
  millrace start --config server.properties --set node.id=2 --strict
  KAFKA_NODE_ID=1 KAFKA_LOG_DIRS=/var/lib/millrace millrace start --env";

pub(super) const RECOVER: &str = "Examples:
  millrace recover --config /etc/millrace/server.properties
  millrace recover --config /etc/millrace/server.properties --yes-lose-data";

pub(super) const RESTORE: &str = "Examples:
  millrace restore --server-config /etc/millrace/server.properties --dry-run
  millrace restore --server-config /etc/millrace/server.properties --verify
  millrace restore file:///mnt/cold --until 2026-01-31T12:00:00Z --secrets-key-file backup.key
  millrace restore file:///mnt/cold --topic events -b millrace-1:9092";

pub(super) const CHECK: &str = "Examples:
  millrace check --data /var/lib/millrace
  millrace check --config /etc/millrace/server.properties --strict
  millrace check --env --output json";

pub(super) const COMPLETIONS: &str = "Examples:
  millrace completions bash > ~/.local/share/bash-completion/completions/millrace
  millrace completions fish > ~/.config/fish/completions/millrace.fish";

pub(super) const MAN: &str = "Examples:
  millrace man ~/.local/share/man/man1";
