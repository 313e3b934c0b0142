//! A group without members that commits and fetches offsets while its coordinator changes.

use super::Cluster;
use super::coordinated::{Coordinated, FatalError, Offsets};
use protocol::StrBytes;
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Commits increasing offsets. A fetch must return the last acknowledged offset or a later one.
/// On a single node, the offset or the group is also deleted, and every change is checked.
pub async fn commit(cluster: Rc<Cluster>) {
    if let Err(error) = commit_until_quiet(&cluster).await {
        cluster.violation(format!("a group without members got {error:?}"));
    }
}

async fn commit_until_quiet(cluster: &Rc<Cluster>) -> Result<(), FatalError> {
    let mut group = Coordinated::new(cluster, &format!("g{}", cluster.process()));
    let (at, offsets) = (("t0".to_owned(), 0), Offsets::default());
    let is_standalone = cluster.plan.is_standalone();
    loop {
        let last = cluster.quiet.get();
        if is_standalone && cluster.below(2) == 0 {
            if group.delete(cluster.below(2) == 0, &at, &offsets).await? {
                cluster.mark("a committed offset or its group was deleted");
            }
        } else if group.commit(-1, &StrBytes::default(), &at, &offsets).await? {
            cluster.mark("an offset was committed");
        }
        if is_standalone {
            // A crash may come between the change and its check.
            sleep(Duration::from_millis(cluster.below(1_000))).await;
        }
        if last || is_standalone || cluster.below(3) == 0 {
            group.check(std::slice::from_ref(&at), &offsets).await?;
        }
        if last {
            return Ok(());
        }
        sleep(Duration::from_millis(cluster.below(1_000))).await;
    }
}
