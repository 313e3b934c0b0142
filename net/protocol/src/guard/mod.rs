//! Validates client bytes before they reach `kafka-protocol`'s decoders.
//!
//! Those decoders allocate by declared counts, so a five-byte Metadata request can allocate
//! gigabytes. [`check`] first walks the body by its schema, without allocating, and sums what
//! decoding will allocate: each array's length times the size of its element struct. It rejects a
//! body that needs more than `8 x bytes + 64 KiB`, declares a count or length beyond its end, or
//! has more than a million elements.
//!
//! Kafka parses more leniently than `kafka-protocol`: any negative length means null, any
//! non-negative marker means that a nullable struct is present, and invalid UTF-8 is replaced. A
//! body that relies on this, or has unknown tagged fields (which would cost a map per struct), is
//! rewritten in canonical form, so that every body has one meaning.
//!
//! Produce records are opaque bytes here and never reach `kafka-protocol` in the broker.

mod check;
mod requests;
mod responses;
mod schema;
mod walker;

pub use check::{
    Checked, ELEMENTS_MAX, GROUPS_MAX, GuardError, RESERVED_BASE_MAX, RESERVED_PER_BYTE_MAX, check,
    check_within, reserved_per_byte_max,
};
pub use responses::{check_response, response_versions};
pub use schema::request_schema;
