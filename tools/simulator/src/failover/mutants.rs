//! The mutants that a scripted test catches, because random runs rarely reach them.

use crate::mutants::choose;
use runtime::Mutant;
use std::panic::UnwindSafe;

/// Each is passed to [`assert_caught`].
pub const CAUGHT: &[Mutant] = &[
    Mutant::AbsenceTakenForTheEnd,
    Mutant::BadSectorFailsWholeRead,
    Mutant::FlippedEpochServed,
    Mutant::ClaimNotReplicated,
    Mutant::ClaimNotStored,
    Mutant::ConditionIgnoresUncommitted,
    Mutant::ExtentBeforeDriveCheckpoint,
    Mutant::HungDriveKeepsLeaders,
    Mutant::LargeBatchIndexedLate,
    Mutant::NewSegmentNameNotSynced,
    Mutant::QueuedBatchSkipsReplicaAcks,
    Mutant::RelocationDropsExtents,
    Mutant::RunningSyncShared,
    Mutant::RunsWhileVoterDown,
    Mutant::StartMountsOneWalCopy,
    Mutant::SaturatedDriveHangs,
    Mutant::SyncErrorNotShared,
    Mutant::UnwrittenIndexClaimed,
    Mutant::LostReportedAsAbsent,
    Mutant::LostRunBlamesNetwork,
    Mutant::MinorityRunBecomesStub,
    Mutant::ReopenDropsUnappliedRun,
    Mutant::RestoredRunNotWritten,
    Mutant::SalvageSkipsDroppedTail,
    Mutant::StubSentBeforeV13,
    Mutant::StubSkipsProducerState,
    Mutant::StubWithoutAllVoters,
    Mutant::SurveySkipsSegments,
    Mutant::BlankBatchServed,
    Mutant::LostDuplicateAcknowledged,
    Mutant::LostRangeNotCheckpointed,
    Mutant::CopyForgetsLostRanges,
    Mutant::LastCopyOverwritten,
    Mutant::ReopenTruncatesLostRange,
    Mutant::RefillIgnoresLostRange,
    Mutant::StrayNotRead,
    Mutant::StrayOfAnyEpoch,
    Mutant::SkipIgnoresStray,
    Mutant::SpilledRunNotSynced,
    Mutant::StallsKeepShortTimeout,
    Mutant::StopRepeatsTransferee,
    Mutant::LaggingReplicaNotCopied,
    Mutant::StaleDirectoryKept,
];

/// Checks that `scenario` fails under `mutant`, with a message that contains `failure`.
pub fn assert_caught(mutant: Mutant, failure: &str, scenario: impl FnOnce() + UnwindSafe) {
    choose(Some(mutant));
    let result = std::panic::catch_unwind(scenario);
    choose(None);
    let panic = result.expect_err("the mutant is caught");
    let message = panic.downcast_ref::<String>().map(String::as_str);
    let message = message.or(panic.downcast_ref::<&str>().copied());
    assert!(message.is_some_and(|it| it.contains(failure)), "{mutant:?}: {message:?}");
}
