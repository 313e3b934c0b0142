//! Configuration of a node, its topics and its consumer groups.
//!
//! A pure crate: it reads text and maps, and returns values or errors. It knows every key of Apache
//! Kafka 4.3 and 4.4, with its type, default, validator and meaning in Millrace. Millrace's own
//! keys begin with `millrace.`.
//!
//! - [`Loader`] reads a `server.properties`: providers, unknown keys, rules across keys.
//! - [`NodeConfig`] is what the broker is started with: typed fields, plus the text of every key
//!   for `DescribeConfigs`.
//! - [`TopicConfig`] is the typed view of one topic: its overrides on top of the broker's values.
//! - [`TopicOverrides`] is what the metadata log stores per topic; it validates and alters.
//! - [`ConfigEntry`] is one entry of a `DescribeConfigs` response.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests read their tables"))]

mod access;
mod alter;
mod balancer_config;
mod broker_keys;
mod broker_values;
mod connection_overrides;
mod describe;
mod drives_config;
mod dynamic;
mod error;
mod group_config;
mod group_keys;
mod key;
mod key_format;
mod listeners;
mod loader;
mod masked_field;
mod metrics_config;
mod node_config;
mod properties;
mod providers;
mod quorum;
mod rules;
mod schema_validation;
mod security_protocol;
mod share_config;
mod site_keys;
mod socket_listeners;
mod throttled_replicas;
mod tiering;
mod topic_config;
mod topic_keys;
mod topic_list;
mod topic_overrides;
mod transaction_config;
mod tuning;
mod unknown_key;
mod validator;
mod value;
mod warning;
mod working_range;

pub use access::{AccessConfig, AuditConfig};
pub use alter::{AlterOp, Alteration, check_lists, check_shape};
pub use balancer_config::{BalancerConfig, BalancerMode};
pub use broker_keys::{broker_key, broker_keys};
pub use broker_values::{BrokerValues, key_without_prefix};
pub use connection_overrides::ConnectionOverrides;
pub use describe::{ConfigEntry, ConfigSource, Synonym};
pub use drives_config::DrivesConfig;
pub use dynamic::DynamicScope;
pub use error::{ConfigError, InvalidConfig};
pub use group_config::{GroupConfig, GroupOverrides};
pub use group_keys::{group_key, group_keys};
pub use key::{Importance, Key, KeyType, Meaning};
pub use key_format::KeyFormat;
pub use listeners::{Endpoint, Listener, SHARD_ID_STEP};
pub use loader::Loader;
pub use masked_field::{MASKED_FIELDS_KEY, MaskedField, MaskedPart};
pub use metrics_config::MetricsConfig;
pub use node_config::{CpuLatency, Limits, LogFormat, NodeConfig, Realtime, WalBackend};
pub use properties::{PropertiesError, Property, decode_properties, parse_properties};
pub use providers::{PlaceholderError, ProviderSource};
pub use quorum::{Quorum, Voter};
pub use schema_validation::SubjectNameStrategy;
pub use security_protocol::{PeerListener, SecurityProtocol, is_login_key};
pub use share_config::{
    DeadLetterConfig, ShareGroupConfig, ShareNodeConfig, ShareOffsetReset, TelemetryConfig,
};
pub use site_keys::is_portable_key;
pub use socket_listeners::SocketListener;
pub use throttled_replicas::ThrottledReplicas;
pub use tiering::{BACKUP_KEY, RemoteConfig, SECRETS_KEY, TIERING_KEY, TopicTiering};
pub use topic_config::{
    CleanupPolicy, CompressionType, ConditionalAppend, DeletionStage, Durability, TimestampType,
    TopicClass, TopicConfig,
};
pub use topic_keys::{topic_key, topic_keys};
pub use topic_list::TopicList;
pub use topic_overrides::TopicOverrides;
pub use transaction_config::TransactionConfig;
pub use unknown_key::UnknownKey;
pub use validator::Validator;
pub use value::Value;
pub use warning::{TWO_REPLICAS_RISK, Warning};
