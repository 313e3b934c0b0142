//! Feature `returning-replica`: a replica stops within a transaction, and its partition is
//! reassigned away and back before it starts again. Meanwhile the transaction is aborted, and
//! compaction may remove its records and its marker.
//!
//! The replica must serve no aborted record, and must not continue its old directory.

use super::client::Client;
use super::consume::Reader;
use super::features::Feature;
use super::partition_view::PartitionView;
use super::produce::Producer;
use super::topic_kind::TopicKind;
use super::transactional::TransactionalProducer;
use super::{Cluster, TopicPartition, faults, liveness, reassign, stored};
use crate::shared::RETRY_PAUSE;
use checker::{OpKind, Outcome};
use protocol::messages::BrokerId;
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

/// A step that takes longer is given up: the stopped node may be the only metadata voter.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough for several passes of the cleaner, and for a marker to expire between them.
const COMPACTION_TIME: Duration = Duration::from_secs(12);
/// A file that the scenario leaves in the old directory, to recognise it.
const WITNESS: &str = "earlier-assignment";

/// Runs after the other clients have ended.
pub async fn run(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::ReturningReplica) {
        return Ok(());
    }
    let (at, mut client) = ((TopicKind::Compacted.name().to_owned(), 0), Client::new(cluster));
    let replicas = PartitionView::from_leader(&mut client, &at).await.replicas;
    let Some(&index) = cluster.pick(&replicas).filter(|_| replicas.len() > 1) else {
        return Ok(());
    };
    let node = &cluster.nodes[index];

    let op = cluster.begin(cluster.process(), OpKind::Transaction);
    let begin = async {
        let mut producer = TransactionalProducer::init(cluster, "returning").await.ok()?;
        producer.send(op, &at).await.ok().map(|()| producer)
    };
    let producer = timeout(STEP_TIMEOUT, begin).await;
    cluster.end(op, Outcome::Fail);
    sleep(Duration::from_millis(500)).await;
    faults::stop(cluster, node).await;
    if let Ok(Some(mut producer)) = producer {
        // If the abort fails, the transaction times out.
        let _ = timeout(STEP_TIMEOUT, producer.end(false)).await;
    }

    let others: Vec<usize> = replicas.iter().copied().filter(|it| *it != index).collect();
    let has_left = timeout(STEP_TIMEOUT, move_to(&mut client, &at, &others)).await.is_ok();
    let witness = stored::segments(node, &at).pop().filter(|_| has_left);
    let witness = witness.map(|segment| segment.with_file_name(WITNESS));
    let witness = witness.filter(|path| node.with_disk(|disk| disk.put(path, b"")).is_ok());
    if has_left {
        let _ = timeout(COMPACTION_TIME, write(cluster, &at)).await;
        let _ = timeout(STEP_TIMEOUT, request(&mut client, &at, &replicas)).await;
    }
    cluster.start(index);
    if cluster.below(2) == 0 {
        node.crash_at_disk_operation(1 + cluster.below(150), faults::any_crash(cluster));
        let _ = timeout(Duration::from_secs(2), node.ended()).await;
        node.kill();
    }
    faults::heal(cluster).await;
    liveness::wait_for_leaders(cluster).await?;
    let _ = timeout(STEP_TIMEOUT, request(&mut client, &at, &replicas)).await;
    liveness::wait_for_reassignments(cluster).await?;
    super::transactions::wait_until_ended(cluster).await?;
    Reader::new(cluster).read_replica(&at, index).await;

    let Some(witness) = witness else { return Ok(()) };
    let has_returned = PartitionView::from_leader(&mut client, &at).await.replicas.contains(&index);
    let is_used = stored::segments(node, &at).iter().any(|it| it.parent() == witness.parent());
    if has_returned && is_used && node.with_disk(|disk| disk.read(&witness)).is_some() {
        return Err(format!(
            "node {index} continued its files of {at:?} from an earlier assignment"
        ));
    }
    cluster.mark("a stopped replica was reassigned away and back");
    Ok(())
}

async fn request(client: &mut Client, at: &TopicPartition, nodes: &[usize]) {
    let list: Vec<_> = nodes.iter().map(|index| BrokerId(*index as i32 + 1)).collect();
    let accepted = Some(protocol::ErrorCode::None);
    while reassign::send_request(client, at, Some(list.clone())).await != accepted {
        sleep(RETRY_PAUSE).await;
    }
}

async fn move_to(client: &mut Client, at: &TopicPartition, nodes: &[usize]) {
    request(client, at, nodes).await;
    while PartitionView::from_node(client, nodes[0], at).await.is_none_or(|it| it.replicas != nodes)
    {
        sleep(RETRY_PAUSE).await;
    }
}

/// Writes until the future is dropped, so that the cleaner keeps running.
async fn write(cluster: &Rc<Cluster>, at: &TopicPartition) {
    let mut producer = Producer::plain(Client::new(cluster));
    loop {
        producer.probe(at).await;
        sleep(Duration::from_millis(150)).await;
    }
}
