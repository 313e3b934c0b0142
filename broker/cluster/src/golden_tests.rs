//! The bytes of the peer protocol's bodies. Nodes of earlier releases read and write them.

use std::fmt::Debug;

use controller::{FormatSupport, Join, VoterChange, VoterChangeError};
use metadata::{Extensions, LeaderAnnouncement, PartitionId, TopicId};
use replica::DiskReport;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::discovery::{ClusterView, MetadataLog};
use crate::leadership_transfers::TransferLeadership;
use crate::liveness::Heartbeat;
use crate::messages::*;
use crate::metadata_writer::under_lease::{Commit, Lease};
use crate::methods::Method;
use crate::quorum::QuorumReport;
use crate::reassignment::calls::{ReassignmentRef, SealedAt};
use crate::replica_reads::ReadBatches;

/// The bytes decode to `expected`, also when a later release appends a field, and encode again.
#[track_caller]
fn check<T: Debug + Serialize + DeserializeOwned>(bytes: &[u8], expected: &str) {
    let body: T = decode(bytes).unwrap();
    assert_eq!(encode(&body), bytes);
    let extended: T = decode(&Extensions::default().with(9, &1u8).encode_after(&body)).unwrap();
    for body in [body, extended] {
        assert_eq!(format!("{body:?}").replace(&TopicId([b'T'; 16]).to_string(), "ID"), expected);
    }
}

#[test]
fn every_body_keeps_its_bytes() {
    check::<Heartbeat>(b"\x06", "Heartbeat { node: NodeId(3) }");
    check::<Vec<LeaderAnnouncement>>(
        b"\x01\x07\x01\x06\x09\x01\x01\x02",
        "[LeaderAnnouncement { group: 7, leader: Some(NodeId(3)), term: 9, isr: \
         Some([NodeId(1)]) }]",
    );
    check::<ClusterView>(
        b"\x01\x06\x01\x02\x01\x04\x01h\x09",
        "ClusterView { leader: Some(NodeId(3)), first_voters: [NodeId(1)], nodes: [(NodeId(2), \
         \"h\", 9)] }",
    );
    check::<[MetadataLog; 3]>(b"\x00\x01\x02\x01\x06", "[Absent, Recovering, Voters([NodeId(3)])]");
    check::<Join>(
        b"\x06TTTTTTTTTTTTTTTT\x01h\x09\x04",
        "Join { node: NodeId(3), directory: ID, peer: (\"h\", 9), shards: 4 }",
    );
    check::<FormatSupport>(
        b"\x02\x01",
        "FormatSupport { latest: FormatVersion(2), auto_finalize: true }",
    );
    check::<Lease>(b"\x01\x02", "Lease { number: 1, index: 2 }");
    check::<Commit>(b"\x01\x01\x07", "Commit { lease: 1, records: [7] }");
    check::<TransferLeadership>(b"\x07\x06", "TransferLeadership { group: 7, to: NodeId(3) }");
    check::<ReadBatches>(
        b"TTTTTTTTTTTTTTTT\x02\x04\x03\x01\x0a",
        "ReadBatches { topic: ID, index: 1, offset: 2, bytes_max: 3, can_wait: true, end: 5 }",
    );
    check::<QuorumReport>(
        b"\x02\x02\x06\x01\x08TTTTTTTTTTTTTTTT\x01\x01h\x09\x0a\x0c\x0e\x00",
        "QuorumReport { leader: NodeId(1), epoch: 2, high_watermark: 3, voters: [ReplicaReport \
         { node: NodeId(4), directory: ID, peer: Some((\"h\", 9)), log_end: 5, heard: 6, \
         caught_up: 7 }], observers: [] }",
    );
    check::<VoterChange>(
        b"\x01\x06TTTTTTTTTTTTTTTT\x09",
        "VoterChange { add: true, node: NodeId(3), directory: ID, timeout_ms: 9 }",
    );
    check::<[VoterChangeError; 7]>(
        b"\x00\x01\x02\x01v\x01w\x03\x01v\x01w\x04\x06\x01r\x01s\x05\x01r\x06\x01t",
        "[NotLeader, Alone, Duplicate { voter: \"v\", voters: \"w\" }, NotFound { voter: \"v\", \
         voters: \"w\" }, OtherDirectory { node: 3, registered: \"r\", asked: \"s\" }, \
         NoMajority { remaining: \"r\" }, TimedOut(\"t\")]",
    );
    check::<VoterChangeError>(
        b"\x07\x02\x02\x04\x01\x04",
        "Maintenance(NeedsMaintenanceNodes { nodes: [1, 2], needed: [2] })",
    );
    check::<ReassignmentRef>(
        b"TTTTTTTTTTTTTTTT\x02\x02\x03",
        "ReassignmentRef { topic: ID, index: 1, id: 2, sealed: 3 }",
    );
    check::<SealedAt>(b"\x02\x04\x03", "SealedAt { end: 1, leader_epoch: 2, entry: 3 }");
    check::<[crate::Surveyed; 3]>(
        b"\x00\x01\x04\x06\x02\x04\x01\x01\x02",
        "[Online(ReplicaSurvey { last_term: 1, high_watermark: 2, end: 3, epochs: [1, 2], \
         is_whole: true }), Unusable, Unknown]",
    );
    check::<crate::disk_progress::ReportDiskLag>(b"\x07", "ReportDiskLag(7)");
    check::<replica::SpaceReport>(
        b"\x00\x03\x05\x00\x06\x01\x01TTTTTTTTTTTTTTTT\x02\x07\x02",
        "SpaceReport { best_drive: Free, groups: {5: NearlyFull, \
         6: Full({PartitionId { topic: ID, index: 1 }}), 7: WhollyFull} }",
    );
    check::<[DiskReport; 3]>(b"\x00\x01\x02", "[Free, NearlyFull, Full]");
    check::<Vec<(PartitionId, u64)>>(
        b"\x01TTTTTTTTTTTTTTTT\x02\x07",
        "[(PartitionId { topic: ID, index: 1 }, 7)]",
    );
}

#[test]
fn messages_and_calls_keep_their_numbers() {
    assert_eq!([RAFT, HEARTBEAT, LEADERS], [1, 2, 3]);
    let method = |number| Some(format!("{number}={:?}", Method::from_number(number)?));
    assert_eq!(
        (0..=u16::MAX).filter_map(method).collect::<Vec<_>>().join(" "),
        "1=FindLeader 2=Join 3=BeginChange 4=CommitChange 5=MetadataSnapshot 6=DescribeGroup \
         7=ReadBatches 8=LogStart 9=ResumePoint 10=Paged 11=Excluded 12=LookUpMember \
         20=ReassignmentProgress \
         21=SealPartitions 22=CompleteCopies 23=DescribePartition \
         24=SurveyReplicas 25=SalvageReplicas 26=SettleTransactions 27=SurveyStore \
         30=TransferLeadership 31=Quorum 32=ChangeVoters \
         33=SurveyMetadata 34=SalvageMetadata 35=GiveUp 36=RebuildQuorum \
         44=SpaceReport 45=DiskReport 46=DiskLag \
         50=OfflineReplicas 51=CheckpointedEnds 53=LostRanges 54=SurveyRun 55=FirstInStrays \
         56=OfflineOnShard 90=FormatSupport 100=VerifyPartitions 101=WriteMarkers 102=WriteMarkersFrom \
         103=ListOpenTransactions 104=TraceMarkers 105=SurveyCoordinators 106=ReadHistories \
         107=AppendMarkers 108=RetireTransactionalIds \
         120=ShareCoordinator 121=ShareHasMembers 122=ShareHighWatermark 123=ShareAppend \
         150=AbortedTransactions 151=CleanedOffset 158=CopyBatches 159=StreamBatches \
         160=ForwardRequest \
         161=NodeStats 170=PartitionEnds 171=SharePositions 190=FindSchemaIds \
         191=FindSchemaGuids 210=RemoteSegments 211=BegunEnd 212=WriteMarkersAt \
         213=ManifestGroups 214=ManifestPartitions 215=ReleaseLocal 216=FinishUploads \
         220=LinkProgress 221=LinkCommit \
         222=LinkDrain 223=LinkNotices 224=LinkListing 225=LinkOffsets 226=LinkOffsetRemoval \
         240=MeasureLoad 241=DescribeBalancer 270=LeaderChanges \
         281=NodeHealth 282=RelayHealth 283=Probe 284=RestartObstacle 285=DialBack"
    );
}
