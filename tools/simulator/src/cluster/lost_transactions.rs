//! Scripted losses in the midst of transactions, with either protocol.
//!
//! A survivor is cut off from two nodes, which go on with a producer and are then lost. While an
//! operator continues their partitions, one of the remaining nodes crashes. Afterwards a
//! `read_committed` consumer must get exactly the surviving records of the committed transactions,
//! no last stable offset may be stuck, and a new producer must work.

mod stage;

use super::Cluster;
use super::transactional::TransactionalProducer;
use runtime::time::timeout;
use stage::{Layout, Operator, Place, Stage};
use std::rc::Rc;
use std::time::Duration;

pub use stage::{NODES, VOTERS};

const SCENARIO_TIMEOUT: Duration = Duration::from_secs(400);

/// What the survivor lacks.
#[derive(Clone, Copy, Debug)]
pub enum Case {
    /// A partition's commit marker, and a later transaction that was aborted.
    CommitMarker,
    /// A partition's abort marker, and a later transaction that was committed.
    AbortMarker,
    /// Nothing; the coordinator decides after the loss, and retries its marker.
    RetriedMarker,
    /// Some of the records of an ongoing transaction.
    SomeRecords,
    /// All records of an ongoing transaction in one partition.
    AllRecords,
    /// The coordinator's decision and one marker; an intact partition has the other marker.
    Decision,
    /// All that the coordinator wrote after a decision, with a later half-written transaction.
    LaterTransaction,
    /// The later epochs of the producer, and an open transaction.
    Epochs,
    /// The coordinator's whole partition.
    Coordinator,
    /// As with `Decision`, but Kafka's unclean election continues the partitions one by one.
    DecisionWhileOffline,
    /// Nothing, but only the coordinator is elected. A partition without its marker returns later.
    ReturningPartition,
    /// Nothing, but only a partition is elected. Its coordinator returns later, and commits.
    ReturningCoordinator,
}

/// Runs a case on a cluster that has not started.
pub async fn run(cluster: Rc<Cluster>, case: Case, bumps_epoch: bool) -> Result<(), String> {
    let (first, coordinator) = match case {
        Case::CommitMarker
        | Case::AbortMarker
        | Case::RetriedMarker
        | Case::SomeRecords
        | Case::AllRecords => (Place::Exposed, Place::Intact),
        Case::Decision
        | Case::LaterTransaction
        | Case::DecisionWhileOffline
        | Case::ReturningPartition
        | Case::ReturningCoordinator => (Place::Exposed, Place::Exposed),
        Case::Epochs => (Place::Intact, Place::Exposed),
        Case::Coordinator => (Place::Intact, Place::Doomed),
    };
    let played = timeout(SCENARIO_TIMEOUT, async {
        let mut stage = Stage::set(&cluster, Layout { first, coordinator }, bumps_epoch).await?;
        let mut producer = stage.producer().await?;
        for commits in [true, false, true] {
            stage.write_all(&mut producer).await?;
            stage.end(&mut producer, commits).await?;
            for index in [0, 1] {
                stage.add_traffic(index, cluster.below(30) as usize, 10).await;
            }
        }
        play(&mut stage, case, &mut producer).await?;
        stage.check().await?;
        let mut producer = stage.producer().await?;
        stage.write_all(&mut producer).await?;
        stage.end(&mut producer, true).await?;
        stage.check().await
    });
    played.await.unwrap_or_else(|_| Err(format!("stuck: {}", cluster.last_missing.take())))
}

async fn play(
    stage: &mut Stage,
    case: Case,
    producer: &mut TransactionalProducer,
) -> Result<(), String> {
    match case {
        Case::CommitMarker | Case::AbortMarker => {
            let commits = matches!(case, Case::CommitMarker);
            stage.write_all(producer).await?;
            stage.cut_off_survivor().await;
            stage.end(producer, commits).await?;
            stage.write_all(producer).await?;
            stage.end(producer, !commits).await?;
            stage.lose().await;
            stage.recover(&[(0, commits, true)]).await
        }
        Case::RetriedMarker => {
            stage.write_all(producer).await?;
            stage.cut_off_survivor().await;
            stage.lose().await;
            stage.end(producer, true).await?;
            stage.recover(&[(0, true, true)]).await
        }
        Case::SomeRecords | Case::AllRecords => {
            stage.write(producer, 1).await?;
            if matches!(case, Case::SomeRecords) {
                stage.write_all(producer).await?;
            }
            stage.cut_off_survivor().await;
            stage.write(producer, 0).await?;
            stage.lose().await;
            stage.recover(&[(0, false, false)]).await?;
            stage.expect_fenced(producer).await
        }
        Case::Decision | Case::DecisionWhileOffline => {
            stage.write_all(producer).await?;
            stage.cut_off_survivor().await;
            stage.end(producer, true).await?;
            stage.lose().await;
            match case {
                Case::Decision => {
                    // More than a search reads.
                    stage.add_traffic(1, 20, 1_000_000).await;
                    stage.recover(&[(0, true, true)]).await?;
                }
                _ => stage.operate(Operator::ElectsAll).await,
            }
            Ok(())
        }
        Case::LaterTransaction => {
            stage.write_all(producer).await?;
            stage.hold_markers();
            stage.end(producer, true).await?;
            stage.cut_off_survivor().await;
            stage.write_all(producer).await?;
            stage.lose().await;
            stage.recover(&[(0, true, true), (1, false, false)]).await?;
            stage.expect_fenced(producer).await
        }
        Case::Epochs | Case::Coordinator => {
            stage.cut_off_survivor().await;
            for _ in 0..3 {
                *producer = stage.producer().await?;
            }
            stage.write_all(producer).await?;
            stage.lose().await;
            stage.recover(&[(0, false, false), (1, false, false)]).await?;
            stage.expect_fenced(producer).await
        }
        Case::ReturningCoordinator => {
            stage.write_all(producer).await?;
            stage.lose().await;
            stage.operate(Operator::ElectsPartition).await;
            stage.return_lost_nodes();
            stage.end(producer, true).await
        }
        Case::ReturningPartition => {
            stage.write_all(producer).await?;
            stage.hold_markers();
            stage.end(producer, true).await?;
            stage.lose().await;
            stage.operate(Operator::ElectsCoordinator).await;
            stage.return_lost_nodes();
            Ok(())
        }
    }
}
