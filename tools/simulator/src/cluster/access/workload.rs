//! Changes subjects while the faults last, and checks the nodes against the acknowledged changes.
//!
//! A subject is created once and deleted at most once, so a request that is executed late cannot
//! undo a later one. A creation of unknown outcome could; such subjects are never deleted.

use super::subject::{Kind, Subject, apply, exists, set_default_quota};
use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::shared::RETRY_PAUSE;
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// Resources without an ACL stay open to the other workloads.
pub const PROPERTIES: &str = "allow.everyone.if.no.acl.found=true\n\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";

const SUBJECTS_MAX: usize = 24;
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(30);
/// High enough that a throttle stays under client timeouts.
const PRODUCER_BYTE_RATE: f64 = 4_000_000.0;

/// A subject whose last change is acknowledged.
#[derive(Clone)]
pub struct Settled {
    subject: Subject,
    /// The incarnation of each node after the acknowledgement.
    incarnations: Vec<usize>,
}

/// In the order of the acknowledgements.
pub type History = Rc<RefCell<Vec<Settled>>>;

/// Adds the clients, which end when the run is quiet.
pub fn start(cluster: &Rc<Cluster>, clients: &mut Vec<Task<()>>) -> History {
    let history = History::default();
    if cluster.has(Feature::Access) {
        clients.push(spawn(Class::Latency, change_subjects(cluster.clone(), history.clone())));
        let monitor = |node| monitor_restarts(cluster.clone(), history.clone(), node);
        clients.extend((0..cluster.nodes.len()).map(|node| spawn(Class::Latency, monitor(node))));
    }
    history
}

async fn change_subjects(cluster: Rc<Cluster>, history: History) {
    let mut client = Client::new(&cluster);
    set_default_quota(&mut client, PRODUCER_BYTE_RATE).await;
    for nth in (0..SUBJECTS_MAX).take_while(|_| !cluster.quiet.get()) {
        let kinds = [Kind::Acl, Kind::RoleMember, Kind::ScramUser, Kind::Quota];
        let (kind, name) = (kinds[cluster.below(4) as usize], format!("guarded-{nth}"));
        let (mut subject, unanswered) = (Subject { kind, name, exists: true }, client.unanswered);
        apply(&mut client, &subject).await;
        if client.unanswered == unanswered && cluster.below(3) == 0 {
            sleep(Duration::from_millis(cluster.below(2_000))).await;
            subject.exists = false;
            apply(&mut client, &subject).await;
        }
        let incarnations = cluster.starts.borrow().clone();
        history.borrow_mut().push(Settled { subject, incarnations });
        cluster.mark("security metadata was changed");
        sleep(Duration::from_millis(cluster.below(2_000))).await;
    }
}

/// Checks the first response of each incarnation against the last change before its start.
async fn monitor_restarts(cluster: Rc<Cluster>, history: History, node: usize) {
    let (mut client, mut checked) = (Client::new(&cluster), 0);
    while !cluster.quiet.get() {
        sleep(RETRY_PAUSE).await;
        let incarnation = cluster.incarnation(node);
        let is_earlier =
            |it: &&Settled| checked < incarnation && it.incarnations[node] < incarnation;
        let last = history.borrow().iter().rfind(is_earlier).cloned();
        let Some(Settled { subject, .. }) = last else { continue };
        let Some(exists) = exists(&mut client, node, &subject).await else { continue };
        if exists != subject.exists {
            cluster.violation(format!("node {node} began to serve before it knew of {subject:?}"));
        }
        cluster.mark("a restarted node had the acknowledged security metadata");
        checked = incarnation;
    }
}

/// Checks that every node has exactly the acknowledged state.
pub async fn check(cluster: &Rc<Cluster>, history: &History) -> Result<(), String> {
    let mut client = Client::new(cluster);
    for Settled { subject, .. } in history.take() {
        for node in 0..cluster.nodes.len() {
            let agrees = async {
                while exists(&mut client, node, &subject).await != Some(subject.exists) {
                    sleep(RETRY_PAUSE).await;
                }
            };
            let agreed = timeout(AGREEMENT_TIMEOUT, agrees).await;
            agreed
                .map_err(|_| format!("node {node} disagrees with the acknowledged {subject:?}"))?;
        }
    }
    Ok(())
}
