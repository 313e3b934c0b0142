//! Describes and alters the configs of topics, brokers and groups.
//!
//! The `config` crate has the key tables, validation and layers; this module maps them to
//! resources. Describing uses the local shard's metadata image; altering validates on the metadata
//! shard against the latest image.

pub mod alter_configs;
mod api_error;
mod client_metrics;
pub mod describe_configs;
pub mod list_config_resources;
mod listener_security;
mod loggers;
pub(super) mod overrides;
mod resource;
#[cfg(test)]
mod tests;
