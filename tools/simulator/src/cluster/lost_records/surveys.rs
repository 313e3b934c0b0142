//! All replicas lose power after a run, and some start without it. What becomes of the run?

use super::super::lost_replicas::operator;
use super::super::transactional::TransactionalProducer;
use super::super::{single_records, stored, stubs, topics};
use super::stage::{Layout, PAUSE, Sent, Stage};
use crate::batches;
use crate::failover::mutants::assert_caught;
use crate::shared::{Verdict, crash_stride};
use checker::{OpKind, Outcome};
use futures_util::future::join;
use record::ProducerFields;
use runtime::Mutant;
use runtime::sim::Crash;
use runtime::time::{sleep, timeout};
use std::path::PathBuf;
use std::time::Duration;

/// Longer than the timeouts of a call, of a session and of a leader's announcements.
const OUTAGE: Duration = Duration::from_secs(12);
/// A node that has not reached its disk operation by then loses power anyway.
const CRASH_TIMEOUT: Duration = Duration::from_secs(4);
const CRASHED: &str = "the node reached its disk operation";

/// What ends the wait of a group.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Remedy {
    /// The group does not wait.
    None,
    Start,
    Expel,
    /// Unclean elections, without giving up the nodes.
    Elect,
    ReturnFiles,
    DeleteTopic,
    /// The cluster was at format version 12.
    Finalize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Restored,
    /// The run leaves no trace, and its retry succeeds.
    Replaced,
    Stub,
    Deleted,
}

/// One letter for each replica, in lower case if its node stays down. The first has led, and its log
/// is the longest, so it votes for no other.
///
/// | letter | the run |
/// |---|---|
/// | `K` | is kept, in the Raft log |
/// | `S` | is kept, only in a checkpointed segment |
/// | `T` | is lost by truncation |
/// | `C` | is corrupt |
/// | `D` | is on a drive that is missing |
/// | `N` | never arrived |
#[derive(Clone, Copy, Debug)]
struct Case(&'static str, Remedy, Fate);

const IN_A_LOG: Case = Case("TKn", Remedy::None, Fate::Restored);
const IN_A_SEGMENT: Case = Case("CSN", Remedy::None, Fate::Restored);
const ON_A_LATE_NODE: Case = Case("TNk", Remedy::Start, Fate::Restored);
const ON_A_MINORITY: Case = Case("TNn", Remedy::Start, Fate::Replaced);
const NOWHERE: Case = Case("TCT", Remedy::None, Fate::Stub);
const BEFORE_V13: Case = Case("TTT", Remedy::Finalize, Fate::Stub);
const SALVAGED: Case = Case("Tkk", Remedy::Elect, Fate::Stub);
const PUT_BACK: Case = Case("TTk", Remedy::ReturnFiles, Fate::Restored);

/// The cases of the election table in `docs/internals/several-drives.md`, and their variants.
const CASES: &[Case] = &[
    IN_A_LOG,
    IN_A_SEGMENT,
    ON_A_LATE_NODE,
    ON_A_MINORITY,
    NOWHERE,
    BEFORE_V13,
    SALVAGED,
    PUT_BACK,
    Case("Tkk", Remedy::Expel, Fate::Stub),
    Case("TNk", Remedy::Expel, Fate::Stub),
    Case("TTk", Remedy::DeleteTopic, Fate::Deleted),
    Case("DKn", Remedy::None, Fate::Restored),
    Case("DNk", Remedy::ReturnFiles, Fate::Restored),
    Case("TCNNk", Remedy::Start, Fate::Restored),
    Case("TCNNn", Remedy::Start, Fate::Replaced),
    Case("TCTNN", Remedy::None, Fate::Stub),
];

impl Case {
    fn play(self, seed: u64) -> Verdict {
        self.play_with(seed, None)
    }

    /// The first replica loses power at its nth disk operation after the remedy has begun.
    fn play_with(self, seed: u64, crash_at: Option<u64>) -> Verdict {
        let Case(letters, remedy, _) = self;
        let layout = Layout {
            // The metadata keeps its majority, and the partitions can get new replicas.
            nodes: if matches!(remedy, Remedy::Expel | Remedy::Elect) { 5 } else { letters.len() },
            replicas: letters.len(),
            drives: 1 + usize::from(letters.contains('D')),
            is_v12: remedy == Remedy::Finalize,
            ..Layout::default()
        };
        Stage::play(seed, layout, async move |stage| {
            let sent = self.write(stage).await;
            let files = self.damage(stage, &sent);
            stage.start(&self.nodes(stage, char::is_uppercase));
            if remedy != Remedy::None {
                self.expect_wait(stage, &sent, crash_at.is_none()).await?;
            }
            join(crash(stage, crash_at), self.remedy(stage, files)).await;
            self.check(stage, &sent).await
        })
    }

    fn nodes(self, stage: &Stage, is_wanted: impl Fn(char) -> bool) -> Vec<usize> {
        let letters = self.0.chars().zip(&stage.roles);
        letters.filter(|(letter, _)| is_wanted(*letter)).map(|(_, node)| *node).collect()
    }

    fn with(self, stage: &Stage, letter: char) -> Vec<usize> {
        self.nodes(stage, |it| it.eq_ignore_ascii_case(&letter))
    }

    async fn write(self, stage: &Stage) -> Sent {
        let leader = stage.roles[0];
        self.with(stage, 'N').into_iter().for_each(|node| stage.isolate(node));
        let sent = if self.2 == Fate::Replaced {
            let sent = stage.next_run();
            let _ = timeout(PAUSE, stage.send_to(leader, &stage.lost, &sent.batch)).await;
            sent
        } else {
            stage.write_run().await
        };
        stage.isolate(leader);
        let uncommitted = batches::build(&[0], ProducerFields::default(), 1);
        let _ = timeout(PAUSE, stage.send_to(leader, &stage.neighbour, &uncommitted)).await;
        stage.cut_power(&self.nodes(stage, |letter| letter != 'S')).await;
        stage.stop(&self.with(stage, 'S')).await;
        stage.cluster.world.heal_all();
        sent
    }

    /// Returns the last truncated file, with its node and its former content.
    fn damage(self, stage: &Stage, sent: &Sent) -> Option<(usize, (PathBuf, Vec<u8>))> {
        self.with(stage, 'C').into_iter().for_each(|node| stage.corrupt_run(node, sent));
        self.with(stage, 'D').into_iter().for_each(|node| drop(stage.unmount(node)));
        let truncated = self.with(stage, 'T').into_iter();
        Vec::from_iter(truncated.map(|node| (node, stage.remove_run(node, sent)))).pop()
    }

    /// The group has no leader, and health names the reason.
    async fn expect_wait(self, stage: &Stage, sent: &Sent, is_long: bool) -> Result<(), String> {
        stage.problem("waiting-groups").await;
        if !is_long {
            return Ok(());
        }
        sleep(OUTAGE).await;
        let (message, problems) = (stage.problem("waiting-groups").await, stage.health().await);
        let awaited = match self.nodes(stage, char::is_lowercase).iter().min() {
            Some(node) => format!("start node {}", node + 1),
            None => "format version 13".to_owned(),
        };
        let names_run = message.contains(&format!("offsets {0} to {0} in ", sent.offset));
        let has = |kind| problems.iter().any(|it| it["kind"] == kind);
        let is_right = (names_run || self.0.contains('D'))
            && message.contains("lost-0")
            && message.contains(&awaited)
            && has("offline-partitions")
            && !has("stale-nodes")
            && !problems.iter().any(|it| it.to_string().contains("network"));
        if is_right { Ok(()) } else { Err(format!("health reports {problems:?}")) }
    }

    async fn remedy(self, stage: &Stage, file: Option<(usize, (PathBuf, Vec<u8>))>) {
        let down = self.nodes(stage, char::is_lowercase);
        match (self.1, file) {
            (Remedy::None, _) => {}
            (Remedy::Start, _) => stage.start(&down),
            (Remedy::Expel, _) => drop(operator::recover(stage.cluster.clone(), down).await),
            (Remedy::Elect, _) => {
                for at in [&stage.neighbour, &stage.lost] {
                    operator::elect(stage.cluster.clone(), down.clone(), at.clone()).await;
                }
            }
            (Remedy::ReturnFiles, None) => stage.mount(stage.roles[0]),
            (Remedy::ReturnFiles, Some((node, (path, content)))) => {
                stage.cluster.nodes[node].with_disk(|it| it.put(path, &content)).expect("a file");
            }
            (Remedy::DeleteTopic, _) => {
                topics::delete(&mut stage.client(), &stage.lost.0).await.expect("a topic");
            }
            (Remedy::Finalize, _) => stage.finalize(13).await,
        }
    }

    async fn check(self, stage: &Stage, sent: &Sent) -> Result<(), String> {
        stage.check_neighbour().await?;
        if self.0 == IN_A_LOG.0 {
            // The first replica has acknowledged the run again, so its copy must suffice.
            stage.cut_power(&stage.roles).await;
            stage.remove_run(stage.roles[1], sent);
            stage.start(&stage.roles);
            stage.check_neighbour().await?;
        }
        if self.2 != Fate::Stub && stage.cluster.marks.borrow().contains_key(stubs::CREATED) {
            return Err(stubs::CREATED.to_owned());
        }
        match self.2 {
            Fate::Restored => stage.expect_readable(sent).await?,
            Fate::Stub => {
                stage.expect_lost(sent).await?;
                let message = stage.problem("lost-records").await;
                if !message.contains(&format!("offsets {0} to {0} of lost-0", sent.offset))
                    || !message.contains("skip only the offsets whose reads fail")
                {
                    return Err(format!("health reports {message}"));
                }
            }
            Fate::Replaced | Fate::Deleted => {}
        }
        if matches!(self.2, Fate::Restored | Fate::Replaced) {
            append(stage, sent).await?;
        }
        if self.2 != Fate::Deleted {
            append(stage, &stage.next_run()).await?;
        }
        let is_left = |kind: &serde_json::Value| {
            kind == "waiting-groups" || (kind == "lost-records" && self.2 != Fate::Stub)
        };
        while let Some(left) = stage.health().await.iter().find(|it| is_left(&it["kind"])) {
            stage.retry(format!("health reports {left}")).await;
        }
        Ok(())
    }
}

/// Sends a batch or its retry, which must end up at its own offset.
async fn append(stage: &Stage, sent: &Sent) -> Result<(), String> {
    match stage.send_until_acknowledged(sent).await {
        offset if offset == sent.offset => stage.expect_readable(sent).await,
        offset => Err(format!("the batch of offset {} is acknowledged at {offset}", sent.offset)),
    }
}

async fn crash(stage: &Stage, at: Option<u64>) {
    let (Some(nth), node) = (at, &stage.cluster.nodes[stage.roles[0]]) else { return };
    node.crash_at_disk_operation(nth, Crash::PowerCut);
    if timeout(CRASH_TIMEOUT, node.ended()).await.is_ok() {
        stage.cluster.mark(CRASHED);
    }
    stage.cut_power(&stage.roles[..1]).await;
    node.with_disk(|disk| disk.clear_rules());
    stage.start(&stage.roles[..1]);
}

fn assert_all_pass(played: impl Iterator<Item = (String, Verdict)>) {
    let failed = played.filter_map(|(name, it)| Some(format!("{name}: {}", it.failure?)));
    let failed = Vec::from_iter(failed);
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn a_lost_run_is_restored_replaced_or_given_up_and_its_neighbour_keeps_everything() {
    assert_all_pass((0..).zip(CASES).map(|(seed, case)| (format!("{case:?}"), case.play(seed))));
}

#[test]
fn a_power_cut_while_a_run_is_settled_does_not_change_its_fate() {
    // A stub takes many operations, most of them for its checkpoint.
    for (case, step) in [(PUT_BACK, 1), (BEFORE_V13, crash_stride(4))] {
        let crashes = (1..).step_by(step).take_while(|nth| {
            let verdict = case.play_with(1, Some(*nth));
            assert_eq!(verdict.failure, None, "{case:?} at operation {nth}");
            verdict.marks.contains_key(CRASHED)
        });
        assert!(crashes.count() > 2, "{case:?}");
    }
}

#[test]
fn a_run_that_a_majority_lacks_stays_dropped_while_that_majority_cannot_elect() {
    let scenario = || {
        Stage::play(1, Layout::default(), async |stage| {
            let (sent, first) = (stage.next_run(), stage.roles[0]);
            stage.roles.iter().for_each(|node| stage.isolate(*node));
            let _ = timeout(PAUSE, stage.send_to(first, &stage.lost, &sent.batch)).await;
            stage.cut_power(&[first]).await;
            stage.remove_run(first, &sent);
            let (world, nodes) = (&stage.cluster.world, &stage.cluster.nodes);
            stage.roles[1..].iter().for_each(|other| world.heal(&nodes[first], &nodes[*other]));
            stage.start(&[first]);
            sleep(OUTAGE).await;
            world.heal_all();
            ON_A_MINORITY.check(stage, &sent).await
        })
    };
    assert_eq!(scenario().failure, None);
    assert_caught(Mutant::MinorityRunBecomesStub, stubs::CREATED, || {
        assert_eq!(scenario().failure, None)
    });
}

#[test]
fn a_node_that_recovers_alone_makes_stubs_of_its_lost_runs() {
    let verdict = Stage::play(1, Layout::default(), async |stage| {
        let (sent, survivor) = (NOWHERE.write(stage).await, stage.roles[0]);
        stage.corrupt_run(survivor, &sent);
        // A recovery breaks Raft's invariants on purpose.
        raft_group::observer::observe(None);
        let node = &stage.cluster.nodes[survivor];
        node.with_disk(|disk| disk.put("/data/.millrace/goes-on-alone", b"")).unwrap();
        stage.start(&[survivor]);
        NOWHERE.check(stage, &sent).await
    });
    assert_eq!(verdict.failure, None);
}

#[test]
fn two_voters_that_lose_different_uncommitted_runs_elect_the_third() {
    let verdict = Stage::play(1, Layout::default(), async |stage| {
        let (sent, first) = (stage.next_run(), stage.roles[0]);
        let lose_on = async |leader: usize| {
            stage.isolate(leader);
            let _ = timeout(PAUSE, stage.send_to(leader, &stage.lost, &sent.batch)).await;
            stage.cut_power(&[leader]).await;
            stage.remove_run(leader, &sent);
        };
        lose_on(first).await;
        stage.check_neighbour().await?;
        sleep(PAUSE).await;
        lose_on(stage.client().leader(&stage.lost).await).await;
        stage.cluster.world.heal_all();
        stage.start(&stage.roles);
        ON_A_MINORITY.check(stage, &sent).await
    });
    assert_eq!(verdict.failure, None);
}

#[test]
fn a_stub_keeps_its_transaction_open_until_the_marker() {
    let layout = Layout {
        settings: "millrace.extent.min.bytes=1\ntransaction.state.log.num.partitions=1\n",
        ..Layout::default()
    };
    let verdict = Stage::play(1, layout, async |stage| {
        let Stage { cluster, lost, roles, .. } = stage;
        let producer = TransactionalProducer::init_with_timeout(cluster, "t", true, 900_000);
        let mut producer = producer.await.map_err(|_| "no producer")?;
        let op = cluster.begin(cluster.process(), OpKind::Transaction);
        producer.send(op, lost).await.map_err(|_| "the batch is rejected")?;
        cluster.end(op, Outcome::Info);
        sleep(PAUSE).await;
        stage.cut_power(roles).await;
        for node in &cluster.nodes {
            let segment = stored::segments(node, lost).pop().unwrap();
            node.with_disk(|disk| disk.delete(&segment)).unwrap();
        }
        stage.start(roles);
        let after = stage.write_run().await;
        assert!(stage.read(lost, after.offset - 1).await.is_err());
        let is_stable = async || {
            let mut client = stage.client();
            let leader = client.leader(lost).await;
            let data = single_records::fetch(&mut client, leader, -1, lost, after.offset).await;
            data.map(|it| it.last_stable_offset == it.high_watermark)
        };
        assert_eq!(is_stable().await, Some(false));
        producer.end(false).await.map_err(|_| "the abort fails")?;
        while is_stable().await != Some(true) {
            stage.retry("the transaction stays open".to_owned()).await;
        }
        stage.check_neighbour().await
    });
    assert_eq!(verdict.failure, None);
}

#[test]
fn the_mutants_of_the_survey_are_caught() {
    let mutants = [
        (Mutant::StubWithoutAllVoters, ON_A_LATE_NODE, "health lacks waiting-groups"),
        (Mutant::StubSentBeforeV13, BEFORE_V13, "health lacks waiting-groups"),
        (Mutant::LostReportedAsAbsent, NOWHERE, "the neighbour takes no record"),
        (Mutant::SurveySkipsSegments, IN_A_SEGMENT, "became a stub"),
        (Mutant::RestoredRunNotWritten, IN_A_LOG, "became a stub"),
        (Mutant::StubSkipsProducerState, NOWHERE, "a lost run is acknowledged"),
        (Mutant::LostRunBlamesNetwork, BEFORE_V13, "stale-nodes"),
        (Mutant::SalvageSkipsDroppedTail, SALVAGED, "neighbour"),
    ];
    for (mutant, case, failure) in mutants {
        assert_caught(mutant, failure, || assert_eq!(case.play(1).failure, None));
    }
}
