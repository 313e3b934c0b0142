//! The handlers of the JSON API, one file per page. Records have their own module.

pub mod access;
pub mod groups;
pub mod overview;
pub mod reassignments;
pub mod schemas;
pub mod topics;
