//! The Kafka wire protocol: headers, bodies, error codes and the table of supported versions.
//!
//! A pure leaf crate: bytes in, values out. The `kafka-protocol` crate decodes bodies, but only
//! after [`guard`] has verified their declared sizes, so a frame of N bytes never makes a node
//! allocate more than 8 N + 64 KiB. The hot paths bypass `kafka-protocol`: [`produce`] and
//! [`fetch`] parse requests in place and attach record bytes to responses without copying. Every
//! response built here is a complete frame: length, header, body.
//!
//! See [`api`] for supported APIs and versions, [`codec`] for decoding and encoding bodies,
//! [`api_versions`] for ApiVersions and its fallback, and [`guard`] for lenient parsing.

pub mod api;
pub mod api_versions;
pub mod balancing;
pub mod claim;
pub mod clients;
pub mod codec;
pub mod copy;
pub mod coverage;
pub mod fetch;
pub mod guard;
pub mod health;
pub mod latency;
pub mod leadership;
pub mod link;
pub mod listing_response;
pub mod matrix;
pub mod messages;
pub mod metadata_response;
pub mod metrics_page;
pub mod produce;
pub mod recovery;
pub mod store;
pub mod wire;

mod delete_groups_response;
mod error_code;
mod generated;
mod header;
pub mod log_dirs;
mod message;
mod offset_requests;
mod raft_voter_request;
pub mod txn_markers_request;
pub mod txn_offset_commit;

pub use api::{ApiKey, ApiVersionRange, SUPPORTED, is_served, served_range};
pub use codec::{
    ApiRequest, ApiResponse, DecodeError, EncodeError, decode_request, decode_response,
    encode_request, encode_response,
};
pub use error_code::ErrorCode;
pub use guard::GuardError;
pub use header::{HeaderError, RequestHeader};
pub use kafka_protocol::protocol::StrBytes;
pub use message::{Records, encode_share_fetch_response};
pub use uuid::Uuid;
