//! Asks a transaction's coordinator, on any node, to verify or add partitions (KIP-890).
//!
//! Source: Kafka's `AddPartitionsToTxnManager`.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall, Peers};
use context::Images;
use coordinator_core::Producer;
use futures_util::future::LocalBoxFuture;
use groups::TransactionVerifier;
use metadata::FormatVersion;
use replica::VerifyError;
use serde::{Deserialize, Serialize};
use transaction_coordinator::{Operation, Protocol, Reply, Request, TransactionError};

use crate::TransactionShard;

/// Longer than the coordinator's default wait for the previous transaction's markers.
const CALL_TIMEOUT: Duration = Duration::from_secs(6);

/// Sends and serves the requests to verify partitions.
pub struct PartitionVerifier {
    images: Images,
    peers: Rc<Peers>,
    coordinators: Rc<TransactionShard>,
}

impl PartitionVerifier {
    pub(crate) fn new(
        images: &Images,
        peers: &Rc<Peers>,
        coordinators: &Rc<TransactionShard>,
    ) -> Rc<Self> {
        let verifier = Rc::new(PartitionVerifier {
            images: images.clone(),
            peers: peers.clone(),
            coordinators: coordinators.clone(),
        });
        peers.register(&verifier, VerifyPartitions::serve);
        verifier
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct VerifyPartitions {
    transactional_id: String,
    producer_id: i64,
    producer_epoch: i16,
    adds: bool,
    partitions: Vec<(String, i32)>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Verdict {
    /// Whether each partition belongs to the open transaction.
    Checked(Vec<bool>),
    Fenced,
    ForeignProducer,
    Unavailable,
}

impl PeerCall for VerifyPartitions {
    const METHOD: Method = Method::VerifyPartitions;
    type Response = Verdict;
}

impl VerifyPartitions {
    async fn serve(self, verifier: Rc<PartitionVerifier>) -> Verdict {
        let producer = Producer { id: self.producer_id, epoch: self.producer_epoch };
        let count = self.partitions.len();
        let partitions =
            self.partitions.into_iter().map(|(topic, index)| (topic.into(), index)).collect();
        let operation = match self.adds {
            true => {
                Operation::AddPartitions { producer, partitions, protocol: Protocol::EpochBump }
            }
            false => Operation::VerifyPartitions { producer, partitions },
        };
        let (id, transactions) = (&*self.transactional_id, &verifier.coordinators);
        match transactions
            .call_coordinator(id, Request::Operate(id.into(), operation))
            .await
            .flatten()
        {
            Ok(Reply::Verified(verified)) => Verdict::Checked(verified),
            Ok(_) => Verdict::Checked(vec![true; count]),
            Err(TransactionError::TooManyPartitions) => Verdict::Checked(vec![false; count]),
            Err(TransactionError::ProducerFenced) => Verdict::Fenced,
            Err(
                TransactionError::InvalidProducerIdMapping
                | TransactionError::InvalidTransactionalId,
            ) => Verdict::ForeignProducer,
            Err(_) => Verdict::Unavailable,
        }
    }
}

impl TransactionVerifier for PartitionVerifier {
    fn verify_partitions<'a>(
        &'a self,
        transactional_id: &'a str,
        (producer_id, producer_epoch): (i64, i16),
        partitions: Vec<(String, i32)>,
        adds: bool,
    ) -> LocalBoxFuture<'a, Vec<Result<(), VerifyError>>> {
        Box::pin(async move {
            let (count, absent) =
                (partitions.len(), VerifyError::NotInTransaction { is_abortable: true });
            let placement = self.coordinators.placement_of(transactional_id);
            let coordinator = placement
                .filter(|_| self.images.current().format_version() >= FormatVersion::V3)
                .and_then(|placement| self.peers.leader_of(&placement));
            let Some(to) = coordinator else { return vec![Err(VerifyError::Unavailable); count] };
            let transactional_id = transactional_id.to_owned();
            let call = VerifyPartitions {
                transactional_id,
                producer_id,
                producer_epoch,
                adds,
                partitions,
            };
            let error = match self.peers.call(to, call, CALL_TIMEOUT).await {
                Some(Verdict::Checked(checked)) if checked.len() == count => {
                    return checked
                        .into_iter()
                        .map(|is_in| is_in.then_some(()).ok_or(absent))
                        .collect();
                }
                Some(Verdict::Fenced) => VerifyError::Fenced,
                Some(Verdict::ForeignProducer) => VerifyError::ForeignProducer,
                _ => VerifyError::Unavailable,
            };
            vec![Err(error); count]
        })
    }
}

#[cfg(test)]
mod tests {
    use metadata::Extensions;

    use super::*;

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        let call = VerifyPartitions {
            transactional_id: "x".to_owned(),
            producer_id: 1,
            producer_epoch: 2,
            adds: true,
            partitions: vec![("t".to_owned(), 3)],
        };
        assert_eq!(Extensions::default().encode_after(&call), [1, b'x', 2, 4, 1, 1, 1, b't', 6]);
        use Verdict::*;
        let verdicts = [Checked(vec![true, false]), Fenced, ForeignProducer, Unavailable];
        assert_eq!(Extensions::default().encode_after(&verdicts), [0, 2, 1, 0, 1, 2, 3]);
    }
}
