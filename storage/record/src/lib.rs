//! Kafka record batches, format 2: parse, validate, patch, walk, build, compress.
//!
//! A pure crate: no I/O, no clock, and no allocation on the produce and fetch paths for
//! batches stored as sent. Bytes from clients may be wrong in any way; every function here returns
//! an error instead of panicking, and never lets a declared size decide how much memory is
//! reserved. [`layout`] has the batch layout; [`append`] validates produced batches as Kafka's
//! broker does.

pub mod append;
pub mod builder;
pub mod codec;
pub mod control;
pub mod header;
pub mod layout;
pub mod mirrored;
pub mod patch;
pub mod records;

mod checksum;
mod error;
mod fetched;
mod lz4_frame;
mod partitioner;
mod read_committed;
mod sequence;

pub use append::{
    AppendRules, BatchRejection, CompressedCheck, RECORD_ERRORS_MAX, RecordError, RecordErrorFault,
    RejectionKind, Scratch, Stored, Validated, validate_for_append, validate_form,
};
pub use builder::{BatchBuilder, BuildError, NextRecord, ProducerFields};
pub use checksum::{
    COMBINED_BYTES_MIN, crc32c, crc32c_append, crc32c_append_batch, crc32c_combine,
};
pub use codec::{Codec, CodecError, Compressor, Decompressor, Levels, compress_densely};
pub use control::{ControlType, EndTxnMarker};
pub use error::BatchError;
pub use fetched::{FetchedBatch, FetchedBatches};
pub use header::{Attributes, BatchHeader, BatchView, Batches, TimestampType, batches, validate};
pub use partitioner::partition_of_key;
pub use patch::{TimestampPatch, set_log_append_time, set_max_timestamp, stamp};
pub use read_committed::AbortFilter;
pub use records::{Header, Headers, Record, RecordFault, Records};
pub use sequence::increment_sequence;
