//! Members of one classic consumer group that read and commit, and a group without members.

use crate::consumer::Consumer;
use crate::requests;
use crate::run::{NodeClient, Run};
use crate::shared::{RETRY_PAUSE, text, topic_name};
use crate::wire::{Connection, Lost};
use crate::workload::{Positions, Requester};
use checker::{Assignment, Observation, OpKind, Outcome};
use protocol::messages::*;
use protocol::{ErrorCode, StrBytes};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

const GROUP: &str = "g";
const STANDALONE_GROUP: &str = "loner";
/// The commits of all generations form one sequence: a fenced member cannot commit, and a
/// partition's new owner resumes from the committed offset.
const ONE_SEQUENCE: i32 = 0;

/// The reason why a member must start over.
enum Retry {
    Lost,
    Rejected,
}

impl From<Lost> for Retry {
    fn from(Lost: Lost) -> Retry {
        Retry::Lost
    }
}

/// A membership that the group agreed on.
struct Joined {
    member: StrBytes,
    generation: i32,
    owned: Vec<(String, i32)>,
}

/// Joins, reads, commits and leaves, again and again, until the run is quiet.
pub async fn member(run: Rc<Run>) {
    let mut connection = run.connect().await;
    while !run.quiet.get() {
        match membership(&run, &mut connection).await {
            Ok(()) => {}
            Err(Retry::Rejected) => sleep(RETRY_PAUSE).await,
            Err(Retry::Lost) => connection = run.connect().await,
        }
    }
}

/// Finds the coordinator. The first such request creates the offsets topic.
async fn find_coordinator(connection: &mut Connection) -> Result<(), Retry> {
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(GROUP)]);
    let found = connection.call(&find).await?;
    accepted(found.coordinators[0].error_code)
}

async fn membership(run: &Rc<Run>, connection: &mut Connection) -> Result<(), Retry> {
    find_coordinator(connection).await?;
    let joined = join(run, connection).await?;
    run.mark("a member joined the group");
    let positions = committed(run, connection, &joined.owned).await?;
    let positions: Positions =
        positions.into_iter().map(|(at, offset)| (at, offset.max(0))).collect();
    let mut consumer = Consumer::new(run.clone(), positions, Assignment::Subscribed).await;
    for _ in 0..1 + run.below(30) {
        if run.quiet.get() {
            break;
        }
        if !joined.owned.is_empty() {
            consumer.poll().await;
        }
        if run.below(2) == 0 {
            commit(run, connection, &joined, &consumer.next).await?;
        }
        let beat = requests::heartbeat(GROUP, joined.generation, &joined.member);
        accepted(connection.call(&beat).await?.error_code)?;
        sleep(Duration::from_millis(run.below(200))).await;
    }
    connection.call(&requests::leave(GROUP, &joined.member)).await?;
    Ok(())
}

fn accepted(code: i16) -> Result<(), Retry> {
    if code == ErrorCode::None.code() { Ok(()) } else { Err(Retry::Rejected) }
}

async fn join(run: &Run, connection: &mut Connection) -> Result<Joined, Retry> {
    let mut response = connection.call(&requests::join(GROUP, &StrBytes::default())).await?;
    if response.error_code == ErrorCode::MemberIdRequired.code() {
        response = connection.call(&requests::join(GROUP, &response.member_id)).await?;
    }
    accepted(response.error_code)?;
    let sync = requests::sync(GROUP, &response, &run.partitions());
    let synced = connection.call(&sync).await?;
    accepted(synced.error_code)?;
    let owned = requests::assigned(&synced);
    run.owners.assign(run, response.generation_id, &response.member_id, &owned);
    Ok(Joined { member: response.member_id, generation: response.generation_id, owned })
}

async fn commit(
    run: &Run,
    connection: &mut Connection,
    joined: &Joined,
    next: &Positions,
) -> Result<(), Retry> {
    let Some(((topic, index), offset)) =
        next.iter().nth(run.below(next.len().max(1) as u64) as usize)
    else {
        return Ok(());
    };
    let op = run.begin(run.process(), OpKind::Commit);
    let observed = {
        let mut history = run.history.borrow_mut();
        let partition = history.partition(&format!("{topic}-{index}"));
        let group = history.group(GROUP);
        Observation::Committed { group, generation: ONE_SEQUENCE, partition, offset: *offset }
    };
    run.history.borrow_mut().observe(op, observed);
    let at = (topic.clone(), *index);
    let request = requests::commit(GROUP, joined.generation, &joined.member, &at, *offset);
    let Ok(response) = connection.call(&request).await else {
        run.end(op, Outcome::Info);
        return Err(Retry::Lost);
    };
    let code = response.topics[0].partitions[0].error_code;
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => {
            run.mark("an offset was committed");
            run.end(op, Outcome::Ok);
        }
        Some(
            ErrorCode::RebalanceInProgress
            | ErrorCode::IllegalGeneration
            | ErrorCode::UnknownMemberId
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorLoadInProgress,
        ) => run.end(op, Outcome::Fail),
        _ => run.end(op, Outcome::Info),
    }
    accepted(code)
}

/// The committed offsets of partitions; -1 where there is none.
async fn committed(
    run: &Run,
    connection: &mut Connection,
    of: &[(String, i32)],
) -> Result<Vec<((String, i32), i64)>, Retry> {
    let op = run.begin(run.process(), OpKind::FetchCommitted);
    let request = requests::committed(GROUP, of);
    let Ok(response) = connection.call(&request).await else {
        run.end(op, Outcome::Info);
        return Err(Retry::Lost);
    };
    let reported = &response.groups[0];
    let mut offsets = Vec::new();
    for topic in &reported.topics {
        for part in &topic.partitions {
            if reported.error_code != 0 || part.error_code != 0 {
                run.end(op, Outcome::Fail);
                return Err(Retry::Rejected);
            }
            let at = (topic.name.to_string(), part.partition_index);
            let mut history = run.history.borrow_mut();
            let partition = history.partition(&format!("{}-{}", at.0, at.1));
            let group = history.group(GROUP);
            let offset = part.committed_offset;
            let generation = ONE_SEQUENCE;
            history
                .observe(op, Observation::FetchedCommit { group, generation, partition, offset });
            offsets.push((at, offset));
        }
    }
    let outcome = if reported.error_code == 0 { Outcome::Ok } else { Outcome::Fail };
    run.end(op, outcome);
    accepted(reported.error_code)?;
    Ok(offsets)
}

/// The final fetch of the committed offsets.
pub async fn fetch_committed(run: &Run) {
    let mut connection = run.connect().await;
    let partitions = run.partitions();
    loop {
        let fetched = async {
            // Possibly no member got far enough to create the offsets topic.
            find_coordinator(&mut connection).await?;
            committed(run, &mut connection, &partitions).await
        };
        match fetched.await {
            Ok(_) => return,
            Err(Retry::Rejected) => sleep(RETRY_PAUSE).await,
            Err(Retry::Lost) => connection = run.connect().await,
        }
    }
}

/// Commits and deletes offsets of a group without members, one request at a time. Each request is
/// retried until it gets a response, so the committed offset is always known.
pub async fn commit_standalone(run: Rc<Run>) {
    let at = ("t0".to_owned(), 0);
    let mut client = NodeClient::connect(&run).await;
    // The first FindCoordinator request creates the offsets topic.
    let find =
        FindCoordinatorRequest::default().with_coordinator_keys(vec![text(STANDALONE_GROUP)]);
    let code = |response: &FindCoordinatorResponse| response.coordinators[0].error_code;
    if let Err(error) = until_done(&mut client, &find, code).await {
        return run.violation(format!("a coordinator was not found: {error:?}"));
    }
    while !run.quiet.get() {
        let committed = match run.below(4) {
            0 | 1 => -1,
            _ => run.below(1_000) as i64,
        };
        let what = match committed {
            -1 if run.below(2) == 0 => {
                run.mark("a committed offset was deleted");
                until_done(&mut client, &delete_offset(&at), |response| {
                    let part = response.topics.first().and_then(|topic| topic.partitions.first());
                    part.map_or(response.error_code, |part| part.error_code)
                })
                .await
            }
            -1 => {
                run.mark("a group was deleted");
                let request = DeleteGroupsRequest::default()
                    .with_groups_names(vec![GroupId(text(STANDALONE_GROUP))]);
                until_done(&mut client, &request, |response| response.results[0].error_code).await
            }
            _ => {
                let no_member = StrBytes::default();
                let request = requests::commit(STANDALONE_GROUP, -1, &no_member, &at, committed);
                until_done(&mut client, &request, |response| {
                    response.topics[0].partitions[0].error_code
                })
                .await
            }
        };
        if let Err(error) = what {
            return run.violation(format!("a group without members got {error:?}"));
        }
        sleep(Duration::from_millis(run.below(1_000))).await;
        let reported = standalone_offset(&mut client, &at).await;
        if reported != committed {
            let text =
                format!("a group without members has {reported}, but {committed} was committed");
            return run.violation(text);
        }
    }
}

fn delete_offset(at: &(String, i32)) -> OffsetDeleteRequest {
    use protocol::messages::offset_delete_request::{
        OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
    };
    let part = OffsetDeleteRequestPartition::default().with_partition_index(at.1);
    let topic = OffsetDeleteRequestTopic::default()
        .with_name(topic_name(&at.0))
        .with_partitions(vec![part]);
    OffsetDeleteRequest::default()
        .with_group_id(GroupId(text(STANDALONE_GROUP)))
        .with_topics(vec![topic])
}

/// Retries a request until it succeeds or the group does not exist.
async fn until_done<T: protocol::ApiRequest>(
    client: &mut NodeClient,
    request: &T,
    code: impl Fn(&T::Response) -> i16,
) -> Result<(), Option<ErrorCode>> {
    match client.until(request, code).await {
        Ok(_) | Err(Some(ErrorCode::GroupIdNotFound)) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn standalone_offset(client: &mut NodeClient, at: &(String, i32)) -> i64 {
    let request = requests::committed(STANDALONE_GROUP, std::slice::from_ref(at));
    loop {
        let response = client.send_to_any(&request).await;
        let group = &response.groups[0];
        let part = group.topics.first().and_then(|topic| topic.partitions.first());
        match part.filter(|part| group.error_code == 0 && part.error_code == 0) {
            Some(part) => return part.committed_offset,
            None => sleep(RETRY_PAUSE).await,
        }
    }
}
