//! The codec of the messages in [`crate::generated`]: the flexible encoding of each field type, and
//! the macros that the generated files invoke.

mod bodies;
mod field;
mod macros;
mod sink;

pub use bodies::encode_share_fetch_response;
pub use field::Records;
pub(crate) use field::{Field, Nullable};
pub(crate) use macros::{api_keys, message};
pub(crate) use sink::{ByteCount, Sink};
