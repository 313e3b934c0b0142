//! ElectLeaders (key 43): returns leadership to preferred replicas (KIP-183, KIP-460).
//!
//! The partitions of a Raft group share one replica list and one leader, so an election for one
//! partition applies to its whole group. The preferred replica is the first in the list. If another
//! replica leads, it is asked to transfer leadership, and the response waits until this node has
//! seen the transfer.
//!
//! An unclean election applies to one partition, which leaves its group and continues from its most
//! complete live replica (`broker/cluster/src/reassignment/unclean.rs`). A group with a live
//! majority needs none: it elects a leader on its own, and the request waits for that.
//!
//! Source of the errors: `ReplicationControlManager.electLeaders`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::Choice;
use cluster::unclean::{self, lacks_majority};
use metadata::{FormatVersion, Image, NodeId, PartitionId, RaftGroupId, RaftGroupView, Topic};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use protocol::recovery::{Recovery, RecoveryFlags, RestoredOffsets};
use protocol::{ErrorCode, StrBytes};
use runtime::task::compute;
use runtime::time::{Instant, sleep};

use super::topics::echoed_name;
use crate::error_codes::KafkaCode;
use crate::request_context::{Cluster, Operation, RequestContext};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// First version with a top-level error code.
const ERROR_FROM: i16 = 1;
/// Minimum wait for elections, whatever the request's timeout; Kafka's result does not depend on
/// the timeout either.
const WAIT_MIN: Duration = Duration::from_secs(2);
/// Maximum wait for elections.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Interval between checks of the current leaders.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Interval between retries of a leadership transfer; Raft aborts one after an election timeout.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_millis(1500);

/// The action to take for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// No action; respond with this code.
    Done(ErrorCode),
    /// Transfer the group's leadership to the preferred replica.
    Transfer(RaftGroupId),
    /// Wait for the group's ongoing election.
    Await(RaftGroupId),
    /// Continue the partition from one of its replicas.
    Unclean(PartitionId),
}

/// A requested topic, possibly without partitions.
struct RequestedTopic {
    name: TopicName,
    partitions: Vec<RequestedPartition>,
}

/// A requested partition.
struct RequestedPartition {
    index: i32,
    action: Action,
    /// Replaces the error's default message.
    message: Option<String>,
}

/// Handles an ElectLeaders request.
pub async fn handle(ctx: RequestContext, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let cluster = match ctx.cluster(Operation::Alter) {
        Ok(cluster) => cluster,
        Err(denied) => return reject(&request, ctx.version(), denied.code(), denied.message()),
    };
    match (Recovery::of(&request), RestoredOffsets::of(&request)) {
        (Ok(None), Ok(None)) => {}
        (Ok(Some(recovery)), _) => {
            return super::lost_nodes::handle(&cluster, recovery, RecoveryFlags::of(&request))
                .await;
        }
        (_, Ok(Some(offsets))) => {
            return super::lost_nodes::handle_offsets(&cluster, offsets).await;
        }
        (Err(error), _) | (_, Err(error)) => {
            return reject(&request, ctx.version(), ErrorCode::InvalidRequest, &error.to_string());
        }
    }
    let (kind, timeout_ms) = (request.election_type, request.timeout_ms);
    if kind != PREFERRED && kind != UNCLEAN {
        let message = format!("Unknown election type {kind}");
        return reject(&request, ctx.version(), ErrorCode::InvalidRequest, &message);
    }

    let limit = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let limit = limit.clamp(WAIT_MIN, WAIT_MAX);

    // Clients do not retry ELECTION_NOT_NEEDED, so it should not come from a stale image. But a
    // leadership transfer needs no commit, and is also tried without a metadata leader.
    if kind == PREFERRED {
        cluster.try_refresh_image(limit).await;
    } else if let Err(error) = cluster.refresh_image().await {
        return reject(&request, ctx.version(), error.code(), &error.to_string());
    }

    let (image, asks_all) = (cluster.image(), request.topic_partitions.is_none());
    let plan = compute(move || match &request.topic_partitions {
        Some(topics) => topics.iter().map(|topic| named(&image, topic, kind)).collect(),
        None => image.topics().map(|topic| whole(&image, topic, kind)).collect(),
    });
    let requested: Vec<RequestedTopic> = plan.await;

    elect_uncleanly(&cluster, &requested, limit).await;
    elect(&cluster, &requested, limit).await;
    let image = cluster.image();
    compute(move || build_response(&image, requested, asks_all)).await
}

fn named(image: &Image, topic: &TopicPartitions, kind: i8) -> RequestedTopic {
    let action_for = |index: &i32| {
        let (action, message) = match find(image, &topic.topic, *index) {
            Ok(id) => (choose_action(image, id, kind), None),
            Err(message) => (Action::Done(ErrorCode::UnknownTopicOrPartition), Some(message)),
        };
        RequestedPartition { index: *index, action, message }
    };
    let partitions = topic.partitions.iter().map(action_for).collect();
    RequestedTopic { name: topic.topic.clone(), partitions }
}

fn whole(image: &Image, topic: &Topic, kind: i8) -> RequestedTopic {
    let action_for = |index: i32| {
        let action = choose_action(image, PartitionId { topic: topic.id, index }, kind);
        RequestedPartition { index, action, message: None }
    };
    let partitions = (0..topic.partitions.len() as i32).map(action_for).collect();
    RequestedTopic { name: TopicName(StrBytes::from_string(topic.name.to_string())), partitions }
}

fn find(image: &Image, topic: &TopicName, index: i32) -> Result<PartitionId, String> {
    let name: &str = topic;
    let known = image.topic(name);
    let known = known.ok_or_else(|| format!("No such topic as {}", echoed_name(name)))?;
    let found = image.locate(known, index).map(|(id, _)| id);
    found.ok_or_else(|| format!("No such partition as {name}-{index}"))
}

fn choose_action(image: &Image, partition: PartitionId, kind: i8) -> Action {
    let view = image.group_of(partition).and_then(|id| Some((id, image.groups.get(&id)?)));
    let Some((id, group)) = view else { return Action::Done(ErrorCode::UnknownTopicOrPartition) };
    let leader = group.leader.filter(|leader| image.is_live(*leader));
    let preferred = group.voters[0];
    let can_elect = !lacks_majority(image, id);
    // A leader without a majority stays in the image until it is found silent.
    let is_stranded = !can_elect || image.unclean.elected(partition).is_some();
    if kind == UNCLEAN && is_stranded && image.format_version() >= FormatVersion::V9 {
        return Action::Unclean(partition);
    }
    match (kind, leader) {
        (UNCLEAN, Some(_)) => Action::Done(ErrorCode::ElectionNotNeeded),
        (UNCLEAN, None) if can_elect => Action::Await(id),
        (UNCLEAN, None) => Action::Done(ErrorCode::EligibleLeadersNotAvailable),
        (_, Some(leader)) if leader == preferred => Action::Done(ErrorCode::ElectionNotNeeded),
        (_, Some(leader))
            if image.offline.count(id, preferred) > image.offline.count(id, leader) =>
        {
            Action::Done(ErrorCode::PreferredLeaderNotAvailable)
        }
        _ if image.is_in_maintenance(preferred) => {
            Action::Done(ErrorCode::PreferredLeaderNotAvailable)
        }
        (_, Some(_)) if image.is_live(preferred) && group.in_sync().contains(&preferred) => {
            Action::Transfer(id)
        }
        _ => Action::Done(ErrorCode::PreferredLeaderNotAvailable),
    }
}

/// Begins the unclean elections, and waits for them.
async fn elect_uncleanly(cluster: &Cluster<'_>, requested: &[RequestedTopic], limit: Duration) {
    let actions = requested.iter().flat_map(|topic| &topic.partitions).map(|one| one.action);
    let unclean = |action| if let Action::Unclean(id) = action { Some(id) } else { None };
    let mut waiting: BTreeSet<PartitionId> = actions.filter_map(unclean).collect();
    let image = cluster.image();
    let new = waiting.iter().copied().filter(|id| image.unclean.elected(*id).is_none());
    let choices = cluster.shard().cluster.surveyor.choose(&image, &Vec::from_iter(new)).await;
    let elections: Vec<_> = choices.iter().filter_map(Choice::election).collect();
    if !elections.is_empty() {
        // After an error the partitions have no leader, which the response says.
        let _ = cluster.change_metadata(move |image| unclean::elect(image, &elections)).await;
    }
    let deadline = Instant::now() + limit;
    loop {
        let image = cluster.image();
        waiting.retain(|id| image.unclean.elected(*id).is_some());
        if waiting.is_empty() || Instant::now() >= deadline {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Starts the leadership transfers and waits for them and for ongoing elections.
async fn elect(cluster: &Cluster<'_>, requested: &[RequestedTopic], limit: Duration) {
    // Per group, the earliest time for the next transfer request; `None` to only wait.
    let mut waiting: BTreeMap<RaftGroupId, Option<Instant>> = BTreeMap::new();
    for one in requested.iter().flat_map(|topic| &topic.partitions) {
        match one.action {
            Action::Transfer(group) => waiting.insert(group, Some(Instant::now())),
            Action::Await(group) => waiting.insert(group, None),
            Action::Done(_) | Action::Unclean(_) => None,
        };
    }
    let deadline = Instant::now() + limit;
    loop {
        let image = cluster.image();
        waiting.retain(|group, transfer_at| {
            image
                .groups
                .get(group)
                .is_some_and(|view| !is_elected(&image, view, transfer_at.is_some()))
        });
        for (group, transfer_at) in &mut waiting {
            let now = Instant::now();
            let Some(view) =
                image.groups.get(group).filter(|_| transfer_at.is_some_and(|at| at <= now))
            else {
                continue;
            };
            if let Some(leader) = view.leader {
                cluster
                    .shard()
                    .cluster
                    .transfers
                    .request_leadership_transfer(leader, *group, view.voters[0])
                    .await;
            }
            *transfer_at = Some(now + TRANSFER_RETRY_INTERVAL);
        }
        if waiting.is_empty() || Instant::now() >= deadline {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn is_elected(image: &Image, group: &RaftGroupView, by_preference: bool) -> bool {
    match group.leader.filter(|leader: &NodeId| image.is_live(*leader)) {
        Some(leader) => !by_preference || leader == group.voters[0],
        None => false,
    }
}

/// As in Kafka, a request for all partitions omits those that already have the desired leader.
fn build_response(
    image: &Image,
    requested: Vec<RequestedTopic>,
    asks_all: bool,
) -> ElectLeadersResponse {
    let result = |one: RequestedPartition| {
        let error = outcome(image, one.action);
        let message = one.message.or_else(|| text_of(error).map(str::to_owned));
        let is_included = !asks_all || error != ErrorCode::ElectionNotNeeded;
        is_included.then(|| {
            PartitionResult::default()
                .with_partition_id(one.index)
                .with_error_code(error.code())
                .with_error_message(message.map(StrBytes::from_string))
        })
    };
    let topics = requested.into_iter().map(|topic| {
        ReplicaElectionResult::default()
            .with_topic(topic.name)
            .with_partition_result(topic.partitions.into_iter().filter_map(result).collect())
    });
    ElectLeadersResponse::default().with_replica_election_results(topics.collect())
}

fn outcome(image: &Image, action: Action) -> ErrorCode {
    let elected = |group, by_preference| {
        image.groups.get(&group).is_some_and(|view| is_elected(image, view, by_preference))
    };
    match action {
        Action::Done(error) => error,
        Action::Transfer(group) if elected(group, true) => ErrorCode::None,
        Action::Transfer(_) => ErrorCode::PreferredLeaderNotAvailable,
        Action::Await(group) if elected(group, false) => ErrorCode::None,
        Action::Unclean(id) if image.unclean.elected(id).is_some() => ErrorCode::RequestTimedOut,
        Action::Unclean(id)
            if image
                .group_of(id)
                .is_some_and(|it| !lacks_majority(image, it) && elected(it, false)) =>
        {
            ErrorCode::None
        }
        Action::Await(_) | Action::Unclean(_) => ErrorCode::EligibleLeadersNotAvailable,
    }
}

/// Kafka's messages for these errors.
fn text_of(error: ErrorCode) -> Option<&'static str> {
    match error {
        ErrorCode::ElectionNotNeeded => Some("Leader election not needed for topic partition."),
        ErrorCode::PreferredLeaderNotAvailable => Some("The preferred leader was not available."),
        ErrorCode::EligibleLeadersNotAvailable => {
            Some("Eligible topic partition leaders are not available.")
        }
        _ => None,
    }
}

fn reject(
    request: &ElectLeadersRequest,
    version: i16,
    error: ErrorCode,
    message: &str,
) -> ElectLeadersResponse {
    let error = error.code();
    let partition = |index: &i32| {
        PartitionResult::default()
            .with_partition_id(*index)
            .with_error_code(error)
            .with_error_message(Some(StrBytes::from_string(message.to_owned())))
    };
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(topic.partitions.iter().map(partition).collect())
    });
    let response = ElectLeadersResponse::default().with_replica_election_results(topics.collect());
    match version >= ERROR_FROM {
        true => response.with_error_code(error),
        false => response,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use config::NodeConfig;
    use metadata::TopicId;
    use metadata::{BrokerRecord, LeaderAnnouncement, MetadataRecord, PartitionRecord};

    const GROUP: RaftGroupId = RaftGroupId(4);
    const ID: PartitionId = PartitionId { topic: TopicId([7; 16]), index: 0 };

    /// A group of nodes 2, 1 and 3 with this leader; the `fenced` nodes are also out of sync.
    fn image(leader: Option<i32>, fenced: &[i32]) -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        for id in 1..=3 {
            let broker = BrokerRecord {
                node: NodeId(id),
                rack: None,
                endpoints: Vec::new(),
                directory: TopicId([id as u8; 16]),
                peer: ("h".to_owned(), 1),
                shards: 1,
                epoch: 1,
                fenced: fenced.contains(&id),
            };
            image.apply(&MetadataRecord::RegisterBroker(broker)).unwrap();
        }
        let voters = vec![NodeId(2), NodeId(1), NodeId(3)];
        let isr = voters.iter().copied().filter(|node| image.is_live(*node)).collect();
        image.apply(&MetadataRecord::CreateRaftGroup { group: GROUP, voters }).unwrap();
        let (topic, name) = (ID.topic, "t".to_owned());
        let partitions = vec![PartitionRecord { group: GROUP, epoch_base: 0 }];
        image
            .apply(&MetadataRecord::CreateTopic { topic, name, partitions, configs: vec![] })
            .unwrap();
        let leader = leader.map(NodeId);
        image.note_leader(LeaderAnnouncement { group: GROUP.0, leader, term: 5, isr: Some(isr) });
        image
    }

    fn action_for(leader: Option<i32>, fenced: &[i32], kind: i8) -> Action {
        choose_action(&image(leader, fenced), ID, kind)
    }

    #[test]
    fn leadership_is_transferred_to_a_live_in_sync_preferred_replica() {
        let not_there = Action::Done(ErrorCode::PreferredLeaderNotAvailable);
        assert_eq!(action_for(Some(1), &[], PREFERRED), Action::Transfer(GROUP));
        assert_eq!(action_for(Some(1), &[2], PREFERRED), not_there);
        assert_eq!(action_for(None, &[], PREFERRED), not_there);
        let needless = Action::Done(ErrorCode::ElectionNotNeeded);
        assert_eq!(action_for(Some(2), &[], PREFERRED), needless);
    }

    #[test]
    fn an_election_is_unclean_only_without_a_majority_and_from_format_version_9() {
        let needless = Action::Done(ErrorCode::ElectionNotNeeded);
        assert_eq!(action_for(Some(1), &[2], UNCLEAN), needless);
        assert_eq!(action_for(Some(2), &[2], UNCLEAN), Action::Await(GROUP));
        let none = Action::Done(ErrorCode::EligibleLeadersNotAvailable);
        assert_eq!(action_for(Some(2), &[2, 3], UNCLEAN), none);
        let mut image = image(Some(2), &[2, 3]);
        image.apply(&MetadataRecord::FinalizeFormat { version: FormatVersion::V9 }).unwrap();
        assert_eq!(choose_action(&image, ID, UNCLEAN), Action::Unclean(ID));
    }
}
