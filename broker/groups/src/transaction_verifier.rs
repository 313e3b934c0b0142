//! [`TransactionVerifier`]: what the group coordinator needs from the transaction coordinator.

use futures_util::future::LocalBoxFuture;
use replica::VerifyError;

/// Asks the coordinator of a transaction, on any node, about its partitions (KIP-890).
pub trait TransactionVerifier {
    /// Checks that partitions belong to the producer's open transaction; with `adds`, adds them
    /// first. Waits, for a bounded time, until the previous transaction is complete. The results
    /// are in the order of the partitions.
    fn verify_partitions<'a>(
        &'a self,
        transactional_id: &'a str,
        producer: (i64, i16),
        partitions: Vec<(String, i32)>,
        adds: bool,
    ) -> LocalBoxFuture<'a, Vec<Result<(), VerifyError>>>;
}
