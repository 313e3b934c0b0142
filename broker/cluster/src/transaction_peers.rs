//! What a replica needs from the others for transactions: their aborted transactions.
//!
//! Lives on: the shards that own the partition.

use std::rc::Rc;

use bytes::Bytes;
use local_store::log::AbortedTransaction;
use metadata::PartitionId;
use replica::{AbortQuery, ReadError};
use rpc::{CallError, CallFailure};
use runtime::time::timeout;

use crate::messages::{CORRUPT, UNAVAILABLE, decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::replica_reads::REPLICA_WAIT_MAX;
use crate::shard::ClusterShard;

/// The partition, the first offset, the end offset, and whether the offsets must be stable.
type Query = (PartitionId, i64, i64, bool);
/// The fields of an [`AbortedTransaction`], in the order of the index file.
type Entry = [i64; 4];

/// Handles [`BuiltInMethod::AbortedTransactions`].
pub(crate) async fn handle_aborted(
    shard: &Rc<ClusterShard>,
    body: Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let (id, start, end, must_be_stable): Query = decode_call(&body)?;
    let query = AbortQuery { offsets: start..end, must_be_stable };
    let found = shard.replicas.aborts().for_peer(id, &query).await.map_err(|error| {
        let code = if error == ReadError::Corrupt { CORRUPT } else { UNAVAILABLE };
        CallFailure::new(code, error.to_string())
    })?;
    let entry = |it: &AbortedTransaction| {
        [it.producer_id, it.first_offset, it.last_offset, it.last_stable_offset]
    };
    Ok(vec![encode(&found.iter().map(entry).collect::<Vec<Entry>>())])
}

/// Asks the other replicas in turn. Returns `failed` if there is none or all are corrupt, and
/// [`ReadError::Storage`], which clients retry, while one might still respond.
pub(crate) async fn aborted_elsewhere(
    shard: &Rc<ClusterShard>,
    id: PartitionId,
    query: AbortQuery,
    mut failed: ReadError,
) -> Result<Vec<AbortedTransaction>, ReadError> {
    let query: Query = (id, query.offsets.start, query.offsets.end, query.must_be_stable);
    let parse = |[producer_id, first_offset, last_offset, last_stable_offset]: Entry| {
        AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset }
    };
    for peer in shard.replica_reader().other_replicas(id) {
        let call =
            shard.copier().call_peer(peer, BuiltInMethod::AbortedTransactions, encode(&query));
        match timeout(REPLICA_WAIT_MAX, call)
            .await
            .map(|it| it.map(|body| decode_call::<Vec<Entry>>(&body)))
        {
            Ok(Ok(Ok(entries))) => return Ok(entries.into_iter().map(parse).collect()),
            Ok(Err(CallError::Failed(failure))) if failure.code == CORRUPT => {}
            _ => failed = ReadError::Storage,
        }
    }
    Err(failed)
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;

    #[test]
    fn the_bytes_of_the_calls_are_unchanged() {
        let query: Query = (PartitionId { topic: TopicId([7; 16]), index: 1 }, 2, 3, true);
        assert_eq!(encode(&query), [&[7; 16][..], &[2, 4, 6, 1]].concat());
        let entries: Vec<Entry> = vec![[1, 2, 3, 4]];
        assert_eq!(encode(&entries), [1, 2, 4, 6, 8][..]);
    }
}
