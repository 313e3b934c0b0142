//! The examples at the end of the help pages of the server commands.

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
  millrace recover --config /etc/millrace/server.properties --allow-data-loss";

pub(super) const CHECK: &str = "Examples:
  millrace check --data /var/lib/millrace
  millrace check --config /etc/millrace/server.properties --strict
  millrace check --measure --data /var/lib/millrace
  millrace check --env --output json";
