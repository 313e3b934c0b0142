//! The files that a schema can import without a reference.

mod files;
mod well_known;

pub(super) use files::common;
pub(super) use well_known::{descriptor_type, option_types, well_known};
