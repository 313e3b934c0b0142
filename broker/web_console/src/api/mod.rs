//! The handlers of the JSON API, one file per page. Records have their own module.

pub mod access;
pub mod backups;
pub mod clients;
pub mod configs;
pub mod connectors;
pub mod drives;
pub mod groups;
pub mod latency;
pub mod links;
mod nodes;
pub mod overview;
pub mod reassignments;
pub mod schemas;
pub mod topics;
pub mod transactions;
