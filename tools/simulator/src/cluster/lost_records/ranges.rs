//! Runs that every replica has lost: they stay lost through restarts and copies, and come back from
//! any last copy.

use super::script::Step::{self, *};
use super::script::{ALL, Script};
use crate::failover::mutants::assert_caught;
use runtime::Mutant;

const CRASH: &[Step] = &[Write, CutPower(ALL)];
const ALL_LOST: Step = Lost(&[0, 1, 2]);
const LOSE: &[Step] = &[Truncate(ALL), Start(ALL), ALL_LOST];
const RESTART: &[Step] = &[Stop(ALL), Start(ALL)];
const NO_DRIVES: &[Step] = &[Unmount(ALL), Start(ALL), Reported];
const ONE_DRIVE_AWAY: &[Step] = &[Truncate("AB"), Unmount("C"), Start(ALL)];
const SPILL: &[Step] = &[Write, Corrupt("A", 0), Unmount("A"), AwaitOffline("A", true), Spill];
const READ_ERROR: &[Step] = &[FailReads(ALL), Start(ALL), Reported, ClearFaults(ALL), Whole];
/// Run 0 blocks the repair of the segment, so only the stray has the other runs.
const PARTLY_RESTORED: &[Step] =
    &[Corrupt(ALL, 0), Truncate(ALL), Start(ALL), ALL_LOST, Restore(ALL, 0), Lost(&[0])];

const RESTARTED: Script = Script(3, 1, &[CRASH, LOSE, RESTART, &[ALL_LOST]]);
const CAUGHT_UP: Script = Script(
    3,
    1,
    &[
        &[CutPower("C")],
        CRASH,
        &[Corrupt("AB", 2), Start(ALL), AwaitStub(0), CutPower("C"), Reported],
        RESTART,
        &[Reassign("C"), Lost(&[2])],
    ],
);
const REASSIGNED: Script = Script(4, 1, &[CRASH, PARTLY_RESTORED, &[Reassign("S"), Lost(&[0])]]);
const UPLOADED: Script = Script(3, 1, &[CRASH, PARTLY_RESTORED, &[Upload, Readable(1)]]);
const RESTORED_BY_HAND: Script =
    Script(1, 1, &[CRASH, LOSE, &[Restore("A", 1), ALL_LOST, Restore("A", 0), Whole]]);
const ONE_DRIVE_RETURNS: Script =
    Script(3, 2, &[CRASH, ONE_DRIVE_AWAY, &[Reported, Mount("C"), Whole]]);
const ALL_DRIVES_RETURN: Script =
    Script(3, 2, &[CRASH, NO_DRIVES, RESTART, &[Reported, Mount(ALL), Whole]]);
const UNREADABLE: Script = Script(3, 1, &[CRASH, READ_ERROR]);
const REPLACED: Script = Script(1, 2, &[CRASH, NO_DRIVES, &[Replace("A"), Discard]]);
const SPILLED: Script = Script(1, 2, &[SPILL, &[Mount("A"), Whole]]);
/// Only the spill logs have the last batches, and every replica gives up its own.
const SPILLS_GIVEN_UP: Script = Script(
    3,
    2,
    &[
        &[Write, FailDirectory(ALL), Stop(ALL), UnmountOther(ALL), ClearFaults(ALL)],
        &[Start(ALL), Wait, Mount(ALL), Whole],
    ],
);
const WITHOUT_MAJORITY: Script = Script(
    5,
    2,
    &[
        &[
            WriteUncommitted,
            Unmount("A"),
            AwaitOffline("A", true),
            Mount("A"),
            AwaitOffline("A", false),
        ],
        &[CutPower("A"), Start("A"), AwaitOffline("A", true), AwaitOffline("A", false)],
        &[Expel("BC"), Readable(0)],
    ],
);

const SCRIPTS: &[Script] = &[
    RESTARTED,
    CAUGHT_UP,
    REASSIGNED,
    UPLOADED,
    RESTORED_BY_HAND,
    ONE_DRIVE_RETURNS,
    ALL_DRIVES_RETURN,
    UNREADABLE,
    REPLACED,
    SPILLED,
    SPILLS_GIVEN_UP,
    // After a clean stop, there is no lost range.
    Script(1, 1, &[&[Write, Stop("A"), Truncate("A"), Start("A"), Wait, Restore("A", 0), Whole]]),
    // The stray also has the checkpointed batches before the lost range.
    Script(1, 1, &[&[Write], RESTART, CRASH, &[Truncate("A"), Start("A"), Restore("A", 0), Whole]]),
    WITHOUT_MAJORITY,
    Script(
        3,
        2,
        &[CRASH, ONE_DRIVE_AWAY, &[AwaitStub(1_000), CutPower(ALL), Mount("C"), Start(ALL), Whole]],
    ),
    Script(3, 2, &[CRASH, &[Corrupt(ALL, 0)], NO_DRIVES, &[Mount(ALL), Lost(&[0])]]),
    Script(1, 2, &[CRASH, NO_DRIVES, &[Mount("A"), Whole]]),
    Script(
        1,
        2,
        &[CRASH, &[Corrupt("A", 1)], NO_DRIVES, &[Stop("A"), Mount("A"), Start("A"), Lost(&[1])]],
    ),
    Script(1, 2, &[CRASH, READ_ERROR]),
    // Only a spill log that no checkpoint names has run 0.
    Script(1, 2, &[SPILL, &[CutPower("A"), Start("A"), Reported, Mount("A"), Whole]]),
];

#[test]
fn a_lost_range_is_neither_served_nor_acknowledged_until_its_last_copy_returns() {
    let failure = |script: &Script| Some(format!("{script:?}: {}", script.play(1).failure?));
    let failed = Vec::from_iter(SCRIPTS.iter().filter_map(failure));
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn a_node_recovers_alone_without_a_drive_and_gets_its_runs_back_with_it() {
    const STEPS: &[Step] = &[Unmount("A"), StartAlone, Reported, Mount("A"), Lost(&[])];
    assert_eq!(Script(3, 2, &[CRASH, STEPS]).play(1).failure, None);
}

#[test]
fn a_rebuilt_single_replica_no_longer_needs_the_drive_of_its_spill_log() {
    const REBUILD: &[Step] = &[Mount("A"), AwaitOffline("A", false)];
    const STEPS: &[Step] =
        &[Wait, CutPower("A"), UnmountOther("A"), Start("A"), Readable(0), Mount("A")];
    assert_eq!(Script(1, 2, &[SPILL, REBUILD, STEPS]).play(1).failure, None);
}

#[test]
fn the_scripts_catch_the_mutants_of_lost_ranges() {
    let mutants = [
        (Mutant::BlankBatchServed, "a lost run is served", RESTARTED),
        (Mutant::LostDuplicateAcknowledged, "is acknowledged", RESTARTED),
        (Mutant::LostRangeNotCheckpointed, "is acknowledged", RESTARTED),
        (Mutant::CopyForgetsLostRanges, "is acknowledged", CAUGHT_UP),
        (Mutant::LastCopyOverwritten, "CorruptMessage", UNREADABLE),
        (Mutant::ReopenTruncatesLostRange, "CorruptMessage", ALL_DRIVES_RETURN),
        (Mutant::RefillIgnoresLostRange, "still reports", REPLACED),
        (Mutant::StrayNotRead, "CorruptMessage", RESTORED_BY_HAND),
        (Mutant::StrayNotRead, "LeaderNotAvailable", SPILLS_GIVEN_UP),
        (Mutant::StrayOfAnyEpoch, "a lost run is served", RESTORED_BY_HAND),
        (Mutant::SkipIgnoresStray, "CorruptMessage", UPLOADED),
        (Mutant::SpilledRunNotSynced, "not durable", SPILLED),
        (Mutant::ReopenDropsUnappliedRun, "CorruptMessage", WITHOUT_MAJORITY),
    ];
    for (mutant, failure, script) in mutants {
        assert_caught(mutant, failure, || assert_eq!(script.play(1).failure, None));
    }
}
