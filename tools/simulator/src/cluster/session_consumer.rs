//! Consumers that read every partition that one node serves, in one fetch session.
//!
//! A partition leaves the session after an error, or at random as if its records were still
//! buffered, and returns later. So sessions live through leader changes and reassignments.

use super::Cluster;
use super::client::Client;
use super::features::Feature;
use crate::shared::RETRY_PAUSE;
use crate::workload::{FetchSession, Positions, RecordReader};
use checker::{Assignment, OpKind, Outcome};
use runtime::time::sleep;
use std::rc::Rc;

/// Reads from `node` until the run is quiet.
pub async fn consume(cluster: Rc<Cluster>, node: usize) {
    let (mut client, process) = (Client::new(&cluster), cluster.process());
    let (mut session, mut fetched) = (FetchSession::default(), RecordReader::default());
    let (mut next, mut paused) = (Positions::new(), Positions::new());
    while !cluster.quiet.get() {
        for at in cluster.partitions.borrow().iter().filter(|at| !paused.contains_key(*at)) {
            next.entry(at.clone()).or_default();
        }
        next.extend(paused.extract_if(.., |_, _| cluster.below(8) == 0));
        let isolation_level = cluster.has(Feature::Transactions).into();
        let request = session.request(&next).with_isolation_level(isolation_level);
        let op = cluster.begin(process, OpKind::Poll);
        cluster.history.borrow_mut().polled_as(op, Assignment::Assigned, false);
        let Ok(response) = client.send_request(node, &request).await else {
            cluster.end(op, Outcome::Info);
            // The node may or may not have seen the request.
            session = FetchSession::default();
            sleep(RETRY_PAUSE).await;
            continue;
        };
        session.advance(&response);
        let mut has_records = false;
        for topic in &response.responses {
            for found in &topic.partitions {
                let at = (topic.topic.to_string(), found.partition_index);
                let Some(position) = next.get_mut(&at) else {
                    cluster.violation(format!("a fetch session returned the forgotten {at:?}"));
                    continue;
                };
                fetched.take(&cluster, op, &at, found, position);
                has_records |= !fetched.records.is_empty();
                if found.error_code != 0 || cluster.below(8) == 0 {
                    paused.extend(next.remove_entry(&at));
                }
            }
        }
        cluster.end(op, Outcome::Ok);
        if !has_records {
            sleep(RETRY_PAUSE).await;
        } else if request.session_epoch > 0 {
            cluster.mark("an incremental fetch returned records");
        }
    }
}
