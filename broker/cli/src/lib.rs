//! The client commands of the `millrace` program: topics, produce, consume, groups, transactions,
//! replica placement, monitoring and load tests.
//!
//! The broker's main embeds [`Command`] among its own commands and passes it to [`run`]. Results go
//! to standard output as tables or JSON. Errors and progress go to standard error, so that the
//! output can be piped.

// The CLI runs outside shards and the simulator, so it may use plain I/O and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod acl;
mod backup;
mod backup_points;
mod backup_purge;
mod backup_secrets;
mod backup_survey;
mod balance;
mod balancer;
mod brokers;
mod bundle;
mod clients;
mod cluster;
mod cluster_config;
mod command;
mod completion;
mod connect;
mod consume;
mod debug;
mod deletions;
mod drive;
mod each_node;
mod encoding;
mod error_format;
mod examples;
mod given;
mod group;
mod hanging;
mod health;
mod health_of_older_node;
mod health_report;
mod import;
mod info;
mod init;
mod input;
mod interrupt;
mod latency;
mod line;
mod link;
mod maintenance;
mod majority;
mod metrics;
mod move_notes;
mod nodes;
mod output;
mod partition;
mod perf;
mod pins;
mod plan;
mod position;
mod produce;
mod profile;
mod progress;
mod question;
mod quota;
mod record_dumps;
mod record_json;
mod recover;
mod remove;
mod replace;
mod role;
mod schema;
mod secrets;
mod security_flags;
mod shard_balance;
mod store;
mod throttle;
mod time_grammar;
mod top;
mod topic;
mod txn;
mod units;
mod user;
mod voter;

pub use backup_points::print as print_restore_points;
pub use backup_survey::{BackupLag, BackupSurvey};
pub use balance::balance as plan_balance;
pub use brokers::Brokers;
pub use command::{Command, run};
pub use completion::{COMPLETE_COMMAND, add_name_completion, complete};
pub use deletions::wait_for_deletions;
pub use error_format::ErrorFormat;
pub use hanging::CoordinatorSurvey;
pub use health_report::fetch_health;
pub use import::{LoadArgs, load};
pub use latency::{LATENCY_ENTRIES_MIN, latency_report};
pub use line::{Invocation, parse, reorder, with_connection_flags};
pub use output::{note, print_line};
pub use plan::{NoPlan, Step, drain as plan_drain};
pub use position::{Position, instant as parse_instant, show as show_time};
pub use question::can_delete_records;
pub use quota::limit_value as quota_limit;
pub use secrets::{KnownSecrets, REDACTED, is_secret_key, looks_secret};
pub use units::convert_configs;
