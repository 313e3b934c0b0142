//! Accepts, corrects or rejects a produced batch as Kafka's broker does
//! (`ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords`, `LogValidator`).
//!
//! All client bytes reach a partition through [`validate_for_append`]. It reads the bytes in place
//! and returns the form in which they are stored: as sent, as sent with corrected timestamp fields,
//! or rewritten. The order of the checks is Kafka's, because a batch with two faults must get the
//! error that Kafka gives.
//!
//! **Decompression.** Kafka walks the records of every batch, compressed or not, to check for
//! undecodable data, counts, offset deltas and out-of-range timestamps, and to correct a wrong
//! `maxTimestamp`. Without the walk a client could store bytes that no consumer can read, so
//! [`CompressedCheck::Full`] does the same, using a reused buffer; the stored bytes remain the
//! client's. [`CompressedCheck::HeaderOnly`] trusts the records of a batch that is stored as sent
//! on a non-compacted topic, if its header is plausible; it suits clusters whose clients are all
//! known. Uncompressed batches are always walked, in one pass, without allocation.
//!
//! Invariants: `Validated::header` describes the bytes as they will be stored. Input after
//! `header.size` bytes is not part of the batch: as in Kafka, stray bytes there are accepted and
//! not stored.

mod rejection;
mod rules;
mod validated;
mod validator;

pub use rejection::{
    BatchRejection, RECORD_ERRORS_MAX, RecordError, RecordErrorFault, RejectionKind,
};
pub use rules::{AppendRules, CompressedCheck, Scratch};
pub use validated::{Stored, Validated};
pub use validator::{validate_for_append, validate_form};
