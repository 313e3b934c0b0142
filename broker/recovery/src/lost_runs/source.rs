//! Looks for the batches of a lost run on this node, for its own survey and for those of others.
//!
//! Lives on: the shard that hosts the group. A group starts only after its node has registered, so a
//! node with an outdated data directory never responds.

use std::rc::Rc;

use bytes::Bytes;
use cluster::messages::{INVALID_RESPONSE, UNAVAILABLE};
use cluster::{ClusterShard, Method, Payload, PeerCall};
use context::ShardContext;
use local_store::log::LostRange;
use metadata::RaftGroupId;
use raft_group::{Holding, RaftIndex, Term};
use replica::{LostRun, PartitionReader, Partitions, Raft, ReplicaShard, find_in_strays};
use rpc::CallFailure;
use runtime::Mutant;
use serde::{Deserialize, Serialize};

use super::decision::Standing;

/// Asks a voter for a run; from format version 13 on.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SurveyRun {
    group: u64,
    term: u64,
    index: u64,
    reference: Vec<u8>,
}

impl SurveyRun {
    pub fn of(run: &LostRun) -> SurveyRun {
        let (Term(term), RaftIndex(index)) = run.entry;
        SurveyRun { group: run.group.0, term, index, reference: run.reference.to_vec() }
    }
}

impl PeerCall for SurveyRun {
    const METHOD: Method = Method::SurveyRun;
    type Response = RunResponse;
}

/// The standing in one byte, and the batches that the voter can read. They fit into a frame, as
/// their entry has.
pub(super) struct RunResponse(pub Standing, pub Vec<Bytes>);

impl Payload for RunResponse {
    fn encode(self) -> Vec<Bytes> {
        [vec![Bytes::from(vec![self.0 as u8])], self.1].concat()
    }

    fn decode(body: Bytes) -> Result<RunResponse, CallFailure> {
        match body.first().copied().and_then(Standing::from_byte) {
            Some(standing) => Ok(RunResponse(standing, vec![body.slice(1..)])),
            None => Err(CallFailure::new(INVALID_RESPONSE, "unknown standing of a voter")),
        }
    }
}

/// This node's side of the surveys.
pub(super) struct RunSource {
    shard: ShardContext,
    partitions: Partitions,
    raft: Rc<Raft>,
    reader: Rc<PartitionReader>,
}

impl RunSource {
    pub fn new(cluster: &ClusterShard) -> Rc<RunSource> {
        let ReplicaShard { shard, partitions, raft, reader, .. } = &*cluster.replicas;
        let part = Rc::new(context::part!(RunSource: shard, partitions, raft, reader));
        cluster.peers.register_fallible(&part, async |call, part, _| part.serve(call).await);
        part
    }

    async fn serve(&self, call: SurveyRun) -> Result<RunResponse, CallFailure> {
        let entry = (Term(call.term), RaftIndex(call.index));
        let mut run = LostRun::new(RaftGroupId(call.group), entry, call.reference.into())
            .ok_or_else(|| CallFailure::new(UNAVAILABLE, "invalid reference to a run"))?;
        match self.search(&mut run).await {
            Some(standing) => Ok(RunResponse(standing, run.found())),
            None => Err(CallFailure::new(UNAVAILABLE, "the partition is not open here")),
        }
    }

    /// Adds what this node has of a run; `None` if it cannot know that yet.
    ///
    /// A read error counts as a loss. If it passes, the repair finds the records of the stub.
    pub async fn search(&self, run: &mut LostRun) -> Option<Standing> {
        let partition = self.partitions.get(run.partition())?;
        let holding = self.raft.holding(run.group, run.entry)?;
        let standing = if !self.raft.is_leaderless(run.group) {
            Standing::Led
        } else if holding == Holding::Absent || Mutant::LostReportedAsAbsent.is_on() {
            Standing::Absent
        } else {
            Standing::Holder
        };
        if let Holding::Held(held) = holding {
            run.take_held(held, &partition).await;
        }
        // Also for an absent entry: an unfinished catch-up has copied batches ahead of the Raft log.
        let mut next = 0;
        while let Some(batch) = run.missing_from(next)
            && batch.base_offset < partition.state().high_watermark()
            && !Mutant::SurveySkipsSegments.is_on()
        {
            let read = self.reader.read_committed_batches(partition.id, batch.base_offset, 1).await;
            read.into_iter().flatten().for_each(|batches| run.take(batches));
            next = batch.end_offset;
        }
        // Last, because the rebuild of a drive that has returned moves the run from its file to a stray.
        next = 0;
        while let Some(batch) = run.missing_from(next) {
            let rest = LostRange { end_offset: run.offsets().end, ..batch };
            let found =
                find_in_strays(&self.shard.node, partition.id, rest).await.unwrap_or_default();
            next =
                found.last().map_or(rest.end_offset, |it| it.0.next_offset().max(batch.end_offset));
            found.into_iter().for_each(|(_, batch)| run.take(batch));
        }
        Some(standing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_and_its_response_keep_their_bytes() {
        let call = SurveyRun { group: 1, term: 2, index: 3, reference: b"r".to_vec() };
        assert_eq!(call.encode().concat(), b"\x01\x02\x03\x01r");
        assert_eq!(RunResponse(Standing::Absent, vec!["b".into()]).encode().concat(), b"\x01b");
        assert!(["", "\x03"].into_iter().all(|body| RunResponse::decode(body.into()).is_err()));
    }
}
