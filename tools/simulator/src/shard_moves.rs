//! Requests that move partitions between shards, and the client that sends them to a single node.

use crate::cluster::choice;
use crate::run::Run;
use crate::wire::Lost;
use protocol::ErrorCode;
use protocol::balancing::{self, Query};
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsResponse, MetadataRequest, MetadataResponse,
};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Some nodes have fewer, and reject the request.
const SHARDS: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The pause before the `nth` request of a run.
pub fn pause(seed: u64, nth: u64) -> Duration {
    Duration::from_millis(choice(seed, &format!("pause before move {nth}"), 2_000))
}

/// Moves about a third of all partitions, those of internal topics too, to random shards.
pub fn request(
    seed: u64,
    nth: u64,
    metadata: MetadataResponse,
) -> AlterPartitionReassignmentsRequest {
    let (mut request, mut shards) = (AlterPartitionReassignmentsRequest::default(), Vec::new());
    request.allow_replication_factor_change = false;
    for topic in metadata.topics {
        let mut moved = ReassignableTopic::default().with_name(topic.name.unwrap_or_default());
        for partition in topic.partitions {
            let label = format!("move {nth} of {:?} {}", moved.name, partition.partition_index);
            if let shard @ 0..SHARDS = choice(seed, &label, 3 * SHARDS) {
                let wanted = ReassignablePartition::default()
                    .with_partition_index(partition.partition_index);
                moved.partitions.push(wanted.with_replicas(Some(partition.replica_nodes)));
                shards.push(shard as i16);
            }
        }
        request.topics.push(moved);
    }
    balancing::set_shards(&mut request, &shards);
    request
}

/// The first error of a response that stale metadata or a fault does not explain.
pub fn unexpected_error(response: &AlterPartitionReassignmentsResponse) -> Option<i16> {
    use ErrorCode::{InvalidReplicaAssignment, InvalidReplicationFactor, UnknownTopicOrPartition};
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let mut codes = partitions.map(|it| it.error_code).chain([response.error_code]);
    codes.find(|code| match ErrorCode::from_code(*code) {
        Some(ErrorCode::None | InvalidReplicaAssignment) => false,
        Some(InvalidReplicationFactor | UnknownTopicOrPartition) => false,
        error => !error.is_some_and(|error| error.is_retriable()),
    })
}

/// Whether a response to [`Query::Progress`] reports any move.
pub fn is_moving(response: &ListPartitionReassignmentsResponse) -> bool {
    balancing::result(response).is_some_and(|json| json[..] != br#"{"moving":0}"#[..])
}

/// Whether a single-node run has the client.
pub fn is_drawn(run: &Run) -> bool {
    choice(run.world.seed(), "shard moves", 4) == 0
}

/// Moves partitions until the run is quiet. All moves must then end.
pub async fn move_partitions(run: Rc<Run>) {
    for nth in 0.. {
        sleep(pause(run.world.seed(), nth)).await;
        if run.quiet.get() {
            break;
        }
        let _ = move_once(&run, nth).await;
    }
    let request = Query::Progress.request();
    while run.connect().await.call(&request).await.ok().is_none_or(|it| is_moving(&it)) {
        sleep(POLL_INTERVAL).await;
    }
    let context = run.context.borrow();
    if context.iter().flat_map(|it| it.metrics.shards.iter()).any(|it| it.shard_moves.get() > 0) {
        run.mark("a partition moved between shards");
    }
}

async fn move_once(run: &Run, nth: u64) -> Result<(), Lost> {
    let mut connection = run.connect().await;
    let metadata = connection.call(&MetadataRequest::default().with_topics(None)).await?;
    let response = connection.call(&request(run.world.seed(), nth, metadata)).await?;
    if let Some(code) = unexpected_error(&response) {
        run.violation(format!("a move between shards failed with error {code}"));
    }
    Ok(())
}
