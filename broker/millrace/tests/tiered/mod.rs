//! Tiered storage on the built binary.

mod backup;
mod bad_items;
mod deletion;
mod effective_configs;
mod grace;
mod lifecycle;
mod lost_objects;
mod manifests;
mod omissions;
mod ownership;
mod point_in_time;
mod purge;
mod remains;
mod restore;
mod running_clients;
#[cfg(feature = "s3-tests")]
mod s3;
mod settings;
mod site;
mod starts;
mod tiers;
