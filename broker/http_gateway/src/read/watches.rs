//! Waits for new records on behalf of all readers. Shared by the threads of the port.
//!
//! A fetch that waits has reserved no memory, and takes one of the 256 calls that a peer runs at a
//! time for the whole cluster's work. So readers have no such fetches of their own. At most one waits
//! at each position, in the node's name; its records are dropped, and each reader then fetches them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::select_all;
use metadata::NodeId;
use tokio::sync::watch;
use tokio::time::sleep;

use super::request::{self, Wanted};
use crate::call::Gateway;
use crate::error::{GatewayError, Result};
use crate::topic_partition::TopicPartition;
use crate::user::User;

const WAIT_MS: i32 = 1_000;
/// A response has its first batch whatever the limit is.
const BYTES_MAX: i32 = 1;
/// With this many watches at a leader, a further one first collects positions for [`LINGER`].
const PROMPT_WATCHES_MAX: usize = 64;
const LINGER: Duration = Duration::from_millis(100);

type Position = (TopicPartition, i64);
/// The partitions for which the leader has records or an error.
type Changed = BTreeSet<TopicPartition>;

/// A fetch that waits, and then its result.
#[derive(Clone)]
struct Watch {
    number: u64,
    outcome: watch::Receiver<Option<Result<Changed>>>,
}

/// The watches of one leader.
#[derive(Default)]
struct Leader {
    started: u64,
    running: usize,
    by_position: BTreeMap<Position, Watch>,
    /// The watch that has not been sent yet, and its positions.
    lingering: Option<(Watch, Vec<Position>)>,
}

#[derive(Default)]
pub(crate) struct Watches(Mutex<BTreeMap<NodeId, Leader>>);

impl Watches {
    fn change<T>(&self, node: NodeId, change: impl FnOnce(&mut Leader) -> T) -> T {
        change(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(node).or_default())
    }
}

/// Whether `node` has records or an error at one of the positions. Waits for about a second at most.
pub(super) async fn has_changed(user: &User, node: NodeId, wanted: &Wanted) -> Result<bool> {
    let has_changed = |mut watch: Watch| {
        Box::pin(async move {
            match watch.outcome.wait_for(Option::is_some).await.as_deref() {
                Ok(Some(Ok(changed))) => Ok(wanted.iter().any(|it| changed.contains(&it.0))),
                Ok(Some(Err(error))) => Err(error.clone()),
                Ok(None) | Err(_) => Err(GatewayError::stopping()),
            }
        })
    };
    let watches = user.gateway.watches.change(node, |it| it.cover(&user.gateway, node, wanted));
    select_all(watches.into_values().map(has_changed)).await.0
}

impl Leader {
    /// The watches of these positions by their numbers. Starts one for those that have none.
    fn cover(
        &mut self,
        gateway: &Arc<Gateway>,
        node: NodeId,
        wanted: &Wanted,
    ) -> BTreeMap<u64, Watch> {
        let (mut found, mut missing) = (BTreeMap::new(), Vec::new());
        for position in wanted {
            match self.by_position.get(position) {
                Some(watch) => {
                    found.entry(watch.number).or_insert_with(|| watch.clone());
                }
                None => missing.push(position.clone()),
            }
        }
        if !missing.is_empty() {
            let watch = match &mut self.lingering {
                Some((watch, positions)) if self.running >= PROMPT_WATCHES_MAX => {
                    positions.extend_from_slice(&missing);
                    watch.clone()
                }
                _ => self.start(gateway.clone(), node, missing.clone()),
            };
            self.by_position.extend(missing.into_iter().map(|it| (it, watch.clone())));
            found.insert(watch.number, watch);
        }
        found
    }

    /// The watch outlives its readers, because the leader would respond to it all the same.
    fn start(
        &mut self,
        gateway: Arc<Gateway>,
        node: NodeId,
        mut positions: Vec<Position>,
    ) -> Watch {
        (self.started, self.running) = (self.started + 1, self.running + 1);
        let (sender, outcome) = watch::channel(None);
        let watch = Watch { number: self.started, outcome };
        let lingers = self.lingering.is_none() && self.running > PROMPT_WATCHES_MAX;
        if lingers {
            self.lingering = Some((watch.clone(), std::mem::take(&mut positions)));
        }
        tokio::task::spawn_local(async move {
            let user = User { caller: gateway.broker.node_caller(), gateway };
            let watches = &user.gateway.watches;
            if lingers {
                sleep(LINGER).await;
                let lingering = watches.change(node, |it| it.lingering.take());
                positions = lingering.expect("only its own task ends a watch's linger").1;
            }
            let changed = wait(&user, node, positions.clone()).await;
            watches.change(node, |leader| {
                leader.running -= 1;
                for position in &positions {
                    leader.by_position.remove(position);
                }
            });
            sender.send_replace(Some(changed));
        });
        watch
    }
}

async fn wait(user: &User, node: NodeId, mut wanted: Vec<Position>) -> Result<Changed> {
    // A request names a partition once, and its lowest offset has records first.
    wanted.sort();
    wanted.dedup_by(|later, first| later.0 == first.0);
    let (response, _) = request::send(user, node, &wanted, WAIT_MS, BYTES_MAX).await?;
    let changed = request::results(response, &wanted)
        .filter(|((_, offset), found)| found.error_code != 0 || found.last_stable_offset > *offset);
    Ok(changed.map(|(position, _)| position.0.clone()).collect())
}
