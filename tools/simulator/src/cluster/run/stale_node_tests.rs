//! Requests that Kafka's controller serves, sent to a node that has missed a change of the metadata.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{
    BrokerId, ElectLeadersRequest, ElectLeadersResponse, UnregisterBrokerRequest,
    UnregisterControllerRequest,
};
use protocol::{ApiRequest, ErrorCode};
use runtime::sim::World;
use runtime::time::{sleep, timeout};

use super::form;
use crate::cluster::client::Client;
use crate::cluster::plan::Topic;
use crate::cluster::{Cluster, Features};
use crate::shared::{RETRY_PAUSE, topic_name};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// The two nodes that are not metadata voters, by index.
const STALE: usize = 3;
const SPARE: usize = 4;
const VOTERS: [usize; 3] = [0, 1, 2];
/// Longer than the formation of a cluster, and than a node's session.
const SETTLED: Duration = Duration::from_secs(20);
/// How long the stale node stays cut off after it has received a request.
const CUT: Duration = Duration::from_secs(1);

/// Runs a scenario on the first seeds whose plans fit, once the cluster has formed.
fn check(scenario: impl AsyncFnOnce(Rc<Cluster>) + Copy + 'static) {
    let run_if_it_fits = |seed: &u64| {
        let world = World::with_seed(*seed);
        let (cluster, _) = form(&world, Features::default());
        let (plan, run) = (&cluster.plan, cluster.clone());
        let fits = plan.nodes == SPARE + 1 && plan.voters == VOTERS.len() && plan.loss == 0.0;
        if fits {
            let has_ended = cluster.world.run(async move {
                (0..run.nodes.len()).for_each(|index| run.start(index));
                sleep(SETTLED).await;
                timeout(Duration::from_secs(300), scenario(run)).await.is_ok()
            });
            assert!(has_ended, "seed {seed}");
            assert_eq!(cluster.violations.borrow().first(), None, "seed {seed}");
        }
        raft_group::observer::observe(None);
        fits
    };
    assert_eq!((1..500).filter(run_if_it_fits).take(3).count(), 3);
}

/// Cuts the stale node off from all others, and returns a client of the voters.
fn cut_off(cluster: &Rc<Cluster>) -> Client {
    for other in VOTERS.into_iter().chain([SPARE]) {
        cluster.world.cut(&cluster.nodes[other], &cluster.nodes[STALE]);
    }
    Client::with_bootstrap(cluster, VOTERS.to_vec())
}

/// Sends a request to the stale node, and then heals the network.
async fn ask_stale<R: ApiRequest>(cluster: &Rc<Cluster>, request: &R) -> R::Response {
    let mut client = Client::with_bootstrap(cluster, vec![STALE]);
    let heal = async {
        sleep(CUT).await;
        cluster.world.heal_all();
    };
    join(client.send_to_any(request), heal).await.0
}

/// An election for the first partition of a topic.
fn election(kind: i8, topic: &str) -> ElectLeadersRequest {
    let topic = TopicPartitions::default().with_topic(topic_name(topic)).with_partitions(vec![0]);
    ElectLeadersRequest::default().with_election_type(kind).with_topic_partitions(Some(vec![topic]))
}

fn result_of(response: &ElectLeadersResponse) -> ErrorCode {
    let code = response.replica_election_results[0].partition_result[0].error_code;
    ErrorCode::from_code(code).expect("a known code")
}

#[test]
fn an_election_is_decided_on_current_metadata() {
    check(async |cluster| {
        for (kind, topic) in [(PREFERRED, "first"), (UNCLEAN, "second")] {
            let mut operator = cut_off(&cluster);
            // A fenced node gets no replica.
            sleep(SETTLED).await;
            operator.create_topic(topic, Topic { partitions: 1, replication: 1 }).await.unwrap();

            let result = result_of(&ask_stale(&cluster, &election(kind, topic)).await);

            // The node may hear of the group's leader only after it has caught up.
            let of_a_known_topic = [
                ErrorCode::None,
                ErrorCode::ElectionNotNeeded,
                ErrorCode::PreferredLeaderNotAvailable,
            ];
            assert!(of_a_known_topic.contains(&result), "{topic}: {result:?}");
        }
    });
}

#[test]
fn without_a_metadata_leader_only_an_unclean_election_is_rejected() {
    check(async |cluster| {
        let mut client = Client::with_bootstrap(&cluster, vec![STALE]);
        client.create_topic("t", Topic { partitions: 1, replication: 5 }).await.unwrap();
        VOTERS.into_iter().for_each(|voter| cluster.nodes[voter].pause());

        for (kind, expected) in [(PREFERRED, ErrorCode::None), (UNCLEAN, ErrorCode::NotController)]
        {
            let response = client.call(STALE, &election(kind, "t"), 3 * SETTLED, i16::MAX).await;

            assert_eq!(response.expect("the node responds").error_code, expected.code());
        }
    });
}

#[test]
fn an_unregistration_is_checked_against_current_metadata() {
    check(async |cluster| {
        let id = SPARE as i32 + 1;
        cluster.nodes[SPARE].kill();
        let mut operator = cut_off(&cluster);
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
        while operator.send_to_any(&request).await.error_code != 0 {
            sleep(RETRY_PAUSE).await;
        }

        let request = UnregisterControllerRequest { controller_id: id };
        let response = ask_stale(&cluster, &request).await;

        assert_eq!(response.error_code, ErrorCode::CONTROLLER_ID_NOT_REGISTERED, "{response:?}");
    });
}
