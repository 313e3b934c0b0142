//! Reports the state of a link, from the metadata and from the nodes that run it.

use std::rc::Rc;
use std::time::Duration;

use cluster::{Method, PeerCall};
use futures_util::future::{LocalBoxFuture, join};
use metadata::{MirrorState, PartitionId};
use runtime::task::yield_if_slice_used;
use serde::{Deserialize, Serialize};

use crate::admin::known_link;
use crate::reversal::UNFINISHED_REVERSAL;
use crate::settings::PUBLIC_KEYS;
use crate::sync::call_syncer;
use crate::{LinkError, LinkShard, progress};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of a link. It has no secrets.
pub struct LinkStatus {
    pub source_cluster_id: String,
    pub settings: Vec<(String, String)>,
    pub is_promoted: bool,
    /// A reversal has stopped the producers of its topics, and is not finished.
    pub is_reversing: bool,
    /// The problems of the last sync.
    pub notices: Vec<String>,
    /// By name.
    pub topics: Vec<TopicStatus>,
}

/// The state of a mirror topic.
pub struct TopicStatus {
    pub name: String,
    pub state: MirrorState,
    /// By index; empty once the topic is promoted.
    pub partitions: Vec<PartitionStatus>,
}

/// The state of a mirror partition.
pub struct PartitionStatus {
    /// The high watermark, if the leader responded.
    pub end: Option<i64>,
    /// The source's high watermark at the last fetch.
    pub source_end: Option<i64>,
    /// Why it is not being copied.
    pub error: Option<String>,
}

/// Asks the syncing node for the problems of its last round.
#[derive(Serialize, Deserialize)]
pub(crate) struct NoticesCall(String);

impl PeerCall for NoticesCall {
    const METHOD: Method = Method::LinkNotices;
    type Response = Vec<String>;
}

impl NoticesCall {
    pub(crate) async fn serve(self, shard: Rc<LinkShard>) -> Vec<String> {
        let syncer = shard.syncer(&self.0);
        syncer.map(|it| it.notices.borrow().clone()).unwrap_or_default()
    }
}

/// The state of one link.
///
/// # Errors
/// [`LinkError::UnknownLink`].
pub fn status<'a>(
    shard: &'a LinkShard,
    name: &'a str,
) -> LocalBoxFuture<'a, Result<LinkStatus, LinkError>> {
    Box::pin(async move {
        let image = shard.images.current();
        let link = known_link(&image, name)?;
        let copied =
            image.links.mirrors_of(name).filter(|(_, it)| it.state != MirrorState::Promoted);
        let (mut progress, notices) = join(
            progress::collect(shard, name, copied.map(|(id, _)| id)),
            call_syncer(shard, NoticesCall(name.to_owned()), CALL_TIMEOUT),
        )
        .await;
        let mut topics = Vec::new();
        for (id, mirror) in image.links.mirrors_of(name) {
            let Some(topic) = image.topic_by_id(id) else { continue };
            let count =
                if mirror.state == MirrorState::Promoted { 0 } else { topic.partitions.len() };
            let partitions = (0..count as i32).map(|index| {
                match progress.remove(&PartitionId { topic: id, index }) {
                    Some(it) => PartitionStatus {
                        end: Some(it.high_watermark),
                        source_end: it.source_end,
                        error: it.error,
                    },
                    None => PartitionStatus {
                        end: None,
                        source_end: None,
                        error: Some("the mirror has no leader".to_owned()),
                    },
                }
            });
            let (name, state) = (topic.name.to_string(), mirror.state.clone());
            topics.push(TopicStatus { name, state, partitions: partitions.collect() });
            yield_if_slice_used().await;
        }
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        let settings =
            link.settings.0.iter().filter(|(key, _)| PUBLIC_KEYS.contains(&key.as_str()));
        let silent = || vec!["the node that syncs the link did not respond".to_owned()];
        let is_reversing = image.links.reversal_by(name).is_some();
        let notices = match is_reversing {
            true => vec![UNFINISHED_REVERSAL.to_owned()],
            false => notices.unwrap_or_else(silent),
        };
        Ok(LinkStatus {
            source_cluster_id: link.source_cluster_id.clone(),
            settings: settings.map(|(key, value)| (key.clone(), value.clone())).collect(),
            is_promoted: link.is_promoted,
            is_reversing,
            notices,
            topics,
        })
    })
}
