//! The peer calls of unclean elections, from format version 9 on.

use controller::unclean::ReplicaSurvey;
use metadata::{NodeId, PartitionId};
use serde::{Deserialize, Serialize};

use super::calls::{ReassignmentRef, SealedAt};
use crate::{Method, PeerCall};

/// Asks a shard what its replicas of these partitions would continue with. Changes nothing.
#[derive(Debug, Serialize, Deserialize)]
pub struct SurveyReplicas(pub Vec<PartitionId>);

/// The response to [`SurveyReplicas`] for one partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Surveyed {
    /// The replica is usable.
    Online(ReplicaSurvey),
    /// Its files have failed, or its copy has not begun.
    Unusable,
    /// The shard cannot tell yet, or its group has a leader.
    Unknown,
}

impl PeerCall for SurveyReplicas {
    const METHOD: Method = Method::SurveyReplicas;
    type Response = Vec<Surveyed>;
}

/// Completes elected replicas from their Raft logs. Responds with the end of each that is durable.
#[derive(Debug, Serialize, Deserialize)]
pub struct SalvageReplicas(pub Vec<ReassignmentRef>);

impl PeerCall for SalvageReplicas {
    const METHOD: Method = Method::SalvageReplicas;
    type Response = Vec<Option<SealedAt>>;
}

/// Ends the transactions that are in doubt when these partitions continue from these nodes. Sent
/// to the caller's own node, which asks the others.
#[derive(Debug, Serialize, Deserialize)]
pub struct SettleTransactions {
    pub replicas: Vec<(PartitionId, NodeId)>,
    /// Only reports. The elections have not begun then, and the replicas are not salvaged.
    pub is_dry_run: bool,
}

impl PeerCall for SettleTransactions {
    const METHOD: Method = Method::SettleTransactions;
    type Response = Settlement;
}

/// The response to [`SettleTransactions`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Settlement {
    /// The transactions in doubt, once for each partition on which they are open.
    pub transactions: Vec<TransactionFate>,
    /// The partitions that may continue: all that was done for them is durable.
    pub settled: Vec<PartitionId>,
}

/// What becomes of a transaction on one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionFate {
    pub partition: PartitionId,
    /// Unknown if the coordinator has lost it.
    pub transactional_id: Option<String>,
    pub producer_id: i64,
    /// The offset of its first record in the partition, or -1 if none of them survives.
    pub first_offset: i64,
    pub is_committed: bool,
    /// A surviving decision or marker gives the outcome. Otherwise it is aborted for lack of one.
    pub is_proven: bool,
}

/// Asks a shard of this node what the object store would add to replicas with these ends.
#[derive(Debug, Serialize, Deserialize)]
pub struct SurveyStore(pub Vec<(PartitionId, i64)>);

impl PeerCall for SurveyStore {
    const METHOD: Method = Method::SurveyStore;
    type Response = Vec<Stored>;
}

/// The response to [`SurveyStore`] for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stored {
    /// No upload continues the replica.
    Nothing,
    /// The store has the records up to this offset.
    Until(i64),
    /// The store has failed.
    Unreadable,
}
