//! The records of consumer, share and streams groups.
//!
//! A key is the record type, the group id and, for some types, a member id or regular expression.
//! Every value is flexible and has version 0. Types 4 and 15 are skipped: Kafka has retired the
//! first, and the second tracks an initialization of share state that is not needed here.

mod assignment;
mod codec;
mod epochs;
mod member;
mod topology;

pub use codec::ModernRecord;
