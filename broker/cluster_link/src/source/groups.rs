//! Reads the committed offsets of the source's groups.
//!
//! Each broker lists the groups that it coordinates, so most groups need no FindCoordinator.

use std::collections::{BTreeMap, BTreeSet};

use context::excerpt;
use futures_util::future::join_all;
use metadata::{PartitionId, TopicId};
use protocol::messages::{
    FindCoordinatorRequest, GroupId, ListGroupsRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use protocol::{ApiKey, ErrorCode, StrBytes};
use runtime::task::yield_if_slice_used;
use serde::{Deserialize, Serialize};

use super::{Connection, Pool};
use crate::error::SourceError;

/// OffsetFetch requests that are sent before the first response is read.
const PIPELINED_MAX: usize = 32;
const REQUIRE_STABLE_FROM: i16 = 7;

/// A committed offset for a mirror partition. It crosses nodes, so the fields keep their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupOffset {
    pub partition: PartitionId,
    pub offset: i64,
    pub metadata: String,
}

/// A group with offsets for mirror partitions.
#[derive(Clone, Debug)]
pub(crate) struct SourceGroup {
    /// False also if the source does not report the states of groups.
    pub has_members: bool,
    pub offsets: Vec<GroupOffset>,
}

/// What to read.
struct Query<'a> {
    pool: &'a Pool,
    /// The mirror of each source topic.
    mirrors: &'a BTreeMap<String, TopicId>,
    require_stable: bool,
}

/// The groups that were read, and the errors that kept others from being read.
#[derive(Default)]
pub(crate) struct Groups {
    pub found: BTreeMap<String, SourceGroup>,
    pub errors: Vec<SourceError>,
}

/// Reads the link's groups. Those in `known` are read even if no broker lists them, which happens
/// while their coordinator moves.
pub(crate) async fn read_groups(
    pool: &Pool,
    mirrors: &BTreeMap<String, TopicId>,
    known: BTreeSet<String>,
    require_stable: bool,
) -> Groups {
    let (query, mut all) = (Query { pool, mirrors, require_stable }, Groups::default());
    let brokers = pool.source.broker_ids();
    for result in join_all(brokers.iter().map(|broker| query.read_listed(*broker))).await {
        all.merge(result);
    }
    if all.errors.is_empty() {
        for group in known {
            if !all.found.contains_key(&group) {
                all.merge(query.read_unlisted(group).await);
            }
        }
    }
    all
}

impl Groups {
    fn merge(&mut self, result: Result<Groups, SourceError>) {
        match result {
            Ok(Groups { found, errors }) => {
                self.found.extend(found);
                self.errors.extend(errors);
            }
            Err(error) => self.errors.push(error),
        }
    }
}

impl Query<'_> {
    async fn read_listed(&self, broker: i32) -> Result<Groups, SourceError> {
        let mut connection = self.pool.take(broker).await?;
        let response = connection.call(&ListGroupsRequest::default()).await?;
        SourceError::check(response.error_code, || format!("ListGroups on broker {broker}"))?;
        let mut listed = Vec::new();
        for group in response.groups {
            let is_selected = self.pool.source.settings.groups.matches(&group.group_id);
            if is_selected && group.protocol_type.as_str() != "share" {
                let has_members = !matches!(group.group_state.as_str(), "" | "Empty" | "Dead");
                listed.push((group.group_id.to_string(), has_members));
            }
            yield_if_slice_used().await;
        }
        let groups = self.fetch(&mut connection, &listed).await?;
        self.pool.put(broker, connection);
        Ok(groups)
    }

    async fn read_unlisted(&self, group: String) -> Result<Groups, SourceError> {
        let request =
            FindCoordinatorRequest::default().with_key(StrBytes::from_string(group.clone()));
        let response = self.pool.with_any(async |it| it.call(&request).await).await?;
        let what = || format!("FindCoordinator for group {}", excerpt(&group));
        SourceError::check(response.error_code, what)?;
        let mut connection = self.pool.take(response.node_id.0).await?;
        let groups = self.fetch(&mut connection, &[(group, false)]).await?;
        self.pool.put(response.node_id.0, connection);
        Ok(groups)
    }

    async fn fetch(
        &self,
        connection: &mut Connection,
        listed: &[(String, bool)],
    ) -> Result<Groups, SourceError> {
        let version = connection.version(ApiKey::OffsetFetch, i16::MAX)?;
        let mut groups = Groups::default();
        for chunk in listed.chunks(PIPELINED_MAX) {
            for (group, _) in chunk {
                let request = OffsetFetchRequest::default()
                    .with_group_id(GroupId(StrBytes::from_string(group.clone())))
                    .with_topics(None)
                    .with_require_stable(self.require_stable && version >= REQUIRE_STABLE_FROM);
                connection.send(&request, version).await?;
            }
            for (group, has_members) in chunk {
                match self.offsets_in(group, connection.receive(version).await?) {
                    Ok(offsets) if offsets.is_empty() => {}
                    Ok(offsets) => {
                        let found = SourceGroup { has_members: *has_members, offsets };
                        groups.found.insert(group.clone(), found);
                    }
                    Err(error) => groups.errors.push(error),
                }
            }
        }
        Ok(groups)
    }

    fn offsets_in(
        &self,
        group: &str,
        response: OffsetFetchResponse,
    ) -> Result<Vec<GroupOffset>, SourceError> {
        let what = || format!("OffsetFetch for group {}", excerpt(group));
        if response.error_code != ErrorCode::GroupIdNotFound.code() {
            SourceError::check(response.error_code, what)?;
        }
        let mut offsets = Vec::new();
        for topic in &response.topics {
            let Some(mirror) = self.mirrors.get(topic.name.as_str()) else { continue };
            for partition in &topic.partitions {
                SourceError::check(partition.error_code, what)?;
                if partition.committed_offset >= 0 {
                    offsets.push(GroupOffset {
                        partition: PartitionId { topic: *mirror, index: partition.partition_index },
                        offset: partition.committed_offset,
                        metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                    });
                }
            }
        }
        Ok(offsets)
    }
}
