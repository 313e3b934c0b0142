//! Gives a replica that copies a partition the list of its remote segments, so that only the local
//! tail has to be copied.
//!
//! Lives on: the shards that own the partition. The source's description of the partition carries
//! a [`RemoteMark`], and the list is fetched only if the mark is newer than this replica's.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall, Peers};
use context::Images;
use futures_util::future::LocalBoxFuture;
use local_store::log::LeaderEpochs;
use metadata::{FormatVersion, PartitionId};
use recovery::{CopyError, ElectedReplica, RemoteLogSource, RemoteMark};
use remote_log::{RemoteUpdate, SegmentName};
use replica::{Partition, Partitions};
use rpc::PeerId;
use runtime::Mutant;
use serde::{Deserialize, Serialize};

use crate::remains::Downloader;
use crate::scheduler::Scheduler;
use crate::state::{RemoteState, change_remote};

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks for the remote segments after the caller's last one.
#[derive(Debug, Serialize, Deserialize)]
struct RemoteSegments {
    id: PartitionId,
    last: Option<SegmentName>,
}

impl PeerCall for RemoteSegments {
    const METHOD: Method = Method::RemoteSegments;
    /// With the leader epochs that begin before the local log, as `(epoch, start offset)`.
    type Response = Option<(RemoteUpdate, Vec<(i32, i64)>)>;
}

impl RemoteSegments {
    async fn serve(self, part: Rc<RemoteLogCopier>) -> Option<(RemoteUpdate, Vec<(i32, i64)>)> {
        let partition = part.partitions.get(self.id)?;
        let state = partition.state();
        let epochs = state.epochs().entries().iter().map(|it| (it.epoch, it.start_offset));
        let epochs = epochs.take_while(|(_, start)| *start < state.log_start_offset());
        Some((state.remote()?.update_after(self.last), epochs.collect()))
    }
}

/// Asks for [`remote_log::RemoteLog::begun_end`], which a mark does not cover. From format
/// version 7 on.
#[derive(Debug, Serialize, Deserialize)]
struct BegunEnd(PartitionId);

impl PeerCall for BegunEnd {
    const METHOD: Method = Method::BegunEnd;
    type Response = Option<i64>;
}

impl BegunEnd {
    async fn serve(self, part: Rc<RemoteLogCopier>) -> Option<i64> {
        part.partitions.get(self.0).and_then(|it| it.state().begun_end())
    }
}

/// Exchanges the lists of remote segments.
pub(crate) struct RemoteLogCopier {
    pub images: Images,
    pub partitions: Partitions,
    pub peers: Rc<Peers>,
    pub scheduler: Rc<Scheduler>,
    pub downloader: Rc<Downloader>,
}

impl RemoteLogCopier {
    pub fn register_calls(self: &Rc<Self>) {
        self.peers.register(self, RemoteSegments::serve);
        self.peers.register(self, BegunEnd::serve);
    }
}

impl RemoteLogSource for RemoteLogCopier {
    fn copy_remote_log<'a>(
        &'a self,
        source: PeerId,
        partition: &'a Rc<Partition>,
        mark: RemoteMark,
    ) -> LocalBoxFuture<'a, Result<LeaderEpochs, CopyError>> {
        Box::pin(copy_remote_log(self, source, partition, mark))
    }

    fn download<'a>(
        &'a self,
        replica: &'a mut ElectedReplica,
    ) -> LocalBoxFuture<'a, Result<(), CopyError>> {
        Box::pin(self.downloader.download(replica))
    }
}

async fn copy_remote_log(
    part: &RemoteLogCopier,
    source: PeerId,
    partition: &Rc<Partition>,
    mark: RemoteMark,
) -> Result<LeaderEpochs, CopyError> {
    let is_tiered = mark.is_set() || partition.state().may_have_cold_log();
    if is_tiered && part.images.current().format_version() >= FormatVersion::V7 {
        let response = part.peers.call(source, BegunEnd(partition.id), CALL_TIMEOUT).await;
        let silent = || CopyError::Invalid("the source did not describe its uploads".to_owned());
        if let Some(end) = response.ok_or_else(silent)? {
            change_remote(partition, |remote| remote.begin(end));
        }
    }
    let mut epochs = LeaderEpochs::default();
    if RemoteMark::of(partition).includes(mark) || Mutant::CopyForgetsRemoteSegments.is_on() {
        return Ok(epochs);
    }
    let last = partition.state().remote().and_then(|it| it.segments().back().copied());
    for last in [last.map(|segment| segment.name), None] {
        let call = RemoteSegments { id: partition.id, last };
        let Some(Some((update, starts))) = part.peers.call(source, call, CALL_TIMEOUT).await else {
            break;
        };
        if change_remote(partition, |remote| remote.adopt(update)) {
            part.scheduler.track(&partition.state());
            starts.into_iter().for_each(|(epoch, start)| _ = epochs.assign(epoch, start));
            break;
        }
    }
    // A source that has restarted since its description may know less than it did.
    match RemoteMark::of(partition).includes(mark) {
        true => Ok(epochs),
        false => Err(CopyError::Invalid("the source did not send its remote segments".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;
    use cluster::messages::encode;

    #[test]
    fn the_call_has_the_bytes_of_version_5() {
        let id = PartitionId { topic: TopicId([b'T'; 16]), index: 1 };
        assert_eq!(encode(&RemoteSegments { id, last: None }), b"TTTTTTTTTTTTTTTT\x02\0"[..]);
    }

    #[test]
    fn the_call_for_the_begun_uploads_has_the_bytes_of_version_7() {
        let id = PartitionId { topic: TopicId([b'T'; 16]), index: 1 };
        assert_eq!(encode(&BegunEnd(id)), b"TTTTTTTTTTTTTTTT\x02"[..]);
    }
}
