//! Transactional offset commits and their markers (KIP-98, KIP-447, KIP-890).
//!
//! An offset record that follows its transaction's marker would stay pending forever. So the
//! transaction coordinator first confirms that this partition belongs to the open transaction, and
//! the confirmation is repeated if a marker of the producer arrives meanwhile. Markers pass through
//! the state machine, which orders them with the commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator_core::{AppendKind, Marker, Producer, RecordError};
use limiter::Requester;

use crate::appends::{Completion, Undo};
use crate::commit::all_failed;
use crate::group::Group;
use crate::pending_offsets::{OffsetKey, Pending};
use crate::record::{OffsetValue, RecordKey};
use crate::{
    Call, CommittedOffset, GroupCoordinator, GroupError, OffsetCommitRequest, RequestToken,
    Response,
};

/// The transaction of a transactional offset commit.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionRef {
    pub transactional_id: Arc<str>,
    pub producer: Producer,
    /// From TxnOffsetCommit version 5, the partition is added to the transaction implicitly.
    pub adds_partition: bool,
}

/// A commit that waits for the transaction coordinator.
#[derive(Debug)]
pub(crate) struct Verification {
    requester: Requester,
    transaction: TransactionRef,
    request: OffsetCommitRequest,
    /// A marker may have ended the transaction since the call began.
    is_outdated: bool,
}

/// Commits that wait for the transaction coordinator. In-flight requests bound their number.
pub(crate) type Verifications = BTreeMap<RequestToken, Verification>;

impl GroupCoordinator {
    pub(crate) fn verify_transaction(
        &mut self,
        token: RequestToken,
        transaction: TransactionRef,
        request: OffsetCommitRequest,
    ) {
        // As in Kafka, only a commit outside a transaction may use the empty group id.
        if request.group_id.is_empty() {
            let failed = all_failed(request, GroupError::InvalidGroupId);
            return self.respond(token, Response::OffsetCommit(failed));
        }
        self.effects.calls.push(Call::VerifyTransaction(token, transaction.clone()));
        let requester = self.requester.clone();
        let verification = Verification { requester, transaction, request, is_outdated: false };
        self.verifications.insert(token, verification);
    }

    pub(crate) fn transaction_verified(&mut self, token: RequestToken, error: Option<GroupError>) {
        let Some(verification) = self.verifications.remove(&token) else { return };
        let Verification { requester, transaction, request, is_outdated } = verification;
        self.requester = requester;
        match error {
            Some(error) => self.respond(token, Response::OffsetCommit(all_failed(request, error))),
            None if is_outdated => self.verify_transaction(token, transaction, request),
            None => self.commit_offsets(token, request, Some(transaction.producer)),
        }
    }

    pub(crate) fn write_marker(&mut self, token: RequestToken, marker: Marker) {
        for verification in self.verifications.values_mut() {
            let producer = verification.transaction.producer;
            // A marker that bumped the epoch to the commit's own ended an earlier transaction.
            let is_earlier = marker.bumps_epoch && marker.producer.epoch <= producer.epoch;
            verification.is_outdated |= producer.id == marker.producer.id && !is_earlier;
        }
        let undo = self.end_transaction(marker.producer.id, marker.is_commit);
        let (kind, effects) = (AppendKind::Marker(marker), &mut self.effects);
        self.appends.push_as(kind, Vec::new(), Completion::Nothing, undo, effects);
        self.respond_committed(token, Response::WriteMarker(None));
    }

    /// Replays a record of a transaction. Only offsets are ever written in one.
    pub(crate) fn replay_transactional(
        &mut self,
        producer: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<bool, RecordError> {
        let (RecordKey::Offset { group, topic, partition }, Some(value)) =
            (RecordKey::read(key)?, value)
        else {
            return Ok(false);
        };
        let key = (group.into(), topic.into(), partition);
        self.put_pending_offset(key, producer, OffsetValue::read(value)?);
        Ok(true)
    }

    /// Stores a pending offset, creating the group if needed. Returns the key's previous list.
    pub(crate) fn put_pending_offset(
        &mut self,
        key: OffsetKey,
        producer: i64,
        offset: CommittedOffset,
    ) -> Pending {
        let create = || Group::new(key.0.clone(), None);
        let group = self.groups.entry(key.0.clone()).or_insert_with(create);
        group.update_holdings(&self.settings, &self.requester);
        let previous = self.pending_offsets.push(key, producer, offset);
        self.update_pending_holding();
        previous
    }

    /// Applies or discards a producer's pending offsets, and returns the undo entries.
    pub(crate) fn end_transaction(&mut self, producer: i64, is_commit: bool) -> Vec<Undo> {
        let mut undo = Vec::new();
        for (key, mut rest) in self.pending_offsets.of_producer(producer) {
            let Some(at) = rest.iter().position(|(id, _)| *id == producer) else { continue };
            let (_, offset) = rest.remove(at);
            if is_commit {
                rest.drain(..at);
                let (group, topic, partition) = key.clone();
                let previous = self.put_offset(&group, &topic, partition, offset);
                let pending = self.pending_offsets.replace(key, rest);
                undo.push(Undo::Offset { group, topic, partition, previous, pending });
            } else {
                undo.push(Undo::Pending(key.clone(), self.pending_offsets.replace(key, rest)));
            }
        }
        undo
    }
}
